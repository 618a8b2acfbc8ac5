// SPDX-License-Identifier: MIT
//
// A fiber that continues in another thread leaves the errno of the first one alone. A program of its own, because only an optimised build shows the
// mistake (tests/libcxx).
#include <distlock/asio/fibers.hpp>
#include <distlock/detail/kept_errno.hpp>

#include <cerrno>
#include <thread>

int main() {
    using distlock::detail::fiber;
    asio::io_context io;
    const auto fibers = distlock::detail::fibers::on(io.get_executor());
    fiber* sleeper = nullptr;
    bool has_ended = false;
    fibers->start([&] {
        errno = ENOENT;
        const distlock::detail::kept_errno callers;
        sleeper = fiber::current();
        sleeper->sleep_until(distlock::lease_clock::time_point::max());
        has_ended = true;
    });
    io.poll();
    io.restart();
    sleeper->call();
    errno = EDOM;
    std::thread{[&] { io.run(); }}.join();
    return has_ended && errno == EDOM ? 0 : 1;
}
