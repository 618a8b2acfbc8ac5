// SPDX-License-Identifier: MIT
//
// A fiber gets no new job while the destructor of its last one waits. A program of its own, because only libc++ shows the mistake (tests/libcxx).
#include <distlock/asio/fibers.hpp>

#include <memory>

int main() {
    using distlock::detail::fiber;
    asio::io_context io;
    const auto fibers = distlock::detail::fibers::on(io.get_executor());
    fiber* first = nullptr;
    fiber* second = nullptr;
    const auto wait_for_another_job = [&](void* /*nothing*/) {
        first = fiber::current();
        fibers->start([&] {
            second = fiber::current();
            first->call();
        });
        first->sleep_until(distlock::lease_clock::time_point::max(), false);
    };
    fibers->start([at_its_end = std::shared_ptr<void>{nullptr, wait_for_another_job}] {});
    io.run();
    return second != nullptr && second != first ? 0 : 1;
}
