// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/agent.hpp"
#include "distlock/asio/library.hpp"

#include <memory>
#include <optional>
#include <tuple>
#include <type_traits>
#include <utility>

/// Completion tokens, handlers and their executors.
namespace distlock::inline v0_2::front {

/// Returns what keeps the context of `executor` running. A work guard lets go before it has destroyed its copy of the
/// executor, which is too early if the context is another thread's. Only executors of the old kind need one.
template <class Executor>
auto keep_running(const Executor& executor) {
    if constexpr (net::execution::is_executor<Executor>::value) {
        return net::prefer(executor, net::execution::outstanding_work.tracked);
    } else {
        return net::executor_work_guard<Executor>{executor};
    }
}

/// The executor of use_future's handlers is a template without a public name, so it is recognised by an example.
template <class Executor,
          class Example =
              net::associated_executor_t<net::async_result<net::use_future_t<>, void()>::completion_handler_type>>
inline constexpr bool is_of_use_future = false;
template <template <class...> class Executor, class... Some, class... Others>
inline constexpr bool is_of_use_future<Executor<Some...>, Executor<Others...>> = true;

/// An operation whose handler runs on its own executor.
template <class Handler, class... Results>
class handled_operation final : public agent::operation,
                                public std::enable_shared_from_this<handled_operation<Handler, Results...>> {
    using executor = net::associated_executor_t<Handler, net::any_io_executor>;

public:
    handled_operation(std::shared_ptr<agent> owner, task to_do, Handler handler)
        : operation{std::move(owner), std::move(to_do)}
        , work_{keep_running(net::get_associated_executor(handler, of->to_executor->executor()))}
        , handler_{std::move(handler)} {}

    void start() {
        // Like Asio's own operations, this one never clears the slot: by its end the signal may be gone, or may belong
        // to a newer operation.
        if (auto slot = net::get_associated_cancellation_slot(*handler_); slot.is_connected()) {
            slot.assign([weak = this->weak_from_this()](net::cancellation_type type) {
                if (const auto self = weak.lock(); self && type != net::cancellation_type::none) {
                    self->of->cancel(*self);
                }
            });
        }
        if (!of->start(this->shared_from_this())) {
            is_aborted = has_ended = true;
            run(of->to_executor->executor());
        }
    }

private:
    void run(const net::any_io_executor& pools) override {
        const auto work = *std::exchange(work_, std::nullopt);
        auto deliver = [self = this->shared_from_this(), handler = std::move(*handler_)]() mutable {
            const std::error_code ec = self->of->report(*self);
            auto all = std::exchange(self, nullptr)->results;
            std::get<bool>(all) = std::get<bool>(all) && !ec;
            detail::net_error told; // Boost would wrap even an empty code
            if (ec) {
                told = ec == errc::cancelled ? detail::net_error{net::error::operation_aborted} : detail::net_error{ec};
            }
            std::move(handler)(told, std::get<Results>(all)...);
        };
        handler_.reset();
        if constexpr (!net::execution::is_executor<executor>::value) {
            net::post(work.get_executor(), std::move(deliver));
        } else if constexpr (std::is_constructible_v<net::any_io_executor, executor> &&
                             !std::is_same_v<executor, net::system_executor> && !is_of_use_future<executor>) {
            net::post(work, std::move(deliver));
        } else { // a post() would start Asio's system threads, and the executor of any_completion_handler takes none
            net::post(pools, net::bind_executor(work, std::move(deliver)));
        }
    }

    std::optional<decltype(keep_running(std::declval<executor>()))> work_;
    std::optional<Handler> handler_;
};

/// Starts an operation, which may be later than its call (`deferred`). Tokens such as cancel_after need its executor.
template <class Make, class... Results>
struct initiation {
    using executor_type = net::any_io_executor;
    executor_type get_executor() const noexcept { return of->to_executor->executor(); }

    template <class Handler>
    void operator()(Handler handler) const {
        if (of->to_executor->is_open()) {
            std::make_shared<handled_operation<Handler, Results...>>(of, make_task(), std::move(handler))->start();
        }
    }

    std::shared_ptr<agent> of;
    Make make_task;
};

template <class... Results, class Token, class Make>
auto initiate(const std::shared_ptr<agent>& of, Token&& token, Make make_task) {
    return net::async_initiate<Token, void(detail::net_error, Results...)>(
        initiation<Make, Results...>{of, std::move(make_task)}, token);
}

} // namespace distlock::inline v0_2::front
