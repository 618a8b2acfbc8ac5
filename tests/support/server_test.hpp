// SPDX-License-Identifier: MIT
#pragma once

#include "support/admin.hpp"
#include "support/eventually.hpp"
#include "support/redis_server.hpp"

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/reply.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <fstream>
#include <initializer_list>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock::test {

/// Sends one command over the connection under test.
template <connection Conn>
reply run(Conn& conn, std::initializer_list<std::string_view> argv, std::error_code& ec,
          std::chrono::milliseconds within = std::chrono::seconds{20}) {
    return conn.execute(std::span{argv.begin(), argv.size()}, lease_clock::now() + within, ec);
}

/// The same for commands that must not fail.
template <connection Conn>
reply run(Conn& conn, std::initializer_list<std::string_view> argv) {
    std::error_code ec;
    auto answer = run(conn, argv, ec);
    EXPECT_FALSE(ec) << ec.message() << " to " << *argv.begin();
    return answer;
}

/// A test with a server, which runs from the first test of the suite to the last, and an admin connection to it.
class server_test : public ::testing::Test {
public:
    static void SetUpTestSuite() { start_server({}); }
    static void TearDownTestSuite() { shared_.reset(); }

protected:
    static void start_server(const redis_server_options& options) { shared_ = std::make_unique<redis_server>(options); }
    static redis_server& server() { return *shared_; }

    reply ask(const std::vector<std::string>& argv) { return admin_.command(argv); }
    std::int64_t number(const std::vector<std::string>& argv) {
        const auto answer = ask(argv);
        EXPECT_TRUE(answer.is_integer()) << argv.front() << ": " << answer.text();
        return answer.as_integer();
    }
    std::string text(const std::vector<std::string>& argv) { return ask(argv).text(); }
    std::int64_t info(std::string_view field) { return std::stoll(admin_.info(field)); }
    /// Whether scripts can declare in their first line that they do not write. (They cannot in Redis 6.2.)
    bool has_script_flags() { return ask({"EVAL", "#!lua flags=no-writes\nreturn 1", "0"}).is_integer(1); }
    /// How often a command has run.
    std::uint64_t commands(const std::string& name) { return admin_.calls(name); }
    /// Suspends the server, and waits until it has really stopped: the signal may need a moment.
    static void suspend_server() {
        shared_->suspend();
        ASSERT_TRUE(eventually([] {
            std::ifstream in{"/proc/" + std::to_string(shared_->pid()) + "/stat"};
            const std::string stat{std::istreambuf_iterator<char>{in}, {}};
            return stat.contains(") T ");
        }));
    }
    /// Waits a little, because an unlock() that nobody waited for may still be on its way.
    void expect_no_keys() {
        EXPECT_TRUE(eventually([this] { return lock_keys().empty(); }, std::chrono::seconds{3}))
            << "left on the server: " << lock_keys().front();
    }
    /// All keys except side keys, which may outlive a lock if they have a ttl.
    std::vector<std::string> lock_keys() {
        auto keys = admin_.keys();
        std::erase_if(
            keys, [this](const std::string& key) { return key.contains(":distlock.") && number({"PTTL", key}) != -1; });
        return keys;
    }

private:
    inline static std::unique_ptr<redis_server> shared_;
    admin admin_ = shared_->connect_admin();
};

} // namespace distlock::test
