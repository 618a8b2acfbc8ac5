// SPDX-License-Identifier: MIT
#pragma once

#include "support/eventually.hpp"

#include <gtest/gtest.h>

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <fstream>
#include <string>

namespace distlock::test {

/// Returns true if all other threads of this process are blocked.
inline bool others_sleep() {
    const std::filesystem::directory_iterator threads{"/proc/self/task"};
    return std::all_of(begin(threads), end(threads), [](const auto& each) {
        std::ifstream file{each.path() / "stat"};
        std::string stat;
        std::getline(file, stat); // a stream iterator would throw if the thread has just ended
        const auto name_ends = stat.rfind(") ");
        return each.path().filename() == std::to_string(::gettid()) || name_ends == stat.npos ||
               stat[name_ends + 2] == 'S';
    });
}

/// Runs `child` in a forked process, and returns the exit status. `child` returns 0 if all is well, otherwise the
/// number of the failed check.
template <class Child>
int in_a_fork(Child child) {
    // If another thread were inside malloc() now, the address sanitizer's malloc() would wait for ever in the child.
    eventually(others_sleep, std::chrono::seconds{1});
    const auto pid = ::fork();
    if (pid == 0) {
        ::_exit([&]() noexcept { return child(); }()); // after an exception the child would run the other tests
    }
    int status = -1;
    EXPECT_EQ(::waitpid(pid, &status, 0), pid);
    return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

} // namespace distlock::test
