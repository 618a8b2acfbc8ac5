// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/asio/library.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/engine/client.hpp"

#include <list>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::front {

namespace net = detail::net;

/// Carries jobs from under the loop's mutex to a pool's executor, where they run in order. A job holds the user's
/// objects, so it is neither run nor destroyed under the mutex, nor on the connection's thread.
class relay : public std::enable_shared_from_this<relay> {
public:
    class job {
    public:
        virtual ~job() = default;
        virtual void run(const net::any_io_executor& /*pools*/) {}
        /// The context ends while the job is kept. This has to pass() it.
        virtual void abandon() {}

    private:
        friend relay;
        std::list<std::shared_ptr<job>>::iterator place_;
    };

    relay(std::shared_ptr<const engine::home> of, net::any_io_executor where)
        : home{std::move(of)}
        , executor_{std::move(where)} {}

    /// Makes one that is closed with the executor's context.
    static std::shared_ptr<relay> make(std::shared_ptr<const engine::home> of, const net::any_io_executor& where) {
        auto made = std::make_shared<relay>(std::move(of), where);
        net::use_service<closer>(net::query(where, net::execution::context)).add(made);
        return made;
    }

    /// False once the context has ended. The executor is empty then.
    bool is_open() const noexcept { return static_cast<bool>(executor_); }
    const net::any_io_executor& executor() const noexcept { return executor_; }
    /// False in a forked child, where the loop's mutex may be locked for ever.
    bool is_here() const noexcept { return process_.is_current(); }

    // ---- under the loop's mutex

    /// Keeps the job, and the context running, until pass(). Precondition: is_open().
    void keep(std::shared_ptr<job> one) {
        if (!work_) {
            work_ = net::prefer(executor_, net::execution::outstanding_work.tracked);
        }
        job& added = *one;
        added.place_ = kept_.insert(kept_.end(), std::move(one));
    }
    void pass(job& kept) {
        due_.splice(due_.end(), kept_, kept.place_);
        schedule();
    }
    void send(std::shared_ptr<job> one) {
        due_.push_back(std::move(one));
        schedule();
    }

    const std::shared_ptr<const engine::home> home;
    engine::client& client = home->here();

private:
    class closer final : public net::execution_context::service {
    public:
        static inline net::execution_context::id id; // NOLINT(bugprone-throwing-static-initialization): it is empty

        explicit closer(net::execution_context& context)
            : service{context} {}

        void add(const std::shared_ptr<relay>& one) {
            const std::lock_guard held{mutex_};
            std::erase_if(relays_, [](const auto& each) { return each.expired(); });
            relays_.push_back(one);
        }

    private:
        void shutdown() override {
            for (const auto& each : std::exchange(relays_, {})) {
                if (const auto one = each.lock(); one && one->is_here()) {
                    one->close();
                }
            }
        }

        std::mutex mutex_;
        std::vector<std::weak_ptr<relay>> relays_;
    };

    void schedule() {
        if (is_open() && !std::exchange(is_scheduled_, true)) {
            net::post(executor_, [weak = weak_from_this()] {
                if (const auto self = weak.lock(); self && self->is_here()) {
                    self->run_due();
                }
            });
        }
    }

    void run_due() {
        net::any_io_executor finished;
        auto held = client.events.enter();
        auto jobs = std::exchange(due_, {});
        held.unlock();
        for (; !jobs.empty(); jobs.pop_front()) {
            jobs.front()->run(executor_);
        }
        held.lock();
        is_scheduled_ = false; // only now, or another thread could overtake these jobs
        if (!due_.empty()) {
            schedule();
        } else if (kept_.empty()) {
            finished = std::exchange(work_, nullptr);
        }
    }

    /// As Asio does with its own operations, this destroys the handlers without calling them.
    void close() {
        auto held = client.events.enter();
        const auto executor = std::exchange(executor_, nullptr);
        const auto work = std::exchange(work_, nullptr);
        while (!kept_.empty()) {
            kept_.back()->abandon(); // the last first, so that none gets its turn
        }
        const auto jobs = std::exchange(due_, {});
        client.events.flush(held);
        held.unlock();
    }

    net::any_io_executor executor_;
    net::any_io_executor work_;
    std::list<std::shared_ptr<job>> kept_;
    std::list<std::shared_ptr<job>> due_;
    detail::process_mark process_;
    bool is_scheduled_ = false;
};

} // namespace distlock::inline v0_2::front
