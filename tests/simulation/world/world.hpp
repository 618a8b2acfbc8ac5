// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/engine/lock_order.hpp"
#include "simulation/world/chance.hpp"
#include "simulation/world/fiber.hpp"
#include "simulation/world/parameters.hpp"

#include <cstdint>
#include <exception>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::simulation {

class client;

/// Thrown when an invariant does not hold, which ends the run. The message says everything in one line.
struct violation : std::runtime_error {
    using std::runtime_error::runtime_error;
};

/// Thrown through a client's code when its process is killed. Nothing that the code does afterwards has any effect.
struct killed {};

/// Virtual time, the queue of events, and the clients, whose code runs when an event wakes them. Everything happens in
/// one thread, in an order that depends only on the parameters.
class world {
public:
    explicit world(parameters chosen, bool tells);
    ~world() = default;
    world(const world&) = delete;
    world& operator=(const world&) = delete;

    const parameters& drawn() const noexcept { return parameters_; }
    /// True time since the start, in ns. Clients and servers cannot see it.
    std::int64_t now() const noexcept { return now_; }
    void at(std::int64_t when, std::function<void()> what);

    client& add(std::function<void(client&)> life);
    /// Adds a thread to a client's process. It shares the process's clock and dies with it, but is paused on its own.
    client& add_thread(client& process, std::function<void()> body);
    const std::vector<std::unique_ptr<client>>& clients() const noexcept { return clients_; }

    /// Runs events until `end`, or until no client is alive. Calls `after_each` after every event.
    void run_lives(std::int64_t end, const std::function<void()>& after_each);
    /// Lets time pass, so that everything still under way arrives.
    void run_on(std::int64_t length);
    /// Ends the clients that are still alive, while the objects that their code uses still exist.
    void end_lives() noexcept;
    /// True once the clients are to end their lives at the next opportunity.
    bool closing() const noexcept { return now_ >= parameters_.length; }
    /// The probability of a fault now: `drawn`, or 0 once no new faults are to occur.
    double odds(double drawn) const noexcept { return now_ < parameters_.peace_at ? drawn : 0.0; }
    std::uint64_t events() const noexcept { return events_; }

    /// Whether the trace is printed. If it is not, do not build lines for it.
    bool tells() const noexcept { return tells_; }
    void tell(const std::string& who, const std::string& what);
    [[noreturn]] void violated(const std::string& what) const;
    /// Keeps the current exception, which must not leave a fiber, until the event loop throws it again.
    void keep_failure() noexcept { failure_ = std::current_exception(); }

private:
    bool step(std::int64_t end);

    struct event {
        std::int64_t when;
        std::uint64_t order;
        std::function<void()> what;
        std::pair<std::int64_t, std::uint64_t> rank() const noexcept { return {when, order}; }
    };

    parameters parameters_;
    bool tells_;
    std::int64_t now_ = 0;
    std::uint64_t events_ = 0;
    std::uint64_t order_ = 0;
    std::vector<event> queue_; // a heap
    std::exception_ptr failure_;
    std::vector<std::unique_ptr<client>> clients_;
    std::vector<std::unique_ptr<client>> threads_;
};

/// One simulated process: a fiber with its own clock, subject to the faults of processes. Also stands for each further
/// thread of a process.
class client {
public:
    client(world& where, int number, std::function<void(client&)> life);
    client(client& process, const std::string& number, std::function<void(client&)> body);

    world& where() noexcept { return world_; }
    int number() const noexcept { return number_; }
    /// "client 2"; its threads are "client 2.0", "client 2.1", ...
    const std::string& name() const noexcept { return name_; }
    bool alive() const noexcept { return !fiber_.done(); }
    bool is_killed() const noexcept { return killed_; }
    /// True while a fault makes the process or one of its threads stand still.
    bool is_paused() const noexcept;
    chance& dice() noexcept { return dice_; }

    /// What its lease clock shows now.
    lease_clock::time_point clock() const noexcept;
    /// The true time at which its clock will show `local`.
    std::int64_t true_time_of(lease_clock::time_point local) const noexcept;

    /// Called by its own code: waits until wake() is called or its clock shows `local`. Throws `killed` if the process
    /// is dead.
    void wait(lease_clock::time_point local);
    /// Called by its own code where threads interact: may let others run for some microseconds. Never throws.
    void may_switch() noexcept;
    /// Called by its own code at any step: does the same, and may also pause the client for longer. Never throws.
    void may_pause() noexcept;
    /// Continues its code if that is waiting. During a pause, it continues when the pause is over.
    void wake();
    /// Kills the process: anything that its code does from now on throws or has no effect.
    void kill();
    /// Called by its own code: waits for a moment, or until wake() is called. Does not throw.
    void linger() noexcept;
    /// Runs the code of a killed thread to its end.
    void run_out() noexcept;
    /// Called by the code of a killed client before it destroys data that it shares with its threads. Returns when the
    /// given thread has ended, or all of them.
    /// @{
    void outlive(client& thread) noexcept;
    void outlive_threads() noexcept;
    /// @}
    /// Returns 0, 1, 2, ... to number the threads and connections that its code makes.
    int next_part() noexcept { return process_->parts_++; }
    /// Total time for which faults have paused it. Checks of deadlines subtract it.
    std::int64_t paused_for() const noexcept { return paused_for_; }

    /// The client whose code is running.
    static client* current() noexcept { return current_; }
    /// Runs `question` as if this client's own code asked it, with this client's clock.
    template <class Question>
    auto ask(Question question) {
        auto* const before = std::exchange(current_, this);
        const bool asked = std::exchange(asked_, true);
        const auto answer = question();
        asked_ = asked;
        current_ = before;
        return answer;
    }

    /// True while such a question runs.
    bool is_asked() const noexcept { return asked_; }

    /// For the invariants: returns the token that its lock claims to own now, or an empty one. Not set while the client
    /// has no lock object.
    std::function<std::string_view()> held_token;
    /// Returns for how long it counts on that token. Only asked while it has one, and only by workloads that set it.
    std::function<lease_clock::duration()> lease_left;
    /// Returns true if the client should have been notified by now that its lease is over. Not set while it has no
    /// lease.
    std::function<bool()> ought_to_know;
    /// The true time since which its code has been waiting for the lock, if it is waiting.
    std::optional<std::int64_t> waits_since;

private:
    void run();
    void wake_at(std::int64_t when);
    void stand_still(std::int64_t length) noexcept;
    void stand_aside() noexcept;

    world& world_;
    client* process_ = this;
    std::vector<client*> threads_{};
    int parts_ = 0;
    int number_;
    std::string name_;
    chance dice_;
    chance pause_dice_;
    chance kill_dice_;
    chance switch_dice_;
    std::int64_t clock_start_;
    std::int64_t clock_ppm_;
    bool running_ = false;
    bool waiting_ = false;
    bool killed_ = false;
    bool asked_ = false;
    // Only one alarm is set at a time. If it goes off too early, it sets the next one. (With one alarm per wait, most
    // events were stale alarms.)
    static constexpr std::int64_t no_alarm = INT64_MAX;
    std::int64_t alarm_ = no_alarm;
    std::int64_t due_ = no_alarm;
    std::int64_t paused_until_ = 0;
    std::int64_t paused_for_ = 0;
    bool is_paused_ = false; // for longer than a moment
    // The library keeps this for each thread. The real thread's would make a run depend on the seeds before it.
    detail::lock_order lock_order_;
    fiber fiber_;
    static thread_local client* current_;

    friend class world;
};

/// The clock of the client that is running, which the library gets as its Clock parameter.
struct virtual_clock {
    static lease_clock::time_point now() noexcept {
        auto& me = *client::current();
        me.may_pause();
        return me.clock();
    }
    static void sleep_until(lease_clock::time_point wake, const std::stop_token& stop);
    static void yield();
    static void random_octets(std::span<std::byte> out);
    static const client* this_thread() noexcept { return client::current(); }

    /// Another fiber of the client that creates it.
    class thread {
    public:
        thread(void* (*body)(void*), void* with);
        void join() noexcept;
        bool is_current() const noexcept { return client::current() == &fiber_; }

    private:
        client& fiber_;
    };

    /// A mutex and condition variable for the fibers of one client. A killed client does not wait.
    class monitor {
    public:
        void lock() noexcept;
        void unlock() noexcept;
        void notify_all() noexcept;
        void wait_until(lease_clock::time_point wake);

    private:
        client* owner_ = nullptr;
        std::vector<client*> waiting_;
    };
};

static_assert(threading_clock<virtual_clock>);

} // namespace distlock::simulation
