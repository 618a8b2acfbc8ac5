// SPDX-License-Identifier: MIT
#include "sale.hpp"

#include "redis_calls.hpp"

#include <distlock/process_lock.hpp>
#include <distlock/redis_lock.hpp>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdlib>
#include <exception>
#include <latch>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <thread>

namespace seckill {
namespace {

std::int64_t stock_in(const distlock::reply& answer) {
    if (answer.is_nil()) {
        throw std::runtime_error{"the stock is gone from the server: it may have restarted without its data"};
    }
    return std::stoll(answer.text());
}

using clock = std::chrono::steady_clock;
using distlock::hiredis_connection;

/// The interface through which a buyer uses any kind of lock.
class entrance {
public:
    virtual ~entrance() = default;
    entrance(const entrance&) = delete;
    entrance& operator=(const entrance&) = delete;
    virtual bool try_lock_for(std::chrono::milliseconds wait, const std::stop_token& stop, std::error_code& ec) = 0;
    virtual void unlock() = 0;
    virtual bool owns_lock() = 0;

protected:
    entrance() = default;
};

/// Wraps either the buyer's own lock (`Lock` is the lock type) or one that all buyers share (`Lock` is a reference).
template <class Lock>
class entrance_by final : public entrance {
public:
    template <class... Made>
    explicit entrance_by(Made&&... of)
        : lock_(std::forward<Made>(of)...) {}
    bool try_lock_for(std::chrono::milliseconds wait, const std::stop_token& stop, std::error_code& ec) override {
        return lock_.try_lock_for(wait, stop, ec);
    }
    void unlock() override { lock_.unlock(); }
    bool owns_lock() override { return lock_.owns_lock(); }

private:
    Lock lock_;
};

using polling_lock = distlock::redis_lock<hiredis_connection, any_policy>;
using waiting_lock = distlock::redis_lock<hiredis_connection>;
using shared_lock = distlock::process_lock<waiting_lock>;

// With a thousand spinning buyers, a reply may take seconds. That should not count as an outage.
const distlock::hiredis_options patient{.connect_timeout = std::chrono::seconds{10},
                                        .command_timeout = std::chrono::seconds{10}};

/// Counts the attempts and releases that the locks send.
class command_counter final : public distlock::observer {
public:
    std::atomic<std::uint64_t> count = 0;

    void acquired(std::string_view /*key*/, duration /*waited*/, std::uint64_t attempts) override {
        count += attempts + 1;
    }
    void contended(std::string_view /*key*/, duration /*waited*/, std::uint64_t attempts) override {
        count += attempts;
    }
};

distlock::lock_options lease_for(const options& chosen, command_counter& commands) {
    return {.ttl = chosen.ttl, .observe = &commands};
}

/// What all buyers share.
struct shop {
    const options& chosen;
    const setting& how;
    const std::string& url;
    std::string lock_key;
    std::string stock_key;
    std::string inside_key;

    std::latch gate{1};
    std::atomic<bool> open = false;
    std::atomic<std::uint64_t> waiting = 0;
    std::atomic<std::uint64_t> gone = 0;
    std::atomic<std::uint64_t> next_request = 0;
    std::atomic<std::uint64_t> finished = 0;
    std::atomic<std::uint64_t> granted = 0;
    std::atomic<int> inside = 0;
    std::atomic<bool> has_broken_off{false}; // a purchase has, so the server's counter may be too high

    command_counter commands{};
    distlock::lock_options lease = lease_for(chosen, commands);
    hiredis_connection redis{url, patient};
    waiting_lock one_for_all{redis, lock_key, lease};
    shared_lock shared{one_for_all};

    std::mutex mutex{}; // guards the members below
    sale_result result{};
    clock::time_point end{};
};

/// One buyer: a thread with its own connection, lock and results.
class buyer {
public:
    buyer(shop& where, std::stop_token stop)
        : shop_{where}
        , stop_{std::move(stop)}
        , redis_{where.url, patient}
        , lock_{way_in(where, redis_)} {}

    void run() {
        try {
            ask(redis_, {"PING"}); // connect before the sale starts
        } catch (const std::exception& why) {
            mine_.trouble = why.what();
            return;
        }
        ++shop_.waiting;
        shop_.gate.wait();
        while (shop_.open && !stop_.stop_requested() && shop_.next_request++ < shop_.chosen.requests) {
            request();
        }
    }

    void report() {
        const std::lock_guard guard{shop_.mutex};
        shop_.end = clock::now();
        auto& all = shop_.result;
        all.times.insert(all.times.end(), mine_.times.begin(), mine_.times.end());
        all.longest_wait = std::max(all.longest_wait, mine_.longest_wait);
        all.granted += mine_.granted;
        all.sold += mine_.sold;
        all.overlaps += mine_.overlaps;
        all.leases_lost += mine_.leases_lost;
        all.broken += mine_.broken;
        if (all.trouble.empty()) {
            all.trouble = mine_.trouble;
        }
    }

private:
    static std::unique_ptr<entrance> way_in(shop& where, hiredis_connection& redis) {

        switch (where.how.lock) {
        case lock_kind::redis_lock:
            return std::make_unique<entrance_by<waiting_lock>>(redis, where.lock_key, where.lease);
        case lock_kind::process_lock:
            return std::make_unique<entrance_by<shared_lock&>>(where.shared);
        default:
            return std::make_unique<entrance_by<polling_lock>>(redis, where.lock_key, where.lease, where.how.policy);
        }
    }

    void request() {
        const auto begin = clock::now();
        std::error_code ec;
        const bool entered = shop_.chosen.no_lock || lock_->try_lock_for(shop_.chosen.deadline, stop_, ec);
        if (ec == distlock::errc::cancelled) {
            return;
        }
        if (entered) {
            mine_.longest_wait = std::max<sale_result::duration>(mine_.longest_wait, clock::now() - begin);
            ++mine_.granted;
            ++shop_.granted;
            buy();
            mine_.leases_lost += !shop_.chosen.no_lock && !lock_->owns_lock() ? 1U : 0U;
            lock_->unlock();
        } else if (ec && clock::now() - begin < shop_.chosen.deadline && mine_.trouble.empty()) {
            mine_.trouble = shop_.lock_key + ": " + ec.message();
        }
        mine_.times.push_back(clock::now() - begin);
        ++shop_.finished;
    }

    /// The critical section. Reading the stock and writing it back are two commands, so two buyers inside at once would
    /// sell one item twice. Two counters detect such an overlap: one in this process, and one on the server, which also
    /// sees the buyers of other processes.
    void buy() {
        bool alone = shop_.inside++ == 0;
        try {
            const auto counted = ask(redis_, {"INCR", shop_.inside_key});
            alone = alone && (counted.is_integer(1) || shop_.has_broken_off);
            const auto left = stock_in(ask(redis_, {"GET", shop_.stock_key}));
            if (left > 0) {
                ask(redis_, {"SET", shop_.stock_key, std::to_string(left - 1)});
                ++mine_.sold;
            }
            ask(redis_, {"DECR", shop_.inside_key});
        } catch (const std::exception& why) {
            ++mine_.broken;
            shop_.has_broken_off = true;
            mine_.trouble = why.what();
        }
        --shop_.inside;
        mine_.overlaps += alone ? 0U : 1U;
    }

    shop& shop_;
    std::stop_token stop_;
    hiredis_connection redis_;
    std::unique_ptr<entrance> lock_;
    sale_result mine_;
};

/// Returns a random key prefix, so that this sale does not touch other keys on the server. The hash tag keeps its keys
/// in one slot.
std::string fresh_prefix() {
    std::uint64_t number = 0;
    distlock::lease_clock::random_octets(std::as_writable_bytes(std::span{&number, 1}));
    return "{seckill:" + std::to_string(number) + "}:";
}

/// Keeps the stock and the counter on the server for the duration of the sale.
class stall {
public:
    stall(hiredis_connection& redis, const shop& where)
        : redis_{redis}
        , shop_{where} {
        ask(redis_, {"SET", shop_.stock_key, std::to_string(shop_.chosen.stock)});
    }
    ~stall() {
        try {
            ask(redis_, {"DEL", shop_.stock_key, shop_.inside_key});
        } catch (const std::exception&) { // the server is gone, or it is the user's, who has to delete the keys
        }
    }
    stall(const stall&) = delete;
    stall& operator=(const stall&) = delete;

    std::int64_t left() { return stock_in(ask(redis_, {"GET", shop_.stock_key})); }

private:
    hiredis_connection& redis_;
    const shop& shop_;
};

/// The buyers' threads. The destructor waits for them.
class crowd {
public:
    explicit crowd(shop& where)
        : shop_{where} {
        try {
            for (std::uint64_t n = 0; n < where.chosen.buyers; ++n) {
                threads_.emplace_back([&where](std::stop_token stop) {
                    buyer each{where, std::move(stop)};
                    each.run();
                    each.report();
                    ++where.gone;
                });
            }
        } catch (const std::system_error& why) {
            send_home();
            throw std::runtime_error{"no more threads than " + std::to_string(threads_.size()) + " can be had here (" +
                                     why.code().message() + "): try fewer --buyers"};
        }
    }
    ~crowd() { send_home(); }
    crowd(const crowd&) = delete;
    crowd& operator=(const crowd&) = delete;

    void let_in() {
        shop_.open = true;
        open_gate();
    }
    void send_home() {
        for (auto& each : threads_) {
            each.request_stop();
        }
        open_gate();
    }

private:
    void open_gate() {
        if (!std::exchange(gate_open_, true)) {
            shop_.gate.count_down();
        }
    }

    shop& shop_;
    bool gate_open_ = false;
    std::vector<std::jthread> threads_;
};

} // namespace

sale_result hold_sale(const options& chosen, const setting& how, const std::string& url, interrupts& signals,
                      const std::function<void(const sale_progress&)>& show) {
    using std::chrono::milliseconds;
    const auto prefix = fresh_prefix();
    shop here{chosen, how, url, prefix + "lock", prefix + "stock", prefix + "inside"};
    hiredis_connection redis{url};
    stall goods{redis, here};

    clock::time_point begin;
    {
        crowd buyers{here};
        while (here.waiting + here.gone < chosen.buyers && !signals.sleep_for(milliseconds{10})) {
        }
        begin = clock::now();
        if (here.gone == 0 && signals.caught() == 0) {
            buyers.let_in();
            while (here.gone < chosen.buyers && !signals.sleep_for(milliseconds{50})) {
                show({here.finished, here.granted, clock::now() - begin});
            }
        }
    }
    auto& result = here.result;
    if (!here.open && signals.caught() == 0) {
        throw std::runtime_error{"not every buyer could connect: " + result.trouble};
    }
    result.total = here.end - begin;
    std::sort(result.times.begin(), result.times.end());
    result.lock_commands = here.commands.count;
    result.left = goods.left();
    return std::move(result);
}

} // namespace seckill
