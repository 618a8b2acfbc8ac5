// SPDX-License-Identifier: MIT
#include "contest.hpp"

#include "support/eventually.hpp"

#include <semaphore.h>
#include <sys/mman.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <deque>
#include <new>
#include <numeric>
#include <stdexcept>
#include <thread>

namespace distlock::bench {
namespace {

/// What the contenders share, even if they are processes.
struct board {
    struct alignas(64) tally {
        int turns = 0;
        steady::duration longest_wait{};
    };

    board() { ::sem_init(&go, 1, 0); }

    static void* operator new(std::size_t size) {
        void* const memory = ::mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        if (memory == MAP_FAILED) {
            throw std::bad_alloc{};
        }
        return memory;
    }
    static void operator delete(void* memory) { ::munmap(memory, sizeof(board)); }

    std::atomic<int> ready{0};
    sem_t go{};
    steady::time_point begin;
    steady::time_point end;

    std::atomic<int> inside{0};
    std::atomic<bool> was_overfull{false};
    std::atomic<int> last_owner{-1};
    std::atomic<steady::time_point> freed_at{};
    std::atomic<std::size_t> hand_offs{0};
    std::array<double, 200'000> hand_off_ms{};
    std::array<tally, 1000> tallies{};
};

void contend(const contest& rules, int me, board& all) {
    const contender it = rules.make(me);
    auto& mine = all.tallies.at(static_cast<std::size_t>(me));
    ++all.ready;
    ::sem_wait(&all.go);

    for (bool is_over = false; !is_over;) {
        const auto asked = steady::now();
        it.lock();
        const auto got = steady::now();
        if (all.inside.fetch_add(it.weight) + it.weight > rules.room) {
            all.was_overfull = true;
        }
        is_over = got >= all.end || all.was_overfull;
        if (got >= all.begin) { // a wait that outlasts the batch counts too, or starving would look good
            mine.longest_wait = std::max(mine.longest_wait, got - std::max(asked, all.begin));
        }
        if (got >= all.begin && !is_over) {
            ++mine.turns;
            if (rules.room == 1 && all.hand_offs < all.hand_off_ms.size()) {
                all.hand_off_ms.at(all.hand_offs++) = in_ms(got - all.freed_at.load());
            }
        }
        if (rules.takes_turns) {
            all.last_owner = me;
            all.last_owner.notify_all();
        }
        if (!is_over) {
            std::this_thread::sleep_for(rules.hold);
        }
        all.inside -= it.weight;
        all.freed_at = steady::now();
        it.unlock();
        if (rules.takes_turns && !is_over) { // another owner will follow, because all lock once more after the end
            all.last_owner.wait(me);
        }
    }
}

figures figures_of(const contest& rules, const board& all, const usage& used) {
    const auto tallies = std::span{all.tallies}.first(static_cast<std::size_t>(rules.contenders));
    const double turns =
        std::ranges::fold_left(tallies, 0.0, [](double sum, const auto& each) { return sum + each.turns; });
    if (turns == 0) {
        throw std::runtime_error{"nobody has got the lock in a whole batch"};
    }
    figures found{
        {column::turns, turns / in_seconds(rules.length)},
        {column::longest_wait, in_ms(std::ranges::max(tallies, {}, &board::tally::longest_wait).longest_wait)},
        {column::least_share,
         100 * std::ranges::min(tallies, {}, &board::tally::turns).turns * rules.contenders / turns},
        {column::server_cpu, used.server_us / turns},
        {column::client_cpu, used.client_us / turns},
        {column::requests, used.reads / turns}};
    if (std::vector gaps(all.hand_off_ms.data(), all.hand_off_ms.data() + all.hand_offs); !gaps.empty()) {
        std::ranges::sort(gaps);
        found.push_back({column::hand_off, gaps[gaps.size() / 2]});
        found.push_back({column::slow_hand_off, gaps[gaps.size() * 99 / 100]});
        found.push_back(
            {column::mean_hand_off, std::reduce(gaps.begin(), gaps.end()) / static_cast<double>(gaps.size())});
    }
    return found;
}

} // namespace

figures contest::run(const std::vector<std::string>& columns) const {
    const auto all = std::make_unique<board>();
    std::deque<test::child_process> processes;
    std::vector<std::jthread> threads;
    for (int i = 0; i < contenders; ++i) {
        if (are_processes) {
            processes.emplace_back([&](test::message_channel&) {
                contend(*this, i, *all);
                return 0;
            });
        } else {
            threads.emplace_back([&, i] { contend(*this, i, *all); });
        }
    }
    test::eventually([&] { return all->ready == contenders; });

    // The first turns do not count: connections are made then, and the line forms.
    all->begin = steady::now() + 100ms + contenders * 500us;
    all->end = all->begin + length;
    for (int i = 0; i < contenders; ++i) {
        ::sem_post(&all->go);
    }
    std::this_thread::sleep_until(all->begin);
    const auto before = usage::of(load_on);
    std::this_thread::sleep_until(all->end);
    const auto used = usage::of(load_on) - before;

    threads.clear();
    if (!std::ranges::all_of(processes, [](auto& each) { return each.wait(60s) == 0; })) {
        throw std::runtime_error{"a contender has failed"};
    }
    if (all->was_overfull) {
        throw std::runtime_error{"the lock has let too many in at once"};
    }
    const figures found = figures_of(*this, *all, used);
    figures chosen;
    for (const auto& each : columns) {
        chosen.push_back({each, value_of(found, each)});
    }
    return chosen;
}

} // namespace distlock::bench
