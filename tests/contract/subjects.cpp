// SPDX-License-Identifier: MIT
//
// The locks and connections that have to keep the contract.
#include "contract/subject.hpp"
#include "support/certificates.hpp"
#include "support/lock_test.hpp"
#include "support/sentinel.hpp"

#include <distlock/cluster.hpp>
#include <distlock/hiredis.hpp>
#include <distlock/hiredis_ref.hpp>
#include <distlock/openssl.hpp>
#include <distlock/redis_plus_plus.hpp>
#include <distlock/sentinel.hpp>

#include <hiredis/hiredis.h>

#include <functional>
#include <stdexcept>

namespace distlock::test {
namespace {

// ---- servers

struct one_server {
    redis_server server;
    std::vector<admin> masters() const {
        std::vector<admin> all;
        all.push_back(server.connect_admin());
        return all;
    }
};

struct tls_server : private authority, one_server {
    tls_server()
        : one_server{redis_server{authority::server()}} {}
    using authority::ca_file;
    using one_server::server;
};

struct watched_server : one_server {
    sentinel watcher{server.port(), 2};
};

struct cluster_of_one : one_server {
    cluster_of_one()
        : one_server{redis_server{{.cluster = true}}} {
        server.serve_slots();
        auto node = server.connect_admin();
        EXPECT_TRUE(eventually([&] { return node.command({"CLUSTER", "INFO"}).text().contains("cluster_state:ok"); }));
    }
};

struct three_masters {
    std::array<redis_server, 3> servers{redis_server{}, redis_server{}, redis_server{}};
    std::vector<admin> masters() const {
        std::vector<admin> all;
        for (const auto& each : servers) {
            all.push_back(each.connect_admin());
        }
        return all;
    }
};

// ---- connections: each names its servers, and is made from them

struct over_unix {
    using servers = one_server;
    const servers& at;
    hiredis_connection conn{at.server.url_unix()};
};

struct over_tcp {
    using servers = one_server;
    const servers& at;
    hiredis_connection conn{at.server.url_tcp()};
};

struct over_tls {
    using servers = tls_server;
    const servers& at;
    hiredis_connection conn{at.server.url_tcp(), {.tls = openssl{.ca_file = at.ca_file()}}};
};

struct over_pool {
    using servers = one_server;
    const servers& at;
    pool<> conn{at.server.url_unix()};
};

struct over_sentinel {
    using servers = watched_server;
    const servers& at;
    sentinel_connection conn{{at.watcher.url()}, "mymaster"};
};

struct over_cluster {
    using servers = cluster_of_one;
    const servers& at;
    cluster_connection conn{{at.server.url_tcp()}};
};

struct over_quorum {
    using servers = three_masters;
    const servers& at;
    quorum<hiredis_connection> conn{
        std::vector{at.servers[0].url_unix(), at.servers[1].url_unix(), at.servers[2].url_unix()}};
};

struct over_hiredis_ref {
    using servers = one_server;
    const servers& at;
    std::unique_ptr<redisContext, decltype(&redisFree)> context{redisConnectUnix(at.server.socket_path().c_str()),
                                                                &redisFree};
    hiredis_ref conn{context.get(), patience}; // a time-out would break the context for good
};

struct over_redis_plus_plus {
    using servers = one_server;
    const servers& at;
    sw::redis::Redis client{at.server.url_unix()};
    redis_plus_plus conn{client};
};

struct over_own_class {
    using servers = one_server;
    const servers& at;
    bare_connection conn{at.server.connect_admin()};
};

// ---- locks: each makes one from a connection, a key and options

constexpr auto plain = [](auto& conn, const auto& key, const auto& how) { return redis_lock{conn, key, how}; };
constexpr auto polling = [](auto& conn, const auto& key, const auto& how) {
    return redis_lock{conn, key, how, retry::sleep{2ms}};
};
constexpr auto writer = [](auto& conn, const auto& key, const auto& how) { return read_write_lock{conn, key, how}; };
constexpr auto permit = [](auto& conn, const auto& key, const auto& how) { return semaphore{conn, key, 1, how}; };
constexpr auto two_keys = [](auto& conn, const auto& key, const auto& how) {
    return multi_lock{conn, {key, "second:" + std::to_string(std::hash<std::string>{}(key))}, how};
};
constexpr auto majority = [](auto& conn, const auto& key, const auto& how) { return redlock{conn, key, how}; };
constexpr auto polling_majority = [](auto& conn, const auto& key, const auto& how) {
    return redlock{conn, key, how, retry::sleep{2ms}};
};
constexpr auto for_threads = []<class Conn>(Conn& conn, const auto& key, const auto& how) {
    return process_lock<redis_lock<Conn>>{conn, key, how};
};
constexpr auto recursive = []<class Conn>(Conn& conn, const auto& key, const auto& how) {
    return recursive_lock<redis_lock<Conn>>{conn, key, how};
};

template <auto Make, class Over>
using lock_of = decltype(Make(std::declval<Over&>().conn, std::string{}, lock_options{}));

template <class Lock>
concept wrapper = !requires(Lock& lock) { lock.detach(); };

template <auto Make, class Over>
class erased_lock final : public any_lock {
public:
    erased_lock(const Over::servers& at, const std::string& key, const lock_options& options)
        : over_{at}
        , lock_{Make(over_.conn, key, options)} {}

    void lock() override { lock_.lock(); }
    void lock(const std::stop_token& stop) override { lock_.lock(stop); }
    void lock(const std::stop_token& stop, std::error_code& ec) override { lock_.lock(stop, ec); }
    bool try_lock() override { return lock_.try_lock(); }
    bool try_lock(std::error_code& ec) override { return lock_.try_lock(ec); }
    bool try_lock_for(std::chrono::duration<double> time) override { return lock_.try_lock_for(time); }
    bool try_lock_for(milliseconds time, const std::stop_token& stop, std::error_code& ec) override {
        return lock_.try_lock_for(time, stop, ec);
    }
    bool try_lock_until(std::chrono::system_clock::time_point end) override { return lock_.try_lock_until(end); }
    bool try_lock_until(std::chrono::steady_clock::time_point end) override { return lock_.try_lock_until(end); }
    void unlock() noexcept override {
        static_assert(noexcept(lock_.unlock()));
        lock_.unlock();
    }
    std::optional<release_outcome> release() override { return lock_.release(); }
    std::optional<release_outcome> release(std::error_code& ec) override { return lock_.release(ec); }
    bool extend() override { return lock_.extend(); }
    bool owns_lock() const override { return lock_.owns_lock(); }
    lease_clock::duration remaining() const override { return lock_.remaining(); }
    std::stop_token stop_token() const override { return lock_.stop_token(); }
    loss_reason lost() const override { return lock_.lost(); }
    std::uint64_t fence() const override { return lock_.fence(); }
    std::string token() const override { return std::string{lock_.token()}; }

    bool extend(milliseconds ttl) override {
        return unwrapped<bool>(lock_, [&](auto& it) { return it.extend(ttl); });
    }
    release_outcome last_release() const override {
        return unwrapped<release_outcome>(lock_, [](auto& it) { return it.last_release(); });
    }
    std::string detach() override {
        return unwrapped<std::string>(lock_, [](auto& it) { return it.detach(); });
    }
    bool adopt(std::string token) override {
        return unwrapped<bool>(lock_, [&](auto& it) { return it.adopt(std::move(token)); });
    }

    std::optional<lock_info> inspect(const std::string& key) override { return distlock::inspect(over_.conn, key); }

private:
    template <class Result>
    static Result unwrapped(auto& lock, const auto& call) {
        if constexpr (wrapper<lock_of<Make, Over>>) {
            throw std::logic_error{"a wrapper has no such member"};
        } else {
            return call(lock);
        }
    }

    Over over_;
    lock_of<Make, Over> lock_;
};

template <auto Make, class Over>
class site_of final : public site {
public:
    std::unique_ptr<any_lock> make_lock(const std::string& key, const lock_options& options) const override {
        return std::make_unique<erased_lock<Make, Over>>(servers_, key, options);
    }
    std::vector<admin> masters() const override { return servers_.masters(); }

private:
    Over::servers servers_;
};

template <auto Make, class Over>
subject subject_of(const char* name) {
    using lock = lock_of<Make, Over>;
    return {.name = name,
            .start = []() -> std::unique_ptr<site> { return std::make_unique<site_of<Make, Over>>(); },
            .is_wrapper = wrapper<lock>,
            .is_recursive = requires(lock& it) { it.depth(); },
            .has_thread = requires(Over& it) { it.conn.watchdog(); }};
}

} // namespace

// Each lock runs over a connection with a thread and over one without. Each other connection runs with one lock.
std::vector<subject> all_subjects() {
    return {
        subject_of<plain, over_pool>("RedisLockOverPool"),
        subject_of<plain, over_unix>("RedisLockOverUnix"),
        subject_of<plain, over_tcp>("RedisLockOverTcp"),
        subject_of<plain, over_tls>("RedisLockOverTls"),
        subject_of<plain, over_sentinel>("RedisLockOverSentinel"),
        subject_of<two_keys, over_cluster>("MultiLockOverCluster"),
        subject_of<plain, over_hiredis_ref>("RedisLockOverHiredisRef"),
        subject_of<plain, over_redis_plus_plus>("RedisLockOverRedisPlusPlus"),
        subject_of<plain, over_own_class>("RedisLockOverOwnClass"),
        subject_of<polling, over_pool>("PollingLockOverPool"),
        subject_of<polling, over_own_class>("PollingLockOverOwnClass"),
        subject_of<writer, over_pool>("WriterOverPool"),
        subject_of<writer, over_own_class>("WriterOverOwnClass"),
        subject_of<permit, over_pool>("SemaphoreOverPool"),
        subject_of<permit, over_own_class>("SemaphoreOverOwnClass"),
        subject_of<two_keys, over_pool>("MultiLockOverPool"),
        subject_of<two_keys, over_own_class>("MultiLockOverOwnClass"),
        subject_of<for_threads, over_pool>("ProcessLockOverPool"),
        subject_of<for_threads, over_own_class>("ProcessLockOverOwnClass"),
        subject_of<recursive, over_pool>("RecursiveLockOverPool"),
        subject_of<recursive, over_own_class>("RecursiveLockOverOwnClass"),
        subject_of<majority, over_quorum>("Redlock"),
        subject_of<polling_majority, over_quorum>("PollingRedlock"),
    };
}

} // namespace distlock::test
