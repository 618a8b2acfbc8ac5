// SPDX-License-Identifier: MIT
#include "distlock/hiredis.hpp"
#include "distlock/hiredis_ref.hpp"

#include <gtest/gtest.h>

#include <string>
#include <system_error>

namespace distlock::test {
namespace {

bool is_another_hiredis = false;

template <class Reader>
void give_another_layout(Reader& made) {
    if constexpr (requires { made.rstack; }) {
        made.rstack[0].type = -1;
    } else {
        made.ridx = 0;
    }
}

class AnotherHiredis : public testing::Test {
protected:
    void SetUp() override { is_another_hiredis = true; }
    void TearDown() override { is_another_hiredis = false; }

    template <class Connection, class Argument>
    static void expect_refusal(Argument its) {
        try {
            const Connection made{its};
            ADD_FAILURE() << "it would only fail when it is used";
        } catch (const std::system_error& error) {
            EXPECT_EQ(error.code(), errc::invalid_argument);
            EXPECT_NE(std::string{error.what()}.find("another version of hiredis"), std::string::npos);
        }
    }
};

TEST_F(AnotherHiredis, is_refused_when_a_connection_is_made) {
    expect_refusal<hiredis_connection>("unix:///none");
    redisContext context{};
    context.fd = -1;
    expect_refusal<hiredis_ref>(&context);
}

} // namespace
} // namespace distlock::test

// NOLINTBEGIN(*-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp, *-identifier-naming): the names that `ld --wrap` uses
extern "C" redisReader* __real_redisReaderCreate();
extern "C" redisReader* __wrap_redisReaderCreate() {
    auto* const made = __real_redisReaderCreate();
    if (distlock::test::is_another_hiredis) {
        distlock::test::give_another_layout(*made);
    }
    return made;
}
// NOLINTEND(*-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp, *-identifier-naming)
