// SPDX-License-Identifier: MIT
#include "chaos/history.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <ctime>
#include <fstream>
#include <iomanip>
#include <sstream>
#include <system_error>

namespace chaos {
namespace {

constexpr std::array words{"asks for the lock",
                           "got the lock",
                           "still has the lock",
                           "releases the lock",
                           "gave up waiting",
                           "was killed",
                           "was stopped or cut off",
                           "answered late",
                           "has restarted",
                           "may have lost its data",
                           "still has a key of the lock"};

} // namespace

time now() noexcept {
    timespec t{};
    ::clock_gettime(CLOCK_BOOTTIME, &t);
    return std::chrono::seconds{t.tv_sec} + std::chrono::nanoseconds{t.tv_nsec};
}

std::string to_text(const event& shown, time start) {
    const auto seconds = [&](time when) { return std::chrono::duration<double>{when - start}.count(); };
    const bool is_of_server = shown.what >= what::late;
    std::ostringstream out;
    out << std::fixed << std::setprecision(4) << std::setw(9) << seconds(shown.at)
        << " s: " << (is_of_server ? "server " : "worker ") << shown.who << '.' << shown.thread << ' '
        << words.at(static_cast<std::size_t>(shown.what));
    if (shown.fence != 0) {
        out << ", number " << shown.fence;
    }
    if (shown.until != time{0}) {
        out << (shown.what == what::late                               ? ", due at "
                : shown.what >= what::away && shown.what != what::left ? ", since "
                                                                       : ", until ")
            << seconds(shown.until) << " s";
    }
    return out.str();
}

recorder::recorder(const std::filesystem::path& file, int who)
    : file_{::open(file.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600)}
    , who_{who} {
    if (!file_) {
        throw std::system_error{errno, std::generic_category(), file.string()};
    }
}

void recorder::operator()(what happened, int thread, time until, std::uint64_t fence) const {
    const auto at = now();
    std::array<char, 160> line{};
    const auto length = std::snprintf(line.data(), line.size(), "%lld %d %d %d %lld %llu\n",
                                      static_cast<long long>(at.count()), who_, thread, static_cast<int>(happened),
                                      static_cast<long long>(until.count()), static_cast<unsigned long long>(fence));
    if (::write(file_.get(), line.data(), static_cast<std::size_t>(length)) != length) {
        throw std::system_error{errno, std::generic_category(), "write to the history"};
    }
}

std::vector<event> read_history(const std::filesystem::path& folder) {
    std::vector<event> all;
    for (const auto& file : std::filesystem::directory_iterator{folder}) {
        if (file.path().extension() != ".history") {
            continue;
        }
        std::ifstream in{file.path()};
        for (std::string line; std::getline(in, line) && !in.eof();) { // a kill may leave half a line at the end
            std::istringstream fields{line};
            std::int64_t at = 0;
            std::int64_t until = 0;
            int kind = 0;
            event read{};
            fields >> at >> read.who >> read.thread >> kind >> until >> read.fence;
            read.at = time{at};
            read.until = time{until};
            read.what = static_cast<what>(kind);
            all.push_back(read);
        }
    }
    std::ranges::stable_sort(all, {}, &event::at);
    return all;
}

} // namespace chaos
