// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/per_process.hpp"
#include "distlock/detail/per_thread.hpp"

#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <utility>

namespace distlock::detail {

/// Error text and address of the calling thread's last operation on a connection. Each thread has its own, because other
/// threads use the connection too.
struct last_call {
    std::string error{};
    std::string address{};

    static last_call& of_this_thread() { return per_thread<last_call>(); }
};

/// For commands that a program sends over a connection directly, without a lock. Its threads take turns with one borrower.
template <class Borrower, threading_clock Clock>
class direct_use {
public:
    explicit direct_use(std::function<std::unique_ptr<Borrower>()> make)
        : here_{[make = std::move(make)] { return std::make_unique<turn>(make()); }} {}

    template <class Operation>
    auto operator()(Operation operation) {
        auto& mine = here_.get();
        const std::lock_guard guard{mine.monitor};
        const struct at_end {
            ~at_end() {
                try {
                    last_call::of_this_thread().error = of.last_error();
                } catch (...) { // out of memory: there is no error text
                }
            }
            const Borrower& of;
        } note{*mine.of};
        return operation(*mine.of);
    }
    /// The same for a member function that cannot fail.
    template <class Member>
    auto look(Member what) {
        auto& mine = here_.get();
        const std::lock_guard guard{mine.monitor};
        return (*mine.of.*what)();
    }

private:
    struct turn {
        explicit turn(std::unique_ptr<Borrower> its)
            : of{std::move(its)} {}
        std::unique_ptr<Borrower> of;
        typename Clock::monitor monitor;
    };
    per_process<turn> here_;
};

} // namespace distlock::detail
