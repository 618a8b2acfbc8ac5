// SPDX-License-Identifier: MIT
//
// The rows that need Asio. All coroutines run on one thread.
#include "contest.hpp"
#include "free.hpp"

#include <distlock/asio.hpp>
#include <distlock/multi_lock.hpp>

#include <asio.hpp>

#include <algorithm>
#include <array>
#include <exception>
#include <format>
#include <stdexcept>

namespace distlock::bench {
namespace {

void start(asio::io_context& io, asio::awaitable<void> work) {
    asio::co_spawn(io, std::move(work), [](const std::exception_ptr& error) {
        if (error) {
            std::rethrow_exception(error);
        }
    });
}

asio::awaitable<void> cycle(asio_lock& it, int count, bool awaits_release) {
    for (int i = 0; i < count; ++i) {
        co_await it.async_lock();
        if (awaits_release) {
            co_await it.async_release();
        } else {
            it.unlock();
        }
    }
}

struct ten_keys {
    std::vector<std::string> names{"0", "1", "2", "3", "4", "5", "6", "7", "8", "9"};
    std::array<int, 10> inside{};
    int turns = 0;
    bool is_over = false;
};

asio::awaitable<void> take_turns(asio_pool& redis, ten_keys& keys, std::size_t which) {
    asio::steady_timer timer{redis.get_executor()};
    while (!keys.is_over) {
        asio_lock it{redis, keys.names[which]};
        co_await it.async_lock();
        if (keys.inside.at(which)++ != 0) {
            throw std::runtime_error{"two coroutines have the same lock"};
        }
        ++keys.turns;
        if (!keys.is_over) {
            timer.expires_after(100us);
            co_await timer.async_wait(asio::use_awaitable);
        }
        --keys.inside.at(which);
    }
}

figures on_ten_keys(std::size_t count, steady::duration length) {
    ten_keys keys;
    asio::io_context io{1};
    asio_pool redis{io, the_server().url_unix()};
    // All wait behind this one at first, so that their memory is measured while nothing else happens.
    connected<multi_lock<pool<>>> gate{the_server().url_unix(), keys.names};
    gate.lock();
    const double heap_before = heap_in_use();
    for (std::size_t i = 0; i < count; ++i) {
        start(io, take_turns(redis, keys, i % keys.names.size()));
    }
    io.run_for(100ms + count * 50us);
    const double heap = heap_in_use() - heap_before;

    gate.unlock();
    const double seconds = in_seconds(time_of([&] { io.run_for(length); }));
    const double turns = keys.turns;
    keys.is_over = true;
    io.run();
    return {{column::turns, turns / seconds},
            {"octets of memory for a waiting one", heap / static_cast<double>(count)}};
}

} // namespace

void add_free_coroutine() {
    add("free/asio_lock", [] {
        asio::io_context io{1};
        asio_pool redis{io, the_server().url_unix()};
        asio_lock it{redis, "k"};
        const auto cycles_with = [&](bool awaits_release) {
            return [&, awaits_release](int count) {
                start(io, cycle(it, count, awaits_release));
                io.restart();
                io.run();
            };
        };
        return free_lock({}, cycles_with(true), cycles_with(false));
    });
}

void add_coroutines() {
    for (const std::size_t count : {1000UZ, 10'000UZ}) {
        add(std::format("scale/coroutines/{} on 10 keys", count), [count] {
            return compare(
                3, [] { return on_ten_keys(100, 300ms); }, [count] { return on_ten_keys(count, 1s); },
                {{"x 100 coroutines", column::turns}});
        });
    }
}

} // namespace distlock::bench
