// SPDX-License-Identifier: MIT
#include "simulation/world/world.hpp"

#include "distlock/detail/per_thread.hpp"

#include <algorithm>
#include <cstdio>
#include <utility>

namespace distlock::simulation {

thread_local client* client::current_ = nullptr;

world::world(parameters chosen, bool tells)
    : parameters_{std::move(chosen)}
    , tells_{tells} {}

void world::end_lives() noexcept {
    // A fiber can be destroyed only when its code has ended, so the code of killed clients runs to its end without
    // waiting.
    for (auto& each : clients_) {
        each->held_token = nullptr;
        each->kill();
        each->run_out();
    }
    for (auto& each : threads_) {
        each->run_out();
    }
    for (auto& each : clients_) { // finish the clients that stood aside for their threads
        each->run_out();
    }
}

void world::at(std::int64_t when, std::function<void()> what) {
    queue_.push_back({std::max(when, now_), order_++, std::move(what)});
    std::ranges::push_heap(queue_, std::greater{}, &event::rank);
}

client& world::add(std::function<void(client&)> life) {
    clients_.push_back(std::make_unique<client>(*this, static_cast<int>(clients_.size()), std::move(life)));
    auto& made = *clients_.back();
    at(now_, [&made] { made.run(); });
    return made;
}

client& world::add_thread(client& process, std::function<void()> body) {
    const auto number = std::to_string(process.number()) + "." + std::to_string(process.next_part());
    threads_.push_back(std::make_unique<client>(process, number, [run = std::move(body)](client&) { run(); }));
    auto& made = *threads_.back();
    at(now_, [&made] { made.run(); });
    return made;
}

bool world::step(std::int64_t end) {
    if (queue_.empty() || queue_.front().when > end) {
        now_ = std::max(now_, end);
        return false;
    }
    std::ranges::pop_heap(queue_, std::greater{}, &event::rank);
    const auto due = std::move(queue_.back());
    queue_.pop_back();
    now_ = due.when;
    ++events_;
    due.what();
    if (failure_) {
        std::rethrow_exception(std::exchange(failure_, nullptr));
    }
    return true;
}

void world::run_lives(std::int64_t end, const std::function<void()>& after_each) {
    while (std::ranges::any_of(clients_, [](const auto& each) { return each->alive(); }) && step(end)) {
        after_each();
    }
}

void world::run_on(std::int64_t length) {
    const auto end = now_ + length;
    while (step(end)) {
    }
}

void world::tell(const std::string& who, const std::string& what) {
    if (tells_) {
        std::printf("%12.6f  %-10s %s\n", static_cast<double>(now_) / 1e9, who.c_str(), what.c_str());
    }
}

void world::violated(const std::string& what) const {
    throw violation{"seed " + std::to_string(parameters_.seed) + ", at " + std::to_string(now_ / 1000) +
                    " us: " + what};
}

client::client(world& where, int number, std::function<void(client&)> life)
    : world_{where}
    , number_{number}
    , name_{"client " + std::to_string(number)}
    , dice_{where.drawn().seed, "client " + std::to_string(number)}
    , pause_dice_{where.drawn().seed, "pauses of " + std::to_string(number)}
    , kill_dice_{where.drawn().seed, "end of " + std::to_string(number)}
    , switch_dice_{where.drawn().seed, "switches of " + std::to_string(number)}
    , clock_start_{dice_.between(1'000'000'000, 1'000'000'000'000'000)}
    , clock_ppm_{dice_.between(-where.drawn().client_drift_ppm, where.drawn().client_drift_ppm)}
    , fiber_{[this, life = std::move(life)] {
        try {
            life(*this);
        } catch (const killed&) { // its stack is unwound, and the process is dead
        } catch (...) {
            world_.keep_failure();
        }
        held_token = nullptr;
    }} {}

client::client(client& process, const std::string& number, std::function<void(client&)> body)
    : world_{process.world_}
    , process_{&process}
    , number_{process.number_}
    , name_{"client " + number}
    , dice_{world_.drawn().seed, "thread " + number}
    , pause_dice_{world_.drawn().seed, "pauses of thread " + number}
    , kill_dice_{world_.drawn().seed, "end of thread " + number}
    , switch_dice_{world_.drawn().seed, "switches of thread " + number}
    , clock_start_{process.clock_start_}
    , clock_ppm_{process.clock_ppm_}
    , killed_{process.killed_}
    , fiber_{[this, body = std::move(body)] {
        try {
            body(*this);
        } catch (const killed&) { // together with its process
        } catch (...) {
            world_.keep_failure();
        }
    }} {
    process.threads_.push_back(this);
}

lease_clock::time_point client::clock() const noexcept {
    const auto elapsed = world_.now();
    return lease_clock::time_point{lease_clock::duration{clock_start_ + elapsed + elapsed * clock_ppm_ / 1'000'000}};
}

std::int64_t client::true_time_of(lease_clock::time_point local) const noexcept {
    const auto shown = local.time_since_epoch().count() - clock_start_;
    const auto guess = static_cast<double>(shown) / (1.0 + static_cast<double>(clock_ppm_) * 1e-6);
    return guess > 9e18 ? INT64_MAX : static_cast<std::int64_t>(guess) + 1'000;
}

void client::run() {
    if (!alive() || running_) { // running_: a killed thread that is being finished may try to run its caller
        return;
    }
    running_ = true;
    waiting_ = false;
    auto* const before = std::exchange(current_, this);
    auto& order = detail::per_thread_if_made<detail::lock_order>();
    auto* const order_before = std::exchange(order, &lock_order_);
    fiber_.resume();
    order = order_before;
    current_ = before;
    running_ = false;
}

void client::wait(lease_clock::time_point local) {
    if (killed_) {
        throw killed{};
    }
    waiting_ = true;
    wake_at(true_time_of(local));
    fiber_.suspend();
    if (!killed_ && kill_dice_.happens(world_.odds(world_.drawn().kills))) {
        world_.tell(name(), "is killed");
        process_->kill();
        if (process_ != this) {
            world_.at(world_.now(), [process = process_] { process->run(); });
        }
    }
    if (killed_) {
        throw killed{};
    }
}

void client::linger() noexcept {
    try {
        wait(clock() + std::chrono::microseconds{200});
    } catch (const killed&) { // the caller checks for itself whether it was killed
    }
}

void client::run_out() noexcept {
    for (int i = 0; killed_ && alive() && i < 1000; ++i) {
        paused_until_ = 0;
        run();
    }
}

void client::outlive(client& thread) noexcept {
    thread.run_out();
    while (thread.alive()) { // that thread is running this client, and can only continue if we stand aside
        stand_aside();
        thread.run_out();
    }
}

void client::outlive_threads() noexcept {
    for (auto* const each : threads_) {
        outlive(*each);
    }
}

void client::stand_aside() noexcept {
    world_.at(world_.now(), [this] { run(); });
    fiber_.suspend();
}

void client::wake() {
    if (!waiting_) {
        return;
    }
    if (world_.now() < paused_until_) {
        wake_at(paused_until_);
        return;
    }
    run();
}

void client::wake_at(std::int64_t when) {
    due_ = when;
    if (when >= alarm_) {
        return; // the earlier alarm will set the next one
    }
    alarm_ = when;
    world_.at(when, [this, when] {
        if (alarm_ != when) {
            return;
        }
        alarm_ = no_alarm;
        if (waiting_ && world_.now() < due_) {
            wake_at(due_);
        } else if (waiting_) {
            wake();
        }
    });
}

void client::may_switch() noexcept {
    if (!asked_ && !killed_ && switch_dice_.happens(world_.drawn().switches)) {
        stand_still(switch_dice_.between(0, 20 * parameters::us));
    }
}

bool client::is_paused() const noexcept {
    return (is_paused_ && !killed_) ||
           std::ranges::any_of(threads_, [](const client* each) { return each->is_paused(); });
}

void client::may_pause() noexcept {
    may_switch();
    const auto& drawn = world_.drawn();
    if (asked_ || killed_ || !pause_dice_.happens(world_.odds(drawn.pauses))) {
        return;
    }
    const auto length = pause_dice_.scale(100'000, drawn.longest_pause);
    process_->paused_for_ += length; // counts for the whole process, because its threads wait for each other
    if (world_.tells()) {
        world_.tell(name(), "is paused for " + std::to_string(length / 1000) + " us");
    }
    is_paused_ = true;
    stand_still(length);
    is_paused_ = false;
}

void client::stand_still(std::int64_t length) noexcept {
    paused_until_ = world_.now() + length;
    waiting_ = true;
    wake_at(paused_until_);
    do {
        waiting_ = true;
        fiber_.suspend();
    } while (!killed_ && world_.now() < paused_until_);
}

void client::kill() {
    killed_ = true;
    for (auto* const each : threads_) {
        each->killed_ = true;
    }
    waits_since.reset();
    held_token = nullptr;
    ought_to_know = nullptr;
}

void virtual_clock::sleep_until(lease_clock::time_point wake, const std::stop_token& stop) {
    auto& me = *client::current();
    while (me.clock() < wake && !stop.stop_requested()) {
        me.wait(wake);
    }
}

void virtual_clock::yield() {
    auto& me = *client::current();
    me.wait(me.clock() + std::chrono::microseconds{50});
}

virtual_clock::thread::thread(void* (*body)(void*), void* with)
    : fiber_{client::current()->where().add_thread(*client::current(), [body, with] { body(with); })} {}

void virtual_clock::thread::join() noexcept {
    auto& me = *client::current();
    while (fiber_.alive()) {
        if (me.is_killed()) {
            me.outlive(fiber_);
        } else {
            me.linger();
        }
    }
}

void virtual_clock::monitor::lock() noexcept {
    auto& me = *client::current();
    me.may_switch();
    while (owner_ != nullptr && owner_ != &me) {
        if (me.is_killed()) {
            owner_->run_out(); // the owner has to finish with the shared data before this thread may end
            break;
        }
        me.linger();
    }
    if (owner_ == nullptr) {
        owner_ = &me;
    }
}

void virtual_clock::monitor::unlock() noexcept {
    auto& me = *client::current();
    if (owner_ == &me) {
        owner_ = nullptr;
        me.may_switch();
    }
}

void virtual_clock::monitor::notify_all() noexcept {
    for (auto* const each : waiting_) {
        each->where().at(each->where().now(), [each] { each->wake(); });
    }
}

void virtual_clock::monitor::wait_until(lease_clock::time_point wake) {
    auto& me = *client::current();
    waiting_.push_back(&me);
    owner_ = nullptr; // nothing runs between this and the wait, so no notification is missed
    try {
        me.wait(wake);
    } catch (...) {
        std::erase(waiting_, &me);
        me.outlive_threads(); // the data they share is about to be destroyed
        throw;
    }
    std::erase(waiting_, &me);
    lock();
}

void virtual_clock::random_octets(std::span<std::byte> out) {
    for (auto& octet : out) {
        octet = static_cast<std::byte>(client::current()->dice().bits());
    }
}

} // namespace distlock::simulation
