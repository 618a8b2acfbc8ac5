// SPDX-License-Identifier: MIT
//
// What all released mains have: each program here includes it. Only names that programs were told to write stand here.
#pragma once

#include <distlock/cluster.hpp>
#include <distlock/distlock.hpp>
#include <distlock/hiredis.hpp>
#include <distlock/sentinel.hpp>

#include <hiredis/hiredis.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <initializer_list>
#include <iterator>
#include <memory>
#include <mutex>
#include <optional>
#include <ratio>
#include <span>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <type_traits>
#include <utility>
#include <vector>

namespace released {

using namespace std::chrono_literals;
using distlock::lease_clock;

inline void expect(bool holds, int line = __builtin_LINE(), const char* file = __builtin_FILE()) {
    if (!holds) {
        throw std::runtime_error{std::string{file} + ':' + std::to_string(line) + ": is not as it was"};
    }
}

/// The code with which `operation` fails.
template <class Operation>
std::error_code failure_of(Operation operation) {
    try {
        operation();
    } catch (const std::system_error& error) {
        return error.code();
    }
    return {};
}

/// For functions that need a server which is not here.
template <class Function>
void compile_only(Function* /*that is not called*/) {}

/// One command and its reply, by the rules of a connection.
template <distlock::connection Conn>
distlock::reply ask(Conn& redis, std::initializer_list<std::string_view> words) {
    std::error_code ec;
    auto answer = redis.execute(std::span{words.begin(), words.size()}, lease_clock::now() + 10s, ec);
    expect(!ec);
    return answer;
}

// ---- words without a server

inline void use_errors() {
    using distlock::errc;
    for (const auto each :
         {errc::unreachable, errc::unknown_outcome, errc::refused, errc::protocol, errc::invalid_argument,
          errc::cancelled, errc::lease_too_short, errc::not_held, errc::not_replicated}) {
        const std::error_code code = each;
        expect(code == each && code == distlock::make_error_code(each) && !code.message().empty());
        expect(code.category() == distlock::error_category());
    }
    static_assert(std::is_error_code_enum<errc>::value);
    expect(std::string{distlock::error_category().name()} == "distlock");
    expect(make_error_code(errc::unreachable) == std::errc::host_unreachable);
    expect(make_error_code(errc::unknown_outcome) == std::errc::timed_out);
    expect(make_error_code(errc::protocol) == std::errc::protocol_error);
    expect(make_error_code(errc::invalid_argument) == std::errc::invalid_argument);
    expect(make_error_code(errc::cancelled) == std::errc::operation_canceled);
    expect(make_error_code(errc::not_held) == std::errc::operation_not_permitted);
}

inline void use_replies() {
    using distlock::reply;
    const auto all = reply::array({reply{}, reply::nil(), reply::status("OK"), reply::string("text"),
                                   reply::integer(42), reply::error("ERR no")});
    const auto& parts = all.elements();
    expect(all.is_array() && parts.size() == 6 && parts[0] == parts[1] && parts[1].is_nil());
    expect(parts[2].is_status("OK") && parts[3].is_string() && parts[3].text() == "text");
    expect(parts[4].is_integer() && parts[4].is_integer(42) && parts[4].as_integer() == 42);
    expect(parts[5].is_error() && reply{parts[5]}.text() == "ERR no" && reply{all}.elements().size() == 6);
    const std::array kinds{reply::kind::nil,     reply::kind::nil,   reply::kind::status, reply::kind::string,
                           reply::kind::integer, reply::kind::error, reply::kind::array};
    for (std::size_t i = 0; i < parts.size(); ++i) {
        expect(parts[i].type() == kinds[i]);
    }
}

inline void use_clock() {
    static_assert(distlock::clock_source<lease_clock> && distlock::threading_clock<lease_clock>);
    static_assert(lease_clock::is_steady && std::ratio_less_equal_v<lease_clock::period, std::micro>);
    static_assert(std::is_same_v<lease_clock::duration::rep, lease_clock::rep>);
    const lease_clock::time_point begun = lease_clock::now();
    lease_clock::sleep_until(begun + 1ms);
    std::stop_source stop;
    lease_clock::sleep_until(begun + 2ms, stop.get_token());
    expect(lease_clock::now() >= begun + 2ms);
    stop.request_stop();
    lease_clock::sleep_until(begun + 24h, stop.get_token());
    lease_clock::yield();
    std::array<std::byte, 16> octets{};
    lease_clock::random_octets(octets);
    expect(octets != std::array<std::byte, 16>{});

    lease_clock::monitor monitor;
    const std::lock_guard guard{monitor};
    monitor.notify_all();
    monitor.wait_until(lease_clock::now() + 1ms);
}

inline void use_urls() {
    const distlock::endpoint tcp = distlock::parse_url("redis://user:word@[::1]:7000/3");
    expect(tcp.host == "::1" && tcp.port == 7000 && tcp.user == "user" && tcp.password == "word" && tcp.database == 3);
    expect(tcp.address() == "[::1]:7000" && tcp.path.empty() && !tcp.tls);
    expect(distlock::parse_url("unix:///a?db=2").path == "/a" && distlock::parse_url("rediss://a").tls);
    const distlock::endpoint own{.host = "a", .port = 1, .path = {}, .user = {}, .password = {}, .database = 0};
    expect(own.address() == "a:1");
    expect(failure_of([] { distlock::parse_url("http://a"); }) == distlock::errc::invalid_argument);
}

// ---- connections

/// Every member that all our connections have.
template <distlock::connection Conn>
void use_connection(Conn& redis) {
    const typename Conn::time_point deadline = lease_clock::now() + 10s;
    const std::array<std::string_view, 1> ping{"PING"};
    std::error_code ec;
    expect(redis.execute(ping, deadline, ec).is_status("PONG") && !ec);
    expect(redis.await(ping, deadline, ec).is_status("PONG") && !ec);
    expect(!std::string_view{redis.address()}.empty());
    const std::string_view reason = redis.last_error();
    expect(reason.size() < 1000);
    redis.drop();
}

/// And of those that can send a command without waiting for its reply.
template <distlock::pipelined_connection Conn>
void use_pipelined_connection(Conn& redis) {
    const auto deadline = lease_clock::now() + 10s;
    const std::array<std::string_view, 1> ping{"PING"};
    std::error_code ec;
    const std::stop_source stop;
    expect(redis.await(ping, deadline, stop.get_token(), ec).is_status("PONG") && !ec);
    const std::uint64_t sent = redis.sent();
    redis.send(ping, deadline, ec);
    expect(!ec && redis.sent() > sent && redis.received() < redis.sent());
    expect(redis.receive(deadline, ec).is_status("PONG") && !ec && redis.received() == redis.sent());
    Conn more = std::as_const(redis).another();
    use_connection(more);
}

/// And of those that can be asked several at once.
template <distlock::parallel_connection Conn>
void use_parallel_connection(Conn& redis) {
    const auto deadline = lease_clock::now() + 10s;
    const std::array<Conn*, 1> all{&redis};
    auto state = redis.ready(lease_clock::now());
    while (state != distlock::readiness::now && lease_clock::now() < deadline) {
        expect(state == distlock::readiness::later || state == distlock::readiness::no);
        Conn::wait_any(std::span<Conn* const>{all}, deadline);
        state = redis.ready(lease_clock::now());
    }
    const std::array<std::string_view, 1> ping{"PING"};
    std::error_code ec;
    redis.send(ping, deadline, ec);
    std::optional<distlock::reply> answer;
    while (!ec && !answer && lease_clock::now() < deadline) {
        Conn::wait_any(std::span<Conn* const>{all}, deadline);
        answer = redis.try_receive(ec);
    }
    expect(answer && answer->is_status("PONG"));
}

inline void use_hiredis_connection(const std::string& url) {
    distlock::hiredis_connection redis{url};
    use_connection(redis);
    use_pipelined_connection(redis);
    use_parallel_connection(redis);
    expect(redis.is_open());

    const distlock::hiredis_options options{
        .connect_timeout = 5s, .command_timeout = 5s, .user = {}, .password = {}, .database = 1};
    distlock::hiredis_connection by_endpoint{distlock::parse_url(url), options};
    ask(by_endpoint, {"SET", "only in", "database 1"});
    expect(ask(redis, {"EXISTS", "only in"}).is_integer(0) && ask(by_endpoint, {"DEL", "only in"}).is_integer(1));
}

inline void use_hiredis_ref(const std::string& url) {
    const std::unique_ptr<redisContext, decltype(&redisFree)> context{
        redisConnectUnix(distlock::parse_url(url).path.c_str()), &redisFree};
    distlock::hiredis_ref redis{context.get(), 5s};
    distlock::redis_lock lock{redis, "over a context"};
    lock.lock();
    expect(ask(redis, {"EXISTS", "over a context"}).is_integer(1));
    expect(lock.release() == distlock::release_outcome::released);
    use_connection(redis); // and drops it
    std::error_code ec;
    redis.execute({}, lease_clock::now(), ec);
    expect(ec == distlock::errc::unreachable);
    expect(redisReconnect(context.get()) == REDIS_OK);
    redis.reset(context.get());
    expect(ask(redis, {"PING"}).is_status("PONG"));
    distlock::hiredis_ref by_default{context.get()};
}

// ---- locks

/// Acquires in every way that there is.
template <class Lock>
void acquire_in_every_way(Lock& lock) {
    const std::stop_source stop;
    const auto token = stop.get_token();
    std::error_code ec;
    const auto soon = [] { return std::chrono::steady_clock::now() + 10s; };
    const std::vector<std::function<bool()>> ways{
        [&] { return lock.lock(), true; },
        [&] { return lock.lock(ec), !ec; },
        [&] { return lock.lock(token), true; },
        [&] { return lock.lock(token, ec), !ec; },
        [&] { return lock.try_lock(); },
        [&] { return lock.try_lock(ec); },
        [&] { return lock.try_lock_for(10s); },
        [&] { return lock.try_lock_for(10s, token); },
        [&] { return lock.try_lock_for(10s, ec); },
        [&] { return lock.try_lock_for(10s, token, ec); },
        [&] { return lock.try_lock_until(soon()); },
        [&] { return lock.try_lock_until(soon(), token); },
        [&] { return lock.try_lock_until(soon(), ec); },
        [&] { return lock.try_lock_until(soon(), token, ec); },
    };
    for (const auto& acquire : ways) {
        expect(acquire() && !ec && lock.owns_lock());
        lock.unlock();
        expect(!lock.owns_lock());
    }
    const std::lock_guard guard{lock};
}

/// What every kind of lock says of its lease. It is held.
template <class Lock>
void ask_about_lease(Lock& lock) {
    const lease_clock::duration left = lock.remaining();
    const lease_clock::time_point end = lock.valid_until();
    expect(left > 0s && end > lease_clock::now());
    const std::uint64_t number = lock.fence();
    expect(number > 0);
    const std::string_view key = lock.key();
    const std::string_view token = lock.token();
    expect(!key.empty() && !token.empty());
    const std::stop_token lost = lock.stop_token();
    expect(!lost.stop_requested() && lock.lost() == distlock::loss_reason::none);
    std::error_code ec;
    expect(lock.extend() && lock.extend(ec) && !ec);
}

/// Every member of a lock that is one owner's handle. Both are fenced, free, and on one key.
template <class Lock>
void use_handle(Lock& mine, Lock& yours) {
    using distlock::release_outcome;
    static_assert(std::is_same_v<typename Lock::duration, lease_clock::duration>);
    static_assert(std::is_same_v<typename Lock::time_point, lease_clock::time_point>);
    acquire_in_every_way(mine);

    mine.lock();
    ask_about_lease(mine);
    std::error_code ec;
    expect(mine && !yours && mine.extend(20s) && mine.extend(20s, ec));
    expect(!yours.try_lock() && !yours.try_lock_for(1ms) && !yours.try_lock(ec) && !ec);
    expect(failure_of([&] { mine.lock(); }) == std::errc::resource_deadlock_would_occur);
    std::stop_source stop;
    stop.request_stop();
    yours.lock(stop.get_token(), ec);
    expect(ec == distlock::errc::cancelled && !yours.last_error().empty());

    const auto number = mine.fence();
    expect(yours.adopt(mine.detach()) && yours.fence() == number && !mine.owns_lock());
    expect(mine.adopt(yours.detach(ec), ec) && !ec);
    expect(mine.release() == release_outcome::released && mine.last_release() == release_outcome::released);
    expect(failure_of([&] { mine.release(); }) == std::errc::operation_not_permitted);
    yours.lock();
    expect(yours.fence() > number && yours.release(ec) == release_outcome::released);
}

template <class Lock>
void use_script(Lock& lock) {
    lock.lock();
    const std::string key{lock.key()};
    expect(lock.eval_if_held("return redis.call('exists', KEYS[1])", {key}).is_integer(1));
    expect(lock.eval_if_held("return 7").is_integer(7));
    std::error_code ec;
    expect(lock.eval_if_held("return ARGV[1]", {}, {"x"}, ec).text() == "x" && !ec);
    lock.unlock();
    lock.eval_if_held("return 7", {}, {}, ec);
    expect(ec == distlock::errc::not_held);
}

inline void use_redis_lock(distlock::hiredis_connection& redis, distlock::hiredis_connection& other) {
    distlock::redis_lock mine{redis, "redis_lock", {.fenced = true}};
    distlock::redis_lock<distlock::hiredis_connection, distlock::retry::backoff, lease_clock> yours{
        other, "redis_lock", {.fenced = true}, {}};
    use_handle(mine, yours);
    use_script(mine);
}

inline void use_fair_lock(distlock::hiredis_connection& redis, distlock::hiredis_connection& other) {
    distlock::fair_lock mine{redis, "fair_lock", {.fenced = true}};
    distlock::fair_lock<distlock::hiredis_connection, lease_clock> yours{other, "fair_lock", {.fenced = true}};
    use_handle(mine, yours);
    use_script(mine);
}

/// Three databases of one server are as good as three masters here.
inline void use_redlock(const std::string& url) {
    using conn = distlock::hiredis_connection;
    const std::vector<std::string> urls{url + "?db=1", url + "?db=2", url + "?db=3"};
    const distlock::quorum_options options{.patience = 5s};
    distlock::quorum<conn> masters{urls, options};
    const distlock::quorum<conn> by_literals{{"redis://127.0.0.1:1", "redis://127.0.0.1:2", "redis://127.0.0.1:3"}};
    const std::string_view first = urls[0];
    const std::string_view second = urls[1];
    distlock::quorum<conn, lease_clock> same{{first, second, urls[2]}, {.patience = 5s}};
    expect(masters.size() == 3 && masters.needed() == 2 && masters.address() == same.address());

    distlock::redlock mine{masters, "redlock", {.fenced = true}};
    distlock::redlock<conn, distlock::retry::backoff, lease_clock> yours{same, "redlock", {.fenced = true}, {}};
    use_handle(mine, yours);
    expect(ask(masters, {"DBSIZE"}).is_integer() && !masters.left_parts());
    expect(masters.last_error().size() < 1000);

    distlock::redis_lock plain{masters, "plain"};
    distlock::redis_lock rival{same, "plain"};
    plain.lock();
    expect(!rival.try_lock_for(50ms) && plain.extend());
    expect(rival.adopt(plain.detach()));
    rival.unlock();
    plain.lock();
    plain.unlock();

    conn a{urls[0]};
    conn b{urls[1]};
    conn c{urls[2]};
    const std::vector<std::reference_wrapper<conn>> connections{a, b, c};
    distlock::quorum<conn> borrowed{connections, {.patience = 5s}};
    auto more = std::as_const(borrowed).another();
    distlock::redlock lock{more, "redlock"};
    const std::lock_guard guard{lock};
    borrowed.drop();
}

inline void use_process_lock(distlock::hiredis_connection& redis) {
    using lock_type = distlock::redis_lock<distlock::hiredis_connection>;
    lock_type lock{redis, "process_lock", {.fenced = true}};
    distlock::process_lock shared{lock};
    acquire_in_every_way(shared);
    shared.lock();
    ask_about_lease(shared);
    bool entered = false;
    std::thread{[&] { entered = shared.try_lock(); }}.join();
    expect(!entered && shared.owns_lock() && shared.release() == distlock::release_outcome::released);
    std::error_code ec;
    shared.lock();
    expect(shared.release(ec) == distlock::release_outcome::released && !ec);

    distlock::process_lock<lock_type, lease_clock> own{redis, "process_lock", {.ttl = 10s}, {}};
    int inside = 0;
    std::vector<std::thread> threads;
    for (int i = 0; i < 4; ++i) {
        threads.emplace_back([&] {
            const std::lock_guard guard{own};
            ++inside;
        });
    }
    for (auto& each : threads) {
        each.join();
    }
    expect(inside == 4);
}

inline void use_recursive_lock(distlock::hiredis_connection& redis) {
    using lock_type = distlock::redis_lock<distlock::hiredis_connection>;
    using distlock::release_outcome;
    lock_type lock{redis, "recursive_lock", {.fenced = true}};
    distlock::recursive_lock again{lock};
    acquire_in_every_way(again);
    again.lock();
    again.lock();
    ask_about_lease(again);
    std::error_code ec;
    expect(again && again.depth() == 2 && again.extend(10s) && again.extend(10s, ec) &&
           again.last_error().size() < 1000);
    expect(!again.release() && again.release() == release_outcome::released);
    expect(again.last_release() == release_outcome::released);
    again.lock();
    expect(again.release(ec) == release_outcome::released);

    distlock::recursive_lock<lock_type> own{redis, "recursive_lock", {.ttl = 10s}};
    using sleeping = distlock::redis_lock<distlock::hiredis_connection, distlock::retry::sleep>;
    distlock::recursive_lock<sleeping> with_policy{redis, "with a policy", {}, distlock::retry::sleep{1ms}};
    const std::scoped_lock guard{own, with_policy};
}

// ---- options, and what happens to a lock

class counting_observer : public distlock::observer {
public:
    void acquired(std::string_view, duration, std::uint64_t attempts) override { granted += attempts > 0 ? 1 : 0; }
    void contended(std::string_view, duration, std::uint64_t) override { ++busy; }
    void renewed(std::string_view, duration remaining) override { extended += remaining > 0ns ? 1 : 0; }
    void endangered(std::string_view, duration) override {}
    void lost(std::string_view, distlock::loss_reason why) override {
        gone += why == distlock::loss_reason::expired ? 1 : 0;
    }
    void released(std::string_view, distlock::release_outcome outcome, duration) override {
        given_back += outcome == distlock::release_outcome::released ? 1 : 0;
    }

    std::atomic<int> granted{0}, busy{0}, extended{0}, gone{0}, given_back{0};
};

inline void use_options(distlock::hiredis_connection& redis, distlock::hiredis_connection& other) {
    counting_observer seen;
    const distlock::lock_options options{.ttl = 20s,
                                         .fenced = false,
                                         .owner = "web-3",
                                         .min_hold = 0ms,
                                         .max_hold = distlock::unlimited,
                                         .watchdog = nullptr,
                                         .danger_zone = 0ms,
                                         .replicas = 0,
                                         .replica_timeout = 100ms,
                                         .give_up_after = 10s,
                                         .observe = &seen};
    distlock::redis_lock lock{redis, "options", options};
    distlock::redis_lock late{other, "options", options};
    lock.lock();
    expect(!late.try_lock() && lock.extend());
    const std::optional<distlock::lock_info> holder = distlock::inspect(other, "options");
    expect(holder && holder->owner == "web-3" && holder->token == lock.token() && holder->remaining > 0ms);
    expect(lock.release() == distlock::release_outcome::released);
    expect(seen.granted == 1 && seen.busy == 1 && seen.extended == 1 && seen.given_back == 1);

    std::error_code ec;
    std::string why;
    expect(!distlock::inspect(other, "options", ec) && !ec);
    expect(!distlock::inspect<distlock::hiredis_connection, lease_clock>(other, "options"));
    expect(!distlock::inspect(other, "", ec, &why) && ec == distlock::errc::invalid_argument && !why.empty());

    lock.lock();
    ask(other, {"DEL", "options"});
    expect(!lock.extend() && lock.lost() == distlock::loss_reason::expired && seen.gone == 1);
    expect(distlock::loss_reason::taken != distlock::loss_reason::unreachable);
    expect(distlock::release_outcome::expired != distlock::release_outcome::taken);

    distlock::redis_lock replicated{redis, "replicated", {.replicas = 1, .replica_timeout = 1ms}};
    expect(failure_of([&] { return replicated.try_lock(); }) == distlock::errc::not_replicated);
}

/// A watchdog renews two kinds of locks, and says that a third one was lost.
template <class Watchdog>
void use_watchdog(Watchdog& watchdog, distlock::hiredis_connection& redis, distlock::hiredis_connection& other) {
    const distlock::lock_options options{.ttl = 3s, .max_hold = 1h, .watchdog = &watchdog, .danger_zone = 100ms};
    distlock::redis_lock lock{redis, "watched", options};
    distlock::fair_lock fair{other, "watched in a queue", options};
    const std::scoped_lock guard{lock, fair};
    const auto deadline = lease_clock::now() + 20s;
    static_assert(std::is_same_v<typename Watchdog::counters, distlock::watchdog_counters>);
    distlock::watchdog_counters done = watchdog.count();
    while (done.renewals < 2 && lease_clock::now() < deadline) {
        lease_clock::sleep_until(lease_clock::now() + 1ms);
        done = watchdog.count();
    }
    expect(done.registered == 2 && done.rounds > 0 && done.longest_delay < 1h);
    expect(lock.owns_lock() && fair.owns_lock());
    const auto lost = lock.stop_token();
    ask(redis, {"DEL", "watched"});
    while (!lost.stop_requested() && lease_clock::now() < deadline) {
        lease_clock::sleep_until(lease_clock::now() + 1ms);
    }
    expect(lock.lost() == distlock::loss_reason::expired && watchdog.count().losses == 1);
}

inline void use_watchdogs(const std::string& url, distlock::hiredis_connection& redis,
                          distlock::hiredis_connection& other) {
    distlock::watchdog<distlock::hiredis_connection> own{url};
    use_watchdog(own, redis, other);
    distlock::hiredis_connection connection{url, {.command_timeout = 5s}};
    distlock::watchdog over_it{connection};
    use_watchdog(over_it, redis, other);
    distlock::renewer* const base = &over_it;
    distlock::redis_lock lock{redis, "watched", {.watchdog = base}};
    const distlock::watchdog<distlock::hiredis_connection, lease_clock> with_options{
        url, distlock::hiredis_options{.command_timeout = 5s}};

    using masters_type = distlock::quorum<distlock::hiredis_connection>;
    masters_type masters{{url + "?db=1"}};
    distlock::watchdog<masters_type> of_masters{std::vector<std::string>{url + "?db=1"}};
    distlock::redlock on_masters{masters, "watched", {.watchdog = &of_masters}};
    const std::lock_guard guard{on_masters};
}

// ---- how to wait

inline void use_retry_policies(distlock::hiredis_connection& redis, distlock::hiredis_connection& other) {
    namespace retry = distlock::retry;
    const retry::attempt third{.number = 3, .elapsed = 1s, .holder_remaining = 5s, .random = 7};
    expect(retry::backoff{.base = 1ms, .cap = 2ms}(third).length <= 2ms && !retry::sleep{1ms}(third).yields);
    expect(retry::pause::yield().yields && retry::pause{2ms}.length == 2ms && retry::pause{}.length == 0ns);
    expect(retry::is_valid(retry::backoff{}) && !retry::is_valid(retry::sleep{-1ms}));
    expect(!retry::backoff{-1ms, 1ms}.is_valid() && retry::sleep{1ms}.is_valid());

    const auto own = [](const retry::attempt& now) { return now.number * 1ms; };
    static_assert(distlock::retry_policy<decltype(own)> && distlock::retry_policy<retry::yield>);
    const auto waits_by = [&](auto policy) {
        distlock::redis_lock holder{redis, "policies"};
        distlock::redis_lock waiter{other, "policies", {}, policy};
        const std::lock_guard guard{holder};
        expect(!waiter.try_lock_for(5ms));
    };
    waits_by(retry::backoff{.base = 1ms, .cap = 256ms});
    waits_by(retry::sleep{1ms});
    waits_by(retry::switch_after{1ms, retry::spin{}, retry::yield{}});
    const retry::switch_after<retry::spin, retry::sleep> in_turn{.after = 1ms, .first = {}, .then = {2ms}};
    expect(in_turn.is_valid());
    waits_by(in_turn);
    waits_by(own);
}

// ---- what leads to servers that are not here: made without I/O, and compiled

inline void use_sentinel_connection() {
    distlock::sentinel_connection redis{{"redis://127.0.0.1:1", "redis://127.0.0.1:2"}, "mymaster"};
    const distlock::sentinel_options options{.master = {.connect_timeout = 1s}, .sentinels = {.connect_timeout = 1s}};
    distlock::sentinel_connection with_options{{"redis://127.0.0.1:1"}, "mymaster", options};
    distlock::redis_lock lock{redis, "orders:42", {.fenced = true, .replicas = 2, .replica_timeout = 100ms}};
    distlock::fair_lock fair{with_options, "orders:42"};
    expect(!lock.owns_lock() && !fair.owns_lock());
    compile_only(&use_connection<distlock::sentinel_connection>);
    compile_only(&use_pipelined_connection<distlock::sentinel_connection>);
}

inline void use_cluster_connection() {
    distlock::cluster_connection redis{{"redis://127.0.0.1:1", "redis://127.0.0.1:2"}};
    distlock::cluster_connection with_options{{"redis://127.0.0.1:1"}, {.connect_timeout = 1s}};
    distlock::redis_lock lock{redis, "orders:42"};
    distlock::fair_lock fair{with_options, "orders:42"};
    expect(!lock.owns_lock() && !fair.owns_lock());
    compile_only(&use_connection<distlock::cluster_connection>);
    compile_only(&use_pipelined_connection<distlock::cluster_connection>);
}

// ---- transports that users have written

/// All that a lock needs.
class smallest_transport {
public:
    explicit smallest_transport(const std::string& url)
        : redis_{url} {}
    distlock::reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline,
                            std::error_code& ec) {
        return redis_.execute(argv, deadline, ec);
    }

protected:
    distlock::hiredis_connection redis_;
};

/// With everything that a quorum asks for, and each optional member.
class largest_transport : public smallest_transport {
public:
    using smallest_transport::smallest_transport;

    distlock::reply await(std::span<const std::string_view> argv, lease_clock::time_point deadline,
                          std::error_code& ec) {
        return redis_.await(argv, deadline, ec);
    }
    distlock::reply await(std::span<const std::string_view> argv, lease_clock::time_point deadline,
                          const std::stop_token& stop, std::error_code& ec) {
        return redis_.await(argv, deadline, stop, ec);
    }
    void send(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        redis_.send(argv, deadline, ec);
    }
    distlock::reply receive(lease_clock::time_point deadline, std::error_code& ec) {
        return redis_.receive(deadline, ec);
    }
    std::uint64_t sent() const { return redis_.sent(); }
    std::uint64_t received() const { return redis_.received(); }

    distlock::readiness ready(lease_clock::time_point until) { return redis_.ready(until); }
    std::optional<distlock::reply> try_receive(std::error_code& ec) { return redis_.try_receive(ec); }

    std::string_view address() const { return redis_.address(); }
    std::string_view last_error() const { return redis_.last_error(); }
    void drop() { redis_.drop(); }

protected:
    template <class Own>
    static void wait_any_of(std::span<Own* const> which, lease_clock::time_point until) {
        std::vector<distlock::hiredis_connection*> all;
        std::transform(which.begin(), which.end(), std::back_inserter(all), [](auto* each) { return &each->redis_; });
        distlock::hiredis_connection::wait_any(all, until);
    }
};

/// Each kind of lock over a transport, and a watchdog.
template <class Transport>
void use_own_transport(const std::string& url) {
    Transport mine{url};
    Transport yours{url};
    distlock::redis_lock lock{mine, "own transport", {.fenced = true}};
    distlock::redis_lock other{yours, "own transport", {.fenced = true}};
    use_handle(lock, other);
    distlock::fair_lock fair{mine, "own transport", {.fenced = true}};
    distlock::fair_lock next{yours, "own transport", {.fenced = true}};
    use_handle(fair, next);
    distlock::watchdog<Transport> watchdog{url};
    distlock::redis_lock watched{mine, "own transport", {.watchdog = &watchdog}};
    const std::lock_guard guard{watched};
    expect(distlock::inspect(yours, "own transport").has_value());
}

template <distlock::parallel_connection Transport>
void use_own_masters(const std::string& url) {
    const std::vector<std::string> urls{url + "?db=1", url + "?db=2", url + "?db=3"};
    distlock::quorum<Transport> masters{urls};
    distlock::quorum<Transport> same{urls};
    distlock::redlock mine{masters, "own masters", {.fenced = true}};
    distlock::redlock yours{same, "own masters", {.fenced = true}};
    use_handle(mine, yours);
}

/// All of the above, on the server at `url`.
inline void use_everything(const std::string& url) {
    use_errors();
    use_replies();
    use_clock();
    use_urls();
    use_hiredis_connection(url);
    use_hiredis_ref(url);
    distlock::hiredis_connection redis{url};
    distlock::hiredis_connection other{url};
    use_redis_lock(redis, other);
    use_fair_lock(redis, other);
    use_redlock(url);
    use_process_lock(redis);
    use_recursive_lock(redis);
    use_options(redis, other);
    use_watchdogs(url, redis, other);
    use_retry_policies(redis, other);
    use_sentinel_connection();
    use_cluster_connection();
    use_own_transport<smallest_transport>(url);
}

} // namespace released
