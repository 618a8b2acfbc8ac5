// SPDX-License-Identifier: MIT
#pragma once

#include <distlock/pool.hpp>

#include <string>
#include <vector>

/// What extract.awk has found in the manual, and in that of version 0.1.
namespace distlock_manual {

struct snippet {
    const char* where;
    void (*run)(distlock::pool<>& redis);
};
std::vector<snippet> snippets();

struct access_rule {
    std::string page;
    std::string command;
};
std::vector<access_rule> access_rules();

inline std::string url;   ///< of the server that the test has started
inline int work_left = 0; ///< steps of a snippet's loop

} // namespace distlock_manual
