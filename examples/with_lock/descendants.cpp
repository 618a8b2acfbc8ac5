// SPDX-License-Identifier: MIT
#include "descendants.hpp"

#include <sys/prctl.h>
#include <unistd.h>

#include <charconv>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <map>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>

namespace with_lock {
namespace {

/// proc(5): "pid (name) state parent ...", and the name may have parentheses of its own.
pid_t parent_of(const std::filesystem::path& process) {
    std::ifstream file{process / "stat"};
    std::string stat;
    std::getline(file, stat, '\0'); // (an iterator throws if the process ends just now)
    const auto name_end = stat.rfind(") ");
    pid_t parent = 0;
    if (name_end != stat.npos && stat.size() > name_end + 4) {
        std::from_chars(stat.data() + name_end + 4, stat.data() + stat.size(), parent);
    }
    return parent; // 0: it has ended meanwhile
}

std::multimap<pid_t, pid_t> children_by_parent() {
    std::multimap<pid_t, pid_t> all;
    std::error_code ec;
    for (std::filesystem::directory_iterator each{"/proc", ec}, end; !ec && each != end; each.increment(ec)) {
        const auto name = each->path().filename().string();
        pid_t process = 0;
        if (std::from_chars(name.data(), name.data() + name.size(), process).ec == std::errc{}) {
            all.emplace(parent_of(each->path()), process);
        }
    }
    return all;
}

bool is_with_lock(pid_t process) {
    std::error_code ec;
    return std::filesystem::equivalent("/proc/self/exe", "/proc/" + std::to_string(process) + "/exe", ec);
}

void signal_children(const std::multimap<pid_t, pid_t>& all, pid_t parent, std::initializer_list<int> signals,
                     bool spares_with_lock) {
    const auto [first, last] = all.equal_range(parent);
    for (auto child = first; child != last; ++child) {
        if (!spares_with_lock || !is_with_lock(child->second)) {
            for (const int signal : signals) {
                kill(child->second, signal);
            }
        }
        signal_children(all, child->second, signals, spares_with_lock);
    }
}

} // namespace

void keep_descendants() {
    // The numbers in the /proc of another PID namespace would lead to other processes.
    std::error_code ec;
    if (std::filesystem::read_symlink("/proc/self", ec) != std::to_string(getpid())) {
        throw std::runtime_error{"the command could not be ended if the lock were lost: mount /proc"};
    }
    prctl(PR_SET_CHILD_SUBREAPER, 1);
}

void signal_descendants(std::initializer_list<int> signals, bool spares_with_lock) {
    signal_children(children_by_parent(), getpid(), signals, spares_with_lock);
}

} // namespace with_lock
