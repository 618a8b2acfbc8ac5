// SPDX-License-Identifier: MIT
//
// Was written for main at 321fb81 and uses every public name that it had. It has to compile and to work with every later main, so nothing
// here is ever changed to suit the library.
#include "common.hpp"

#include <distlock/hiredis_ref.hpp>
#include <distlock/pool.hpp>
#include <distlock/redis_plus_plus.hpp>
#include <distlock/while_held.hpp>
#if __has_include(<openssl/ssl.h>)
#include <distlock/openssl.hpp>
#endif

#include <iostream>

namespace {

using namespace released;
using connection = distlock::hiredis_connection;

// ---- the pool

void use_pool(const std::string& url) {
    distlock::pool redis{url};
    distlock::pool<connection, lease_clock> large{url, {.command_timeout = 5s}, {.size = 64}};
    const distlock::pool_options two{.size = 2};
    distlock::pool like{connection{url}, two};
    distlock::pool by_default{connection{url}};
    distlock::pool more = redis.another();
    expect(ask(more, {"PING"}).is_status("PONG") && redis.address() == more.address());
    expect(failure_of([&] { distlock::pool none{url, {}, {.size = 0}}; }) == distlock::errc::invalid_argument);
    distlock::pool<>::borrower lent{redis};
    expect(ask(lent, {"PING"}).is_status("PONG"));

    distlock::redis_lock mine{redis, "pool", {.fenced = true}};
    distlock::redis_lock yours{redis, "pool", {.fenced = true}};
    use_handle(mine, yours);
    use_script(mine);
    distlock::fair_lock fair{large, "pool", {.fenced = true}};
    distlock::fair_lock next{large, "pool", {.fenced = true}};
    use_handle(fair, next);
    distlock::recursive_lock<distlock::redis_lock<distlock::pool<>>> again{redis, "again"};
    const std::scoped_lock guard{again, again};
    expect(distlock::inspect(like, "again").has_value());

    // Leads to nobody.
    distlock::pool sentinels{distlock::sentinel_connection{{"redis://127.0.0.1:1"}, "mymaster"}};
    distlock::pool cluster{distlock::cluster_connection{{"redis://127.0.0.1:1"}}};
    const distlock::redis_lock over_sentinels{sentinels, "pool"};
    const distlock::fair_lock over_cluster{cluster, "pool"};
}

/// All threads use one pool and one watchdog, and each has a lock of its own; no two are inside at once.
void use_pool_in_threads(const std::string& url) {
    distlock::pool redis{url};
    distlock::watchdog watchdog{redis};
    expect(!watchdog.asks_several());
    std::atomic<int> inside{0};
    std::atomic<int> most_inside{0};
    std::atomic<int> entered{0};
    const auto enter = [&](auto& lock) {
        for (int n = 0; n < 5; ++n) {
            const std::lock_guard guard{lock};
            most_inside = std::max(most_inside.load(), ++inside);
            ++entered;
            --inside;
        }
    };
    std::vector<std::thread> threads;
    for (int i = 0; i < 8; ++i) {
        threads.emplace_back([&] {
            distlock::fair_lock lock{redis, "threads", {.ttl = 10s, .watchdog = &watchdog}};
            enter(lock);
        });
    }
    distlock::fair_lock lock{redis, "threads", {.ttl = 10s}};
    const distlock::pass_options short_runs{.longest_run = 20ms};
    distlock::process_lock shared{lock, short_runs};
    for (int i = 0; i < 4; ++i) {
        threads.emplace_back([&] { enter(shared); });
    }
    for (auto& each : threads) {
        each.join();
    }
    expect(entered == 60 && most_inside == 1);
}

/// The pool may go before its locks.
void use_lock_without_its_pool(const std::string& url) {
    std::optional<distlock::pool<>> redis{std::in_place, url};
    distlock::redis_lock lock{*redis, "without a pool"};
    lock.lock();
    redis.reset();
    expect(lock.extend() && lock.release() == distlock::release_outcome::released);
}

// ---- locks

template <class Lock>
void use_new_members(Lock& lock) {
    expect(lock.min_hold() == 1ms && lock.unanswered_since() == lease_clock::time_point::max());
}

void use_locks(connection& redis) {
    distlock::redis_lock lock{redis, "members", {.min_hold = 1ms}};
    distlock::fair_lock fair{redis, "members", {.min_hold = 1ms}};
    distlock::quorum<connection> masters{{"redis://127.0.0.1:1", std::string{"redis://127.0.0.1:2"}}};
    distlock::redlock on_masters{masters, "members", {.min_hold = 1ms}};
    use_new_members(lock);
    use_new_members(fair);
    use_new_members(on_masters);
    distlock::retry::attempt now;
    now.contended = true;
    expect(distlock::retry::backoff{}(now).length <= 1ms);

    distlock::process_lock shared{lock};
    expect(!shared.owns_lock());
    shared.unlock(); // nothing happens
    std::error_code ec;
    expect(!shared.extend(ec) && ec == std::errc::operation_not_permitted);
    shared.release(ec);
    expect(ec == std::errc::operation_not_permitted);
}

void use_while_held(connection& redis) {
    distlock::redis_lock leader{redis, "leader"};
    std::stop_source stop;
    int led = 0;
    expect(distlock::while_held(leader, stop.get_token(),
                                [&](std::stop_token end) { led += end.stop_requested() ? 0 : 1; }));
    stop.request_stop();
    expect(!distlock::while_held(leader, stop.get_token(), [&](const std::stop_token&) { ++led; }) && led == 1);
}

// ---- connections

/// A release that may come late and may come twice.
template <class Conn>
void use_entrust(Conn& redis) {
    const std::array<std::string_view, 2> del{"DEL", "entrusted"};
    ask(redis, {"SET", "entrusted", "x"});
    std::error_code ec;
    redis.entrust(del, lease_clock::now() + 10s, ec);
    expect(!ec && ask(redis, {"EXISTS", "entrusted"}).is_integer(0));
}

void use_entrusting_connections(connection& redis) {
    use_entrust(redis);
    expect(!redis.is_entrusted() && !redis.is_behind() && !redis.take_redirection());
    redis.send_entrusted(lease_clock::now() + 10s);
    redis.leave_entrusted([](std::uint16_t /*slot*/) -> connection* { return nullptr; });

    distlock::sentinel_connection master{{"redis://127.0.0.1:1"}, "mymaster"};
    distlock::cluster_connection cluster{{"redis://127.0.0.1:1"}};
    expect(!master.is_behind() && !cluster.is_behind());
    compile_only(&use_entrust<distlock::sentinel_connection>);
    compile_only(&use_entrust<distlock::cluster_connection>);
}

/// Everything that a transport could have then.
class own_transport : public largest_transport {
public:
    explicit own_transport(const std::string& url)
        : largest_transport{url}
        , url_{url} {}

    void entrust(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        redis_.entrust(argv, deadline, ec);
    }
    own_transport another() const { return own_transport{url_}; }
    static void wait_any(std::span<own_transport* const> which, lease_clock::time_point until) {
        wait_any_of(which, until);
    }

private:
    std::string url_;
};

void use_redis_plus_plus(const std::string& url) {
    sw::redis::Redis yours{url + "?socket_timeout=2000ms"};
    distlock::redis_plus_plus redis{yours};
    expect(ask(redis, {"PING"}).is_status("PONG") && !redis.address().empty() && redis.last_error().empty());
    redis.drop();
    auto more = redis.another();
    distlock::redis_lock lock{more, "redis-plus-plus"};
    const std::lock_guard guard{lock};
    expect(ask(redis, {"EXISTS", "redis-plus-plus"}).is_integer(1));
}

// ---- options of connections: credentials, streams, TLS

/// Counts the streams that it makes.
class own_streams final : public distlock::stream_source {
public:
    std::unique_ptr<distlock::stream> make() const override {
        ++made;
        return std::make_unique<own_stream>(plain_->make());
    }
    void wait_any(std::span<distlock::stream* const> which, time_point until) const override {
        std::vector<distlock::stream*> all;
        for (auto* each : which) {
            all.push_back(static_cast<own_stream*>(each)->plain.get());
        }
        plain_->wait_any(all, until);
    }
    time_point now() const override { return plain_->now(); }
    std::string kind() const { return "counted"; } // a name that a later virtual function must not take

    mutable std::atomic<int> made{0};

private:
    struct own_stream final : distlock::stream {
        explicit own_stream(std::unique_ptr<distlock::stream> its)
            : plain{std::move(its)} {}
        progress connect(const distlock::endpoint& to, time_point until, std::string& why) override {
            const auto got = plain->connect(to, until, why);
            expect(got == progress::connected || got == progress::pending || got == progress::failed);
            return got;
        }
        void close() noexcept override { plain->close(); }
        std::size_t send(std::string_view octets, time_point until, int& error) override {
            return plain->send(octets, until, error);
        }
        std::size_t receive(std::span<char> into, time_point until, int& error) override {
            return plain->receive(into, until, error);
        }
        std::string describe(int error) const override { return plain->describe(error); }

        std::unique_ptr<distlock::stream> plain;
    };

    std::shared_ptr<const distlock::stream_source> plain_ = distlock::socket_streams::shared();
};

void use_connection_options(const std::string& url) {
    const auto streams = std::make_shared<own_streams>();
    std::atomic<int> logins{0};
    const distlock::hiredis_options options{.connect_timeout = 5s,
                                            .command_timeout = 5s,
                                            .credentials =
                                                [&] {
                                                    ++logins;
                                                    return distlock::credentials{.user = {}, .password = {}};
                                                },
                                            .largest_reply = 1000,
                                            .streams = streams};
    connection redis{url, options};
    use_connection(redis);
    use_parallel_connection(redis);
    expect(logins > 0 && streams->made > 0);
    std::error_code ec;
    const std::array<std::string_view, 3> large{"EVAL", "return string.rep('x', 5000)", "0"};
    redis.execute(large, lease_clock::now() + 10s, ec);
    expect(ec == distlock::errc::protocol);
    const auto now = streams->now();
    expect(streams->halfway_to(now + 10s) <= now + 10s);

    distlock::pool pool{url, options};
    distlock::redis_lock lock{pool, "options"};
    const std::lock_guard guard{lock};
}

#if __has_include(<openssl/ssl.h>)
void use_openssl() {
    const distlock::openssl tls{
        .ca_file = {}, .ca_directory = "/", .certificate_file = {}, .key_file = {}, .server_name = "localhost"};
    const connection redis{"rediss://127.0.0.1:1", {.tls = tls}};
    const connection over_own_streams{"rediss://127.0.0.1:1", {.tls = tls.over(std::make_shared<own_streams>())}};
    const distlock::sentinel_connection master{{"rediss://127.0.0.1:1"}, "mymaster", {.master = {.tls = tls}}};
    expect(redis.address() == over_own_streams.address());
}
#else
void use_openssl() {}
#endif

// ---- clocks

void use_thread() {
    std::atomic<int> runs{0};
    const auto run = [](void* with) -> void* {
        ++*static_cast<std::atomic<int>*>(with);
        return nullptr;
    };
    const lease_clock::thread::function body = run;
    lease_clock::thread thread{body, &runs};
    expect(!thread.is_current() && lease_clock::this_thread() == lease_clock::this_thread());
    thread.join();
    lease_clock::thread::run_detached(body, &runs);
    while (runs < 2) {
        lease_clock::yield();
    }
}

/// As a simulation has one.
struct own_clock {
    static lease_clock::time_point now() { return lease_clock::now(); }
    static void sleep_until(lease_clock::time_point wake, const std::stop_token& stop) {
        lease_clock::sleep_until(wake, stop);
    }
    static void yield() { lease_clock::yield(); }
    static void random_octets(std::span<std::byte> out) { lease_clock::random_octets(out); }
    static const void* this_thread() {
        thread_local const char here = 0;
        return &here;
    }

    class monitor : public lease_clock::monitor {};

    class thread {
    public:
        thread(void* (*body)(void*), void* with)
            : inner_{body, with} {}
        void join() { inner_.join(); }
        bool is_current() const { return inner_.get_id() == std::this_thread::get_id(); }

    private:
        std::thread inner_;
    };
};

void use_own_clock(const std::string& url) {
    static_assert(distlock::clock_source<own_clock> && distlock::threading_clock<own_clock>);
    distlock::pool<connection, own_clock> redis{connection{url}};
    distlock::watchdog<distlock::pool<connection, own_clock>, own_clock> watchdog{redis};
    using lock_type = distlock::redis_lock<distlock::pool<connection, own_clock>, distlock::retry::backoff, own_clock>;
    distlock::process_lock<lock_type, own_clock> shared{
        redis, "own clock", {.watchdog = &watchdog}, {.longest_run = 1ms}};
    std::thread other{[&] { const std::lock_guard guard{shared}; }};
    other.join();
    const std::lock_guard guard{shared};
}

} // namespace

int main(int, char** argv) try {
    const std::string url = argv[1];
    use_everything(url);
    connection redis{url};
    use_pool(url);
    use_pool_in_threads(url);
    use_lock_without_its_pool(url);
    use_locks(redis);
    use_while_held(redis);
    use_entrusting_connections(redis);
    use_own_transport<own_transport>(url);
    use_own_masters<own_transport>(url);
    use_redis_plus_plus(url);
    use_connection_options(url);
    use_openssl();
    use_thread();
    use_own_clock(url);
} catch (const std::exception& error) {
    std::cerr << error.what() << '\n';
    return 1;
}
