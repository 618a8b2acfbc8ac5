// SPDX-License-Identifier: MIT
#include "distlock/protocol/lua.hpp"

#include <gtest/gtest.h>

namespace distlock::protocol {
namespace {

TEST(Lua, leaves_out_comment_lines_indentation_and_empty_lines) {
    static constexpr lua text{R"(
-- What it does.
local a = 1 -- this stays
  -- Why.
  if a then

    return 'x  -- y'
  end
)"};
    EXPECT_EQ(text.text(), "local a = 1 -- this stays\nif a then\nreturn 'x  -- y'\nend\n");
}

TEST(Lua, joins_its_parts) {
    static constexpr lua text{"local a = 1\n", "\n  return a\n"};
    EXPECT_EQ(text.text(), "local a = 1\nreturn a\n");
}

} // namespace
} // namespace distlock::protocol
