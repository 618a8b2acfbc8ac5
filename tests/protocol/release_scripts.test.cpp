// SPDX-License-Identifier: MIT
#include <distlock/protocol/release_scripts.hpp>

#include <gtest/gtest.h>

#include <array>
#include <span>
#include <string_view>
#include <vector>

namespace distlock::protocol {
namespace {

TEST(ScriptOfRelease, is_known_only_by_its_text_behind_eval) {
    std::array<std::string_view, 2> words{"EVAL", line_script.text};
    EXPECT_EQ(script_of_release(words), &line_script);
    EXPECT_EQ(script_of_release(std::span{words}.first(1)), nullptr);
    words[0] = "DEL";
    EXPECT_EQ(script_of_release(words), nullptr);
    words = {"EVAL", "return 1"};
    EXPECT_EQ(script_of_release(words), nullptr);
}

TEST(ReleasedToken, is_found_in_every_kind_of_release) {
    using words = std::vector<std::string_view>;
    EXPECT_EQ(released_token(words{"EVAL", exclusive::release_script.text, "1", "k", "token"}), "token");
    EXPECT_EQ(released_token(words{"EVAL", exclusive::keep_script.text, "1", "k", "token", "50"}), "token");
    EXPECT_EQ(released_token(words{"EVAL", line_script.text, "2", "a", "b", "release", "token", "0"}), "token");
}

TEST(ReleasedToken, is_empty_for_anything_else) {
    using words = std::vector<std::string_view>;
    for (const auto& each :
         {words{"EVAL", line_script.text, "1", "k", "extend", "token", "0"},
          words{"EVAL", line_script.text, "1", "k", "release"}, words{"EVAL", hand_over_script.text, "1", "k"},
          words{"EVAL", hand_over_script.text, "x", "k", "token"}, words{"EVAL", hand_over_script.text},
          words{"EVAL", "return 1", "1", "k", "token"}}) {
        EXPECT_EQ(released_token(each), "");
    }
}

} // namespace
} // namespace distlock::protocol
