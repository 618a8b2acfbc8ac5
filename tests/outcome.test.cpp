// SPDX-License-Identifier: MIT
#include "distlock/outcome.hpp"

#include <gtest/gtest.h>

#include <sstream>
#include <string>

namespace {

std::string printed(auto... values) {
    std::ostringstream out;
    ((out << values << ' '), ...);
    return out.str();
}

TEST(Outcome, of_a_release_prints_as_its_name) {
    using enum distlock::release_outcome;
    EXPECT_EQ(printed(released, expired, taken, unknown), "released expired taken unknown ");
}

TEST(Outcome, the_reason_for_a_loss_prints_as_its_name) {
    using enum distlock::loss_reason;
    EXPECT_EQ(printed(none, expired, taken, unreachable), "none expired taken unreachable ");
}

std::ostream& operator<<(std::ostream& out, distlock::loss_reason /*why*/) { return out << "the program's"; }

TEST(Outcome, a_programs_own_operator_is_preferred) {
    std::ostringstream out;
    out << distlock::loss_reason::taken;
    EXPECT_EQ(out.str(), "the program's");
}

} // namespace
