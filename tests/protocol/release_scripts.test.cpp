// SPDX-License-Identifier: MIT
#include <distlock/protocol/release_scripts.hpp>

#include <gtest/gtest.h>

#include <array>
#include <span>
#include <string_view>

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

} // namespace
} // namespace distlock::protocol
