// SPDX-License-Identifier: MIT
// Our own connections and those over a class of the user's decide alike which server may grant locks.
#include "helpers.hpp"

#include "support/fault_proxy.hpp"

#include <span>
#include <thread>

namespace distlock::test {
namespace {

struct users_class {
    users_class(const std::string& url, const hiredis_options& options)
        : inner{url, options}
        , allows{options.allow_eviction} {}
    reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        return inner.execute(argv, deadline, ec);
    }
    bool allow_eviction() const { return allows; }

    pool<> inner;
    bool allows;
};

template <class Conn>
class ServerState : public own_server {
protected:
    /// How long it takes to get the lock and give it back.
    lease_clock::duration time_to_lock() {
        const auto start = lease_clock::now();
        EXPECT_TRUE(lock.try_lock_for(20s));
        lock.release();
        return lease_clock::now() - start;
    }

    void fill_until_it_evicts() {
        const auto limit = std::to_string(std::stoll(control.info("used_memory")) + 2'000'000);
        control.command({"CONFIG", "SET", "maxmemory", limit});
        for (int i = 0; control.info("evicted_keys") == "0"; ++i) {
            control.set("cached:" + std::to_string(i), std::string(20'000, 'x'), 600s);
        }
    }
    void allow_it_to_evict() {
        control.command({"CONFIG", "SET", "maxmemory-policy", "volatile-lru"});
        control.command({"CONFIG", "SET", "maxmemory", "1gb"});
    }

    fault_proxy proxy{server};
    Conn redis{proxy.url_unix(), hiredis_options{}};
    redis_lock<Conn> lock{redis, "k"};
};

using ways_to_connect = ::testing::Types<pool<>, users_class>;
TYPED_TEST_SUITE(ServerState, ways_to_connect, );

TYPED_TEST(ServerState, TheSameServerIsNotWaitedFor) {
    EXPECT_LT(this->time_to_lock(), 2s);
    this->proxy.set_mode(fault_proxy::mode::refuse);
    this->proxy.cut_all();
    EXPECT_TRUE(fails_with([&] { return this->lock.try_lock(); }, errc::unreachable));
    this->proxy.set_mode(fault_proxy::mode::pass);
    EXPECT_LT(this->time_to_lock(), 2s);
}

TYPED_TEST(ServerState, OneThatHasJustComeUpIsLeftToTheOwnersEvenWithoutInfo) {
    this->control.command({"ACL", "SETUSER", "default", "-info"});
    this->proxy.set_mode(fault_proxy::mode::refuse);
    EXPECT_TRUE(fails_with([&] { return this->lock.try_lock(); }, errc::unreachable));
    this->proxy.set_mode(fault_proxy::mode::pass);
    EXPECT_GE(this->time_to_lock(), 2s);
}

TYPED_TEST(ServerState, ARestartIsLeftToTheOwnersUnlessItIsLongPast) {
    this->time_to_lock();
    this->server.restart(redis_server::data::lose);
    this->proxy.on(at_command::word("SET"), fault::lose_request()); // a class of the user's may reconnect unnoticed
    EXPECT_GE(this->time_to_lock(), 2s);
    this->server.restart(redis_server::data::lose);
    ASSERT_TRUE(eventually([&] { return std::stoi(this->server.connect_admin().info("uptime_in_seconds")) > 3; }));
    this->proxy.on(at_command::word("SET"), fault::lose_request());
    EXPECT_LT(this->time_to_lock(), 2s);
}

TYPED_TEST(ServerState, OneThatEvictsGrantsNothingUnlessThatIsAllowed) {
    this->allow_it_to_evict();
    this->fill_until_it_evicts();
    EXPECT_TRUE(fails_with([&] { this->lock.lock(); }, errc::refused, "noeviction"));
    TypeParam daring{this->server.url_unix(), hiredis_options{.allow_eviction = true}};
    EXPECT_TRUE(can_lock(daring));

    this->control.command({"CONFIG", "SET", "maxmemory", "0"});
    std::error_code ec;
    EXPECT_TRUE(eventually([&] { return this->lock.try_lock(ec); }));
}

TYPED_TEST(ServerState, EvictionThatBeginsWhileTheConnectionIsIdleIsNoticed) {
    this->allow_it_to_evict();
    this->time_to_lock();
    const auto seen = this->proxy.traffic().commands.size();
    this->fill_until_it_evicts();
    std::this_thread::sleep_for(2100ms);
    EXPECT_EQ(this->proxy.traffic().commands.size(), seen);
    EXPECT_TRUE(fails_with([&] { return this->lock.try_lock(); }, errc::refused, "allow_eviction"));
}

} // namespace
} // namespace distlock::test
