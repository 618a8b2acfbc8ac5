// SPDX-License-Identifier: MIT
#include "descendants.hpp"

#include "signals.hpp"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <charconv>
#include <csignal>
#include <cstddef>
#include <filesystem>
#include <fstream>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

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

/// The children that a process names in /proc/PID/task/TID/children (proc(5)). Nothing if the kernel has no such file,
/// or if the mount option hidepid hides the process.
std::optional<std::set<pid_t>> named_children(pid_t parent) {
    std::optional<std::set<pid_t>> children;
    std::error_code ec;
    for (std::filesystem::directory_iterator thread{"/proc/" + std::to_string(parent) + "/task", ec}, end;
         !ec && thread != end; thread.increment(ec)) {
        for (int i = 0; i < 2; ++i) { // proc(5): a child may be left out if another one ends meanwhile
            std::ifstream file{thread->path() / "children"};
            if (file && !children) {
                children.emplace();
            }
            for (pid_t child = 0; file >> child;) {
                children->insert(child);
            }
        }
    }
    return children;
}

/// `all` is only filled if there is no other way: with thousands of processes, that takes longer than a short lease has
/// left. The hidden children of a hidden process are only found when it has ended and we have adopted them, so they may
/// get KILL without TERM.
std::set<pid_t> children_of(pid_t parent, std::multimap<pid_t, pid_t>& all) {
    if (auto named = named_children(parent)) {
        return std::move(*named);
    }
    if (all.empty() && getpgid(parent) >= 0) { // otherwise it has just ended
        all = children_by_parent();
    }
    std::set<pid_t> children;
    for (auto [each, last] = all.equal_range(parent); each != last; ++each) {
        children.insert(each->second);
    }
    return children;
}

/// The file name of a process's program; empty if it is unknown. proc(5): " (deleted)" is added if the file has been
/// removed or replaced.
std::string program_of(pid_t process) {
    std::error_code ec;
    const auto name =
        std::filesystem::read_symlink("/proc/" + std::to_string(process) + "/exe", ec).filename().string();
    return name.substr(0, name.rfind(" (deleted)"));
}

/// Goes by the name, because an inner with_lock may be another copy, or have been updated since we started.
bool is_with_lock(pid_t process) {
    static const auto ours = program_of(getpid());
    return !ours.empty() && program_of(process) == ours;
}

} // namespace

void keep_descendants() {
    // The numbers in the /proc of another PID namespace would lead to other processes.
    std::error_code ec;
    if (std::filesystem::read_symlink("/proc/self", ec) != std::to_string(getpid())) {
        throw std::runtime_error{"the command could not be ended if the lock were lost: mount /proc"};
    }
    // A search has a directory and a file open at once.
    if (const std::ifstream one{"/proc/self/stat"}, two{"/proc/self/stat"}; !one || !two) {
        throw std::runtime_error{"the command could not be ended if the lock were lost: too many files are open"};
    }
    prctl(PR_SET_CHILD_SUBREAPER, 1);
}

void signal_descendants(std::initializer_list<int> signals, bool spares_with_lock) {
    // All are found first: what one of them starts to clean up after the signal must not get it too.
    std::multimap<pid_t, pid_t> all;
    const bool is_passed_on = *signals.begin() == SIGTERM;
    std::vector<pid_t> family{getpid()};
    for (std::size_t i = 0; i < family.size(); ++i) {
        auto children = children_of(family[i], all);
        if (i > 0 && is_passed_on && is_with_lock(family[i])) {
            std::erase_if(children, is_with_lock); // its supervisor; other children were started before an exec
        }
        family.insert(family.end(), children.begin(), children.end());
    }
    for (const pid_t each : std::span{family}.subspan(1)) {
        if ((is_passed_on || spares_with_lock) && is_with_lock(each)) {
            sigqueue(each, own_signal(), {.sival_int = end_your_command});
            kill(each, SIGCONT);
        } else {
            for (const int signal : signals) {
                kill(each, signal);
            }
        }
    }
}

bool has_children() {
    pid_t ended = 0;
    do {
        ended = waitpid(-1, nullptr, WNOHANG);
    } while (ended > 0);
    return ended == 0;
}

} // namespace with_lock
