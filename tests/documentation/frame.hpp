// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/cluster.hpp"
#include "distlock/distlock.hpp"
#include "distlock/mutex.hpp"
#include "distlock/pool.hpp"
#include "distlock/redis_plus_plus.hpp"
#include "distlock/watchdog.hpp"
#if __has_include(<openssl/ssl.h>)
#include "distlock/openssl.hpp"
#endif

#include <atomic>
#include <chrono>
#include <mutex>
#include <shared_mutex>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#pragma GCC diagnostic ignored "-Wunused-variable" // a snippet shows a value, and need not use it
#pragma GCC diagnostic ignored "-Wshadow"          // a snippet may declare its own `redis`

/// What the guides' snippets take for granted: a pool called `redis`, and a program around them.
using namespace std::chrono_literals;

/// The URL of the server that the test has started.
inline std::string url;

struct snippet {
    const char* where;
    void (*run)(distlock::pool<>& redis);
};
extern const std::vector<snippet> snippets;
/// The ACL rule from the guides, with the permissions that a Redis user needs.
extern const std::string access_rule;

inline distlock::credentials fetch_token() { return {}; }

inline std::stop_token quit;
inline int work_left = 0;
inline bool more_to_do() { return work_left > 0; }
inline void step() { --work_left; }
inline void lead() { --work_left; }
inline void stop_working() { work_left = 0; }
inline void clean_up() { work_left = 0; }

inline const int balance = 100;
struct a_database {
    std::string last;
    template <class... Values>
    void run(std::string_view text, const Values&...) {
        last = text;
    }
};
inline a_database database;
