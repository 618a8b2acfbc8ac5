// SPDX-License-Identifier: MIT
#pragma once

#include "documentation/pages.hpp"

#include <distlock/asio.hpp>
#include <distlock/cluster.hpp>
#include <distlock/distlock.hpp>
#include <distlock/mutex.hpp>
#include <distlock/openssl.hpp>
#include <distlock/redis_plus_plus.hpp>
#include <distlock/sentinel.hpp>

#include <asio.hpp>

#include <atomic>
#include <chrono>
#include <exception>
#include <iostream>
#include <mutex>
#include <shared_mutex>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <string_view>

#pragma GCC diagnostic ignored "-Wunused-variable" // a snippet shows a value, and need not use it
#pragma GCC diagnostic ignored "-Wshadow"          // a snippet may declare its own `redis`

/// What the snippets take for granted, beside a pool called `redis`.
namespace distlock_manual {

using namespace std::chrono_literals;

inline std::stop_token quit;
inline bool more_to_do() { return work_left > 0; }
inline void step() { --work_left; }
inline void lead() { --work_left; }
inline void stop_working() { work_left = 0; }
inline void clean_up() { work_left = 0; }
inline asio::awaitable<void> write_report() { co_return; }
inline distlock::credentials fetch_token() { return {}; }

inline const int balance = 100;
struct a_database {
    template <class... Values>
    void run(std::string_view, const Values&...) {}
};
inline a_database database;

inline void expect_success(int exit_code) {
    if (exit_code != 0) {
        throw std::runtime_error{"the program has failed"};
    }
}

inline void run_coroutine(asio::awaitable<void> (*body)(distlock::asio_pool&)) {
    asio::io_context io;
    distlock::asio_pool redis{io, url};
    auto done = asio::co_spawn(io, body(redis), asio::use_future);
    io.run();
    done.get();
}

} // namespace distlock_manual
