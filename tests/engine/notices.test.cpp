// SPDX-License-Identifier: MIT
#include "distlock/engine/notices.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

namespace distlock::detail {
namespace {

using namespace std::chrono_literals;

struct recorder : observer {
    void acquired(std::string_view key, duration waited, std::uint64_t attempts) override {
        heard.push_back("acquired " + std::string{key} + ' ' + std::to_string(waited / 1ms) + ' ' +
                        std::to_string(attempts));
    }
    void lost(std::string_view key, loss_reason why) override {
        heard.push_back("lost " + std::string{key} + ' ' + std::to_string(static_cast<int>(why)));
    }
    void endangered(std::string_view key, duration remaining) override {
        heard.push_back("endangered " + std::string{key} + ' ' + std::to_string(remaining / 1ms));
    }
    std::vector<std::string> heard;
};

struct thrower : observer {
    void lost(std::string_view, loss_reason) override { throw std::runtime_error{"not the lock's business"}; }
    void endangered(std::string_view, duration) override { throw 42; }
};

static_assert(noexcept(std::declval<const notices&>().tell(&observer::lost, loss_reason::taken)));

TEST(Notices, pass_the_key_and_the_arguments_on) {
    recorder it;
    const std::string key = "k";
    const notices told{key, &it};
    EXPECT_TRUE(told.wanted());
    told.tell(&observer::acquired, 5ms, std::uint64_t{3});
    told.tell(&observer::lost, loss_reason::taken);
    told.tell(&observer::endangered, 7ms);
    EXPECT_EQ(it.heard, (std::vector<std::string>{"acquired k 5 3", "lost k 2", "endangered k 7"}));
}

TEST(Notices, go_nowhere_without_an_observer) {
    const notices told{"k", nullptr};
    EXPECT_FALSE(told.wanted());
    told.tell(&observer::lost, loss_reason::taken);
}

TEST(Notices, what_an_observer_throws_stays_with_it) {
    thrower it;
    const notices told{"k", &it};
    told.tell(&observer::lost, loss_reason::taken);
    told.tell(&observer::endangered, 7ms);
}

TEST(Notices, are_being_told_only_while_a_callback_runs) {
    const notices told{"k", nullptr};
    const std::stop_source stop;
    bool was_telling = false;
    const auto look = [&] { was_telling = told.is_telling(); };
    const std::stop_callback<decltype(look)> on_loss{stop.get_token(), look};
    told.tell_of_loss(stop, loss_reason::taken);
    EXPECT_TRUE(was_telling);
    EXPECT_FALSE(told.is_telling());
}

TEST(Notices, only_a_callback_can_find_that_two_are_running_and_it_may_be_another_locks) {
    struct on_loss : observer {
        void lost(std::string_view, loss_reason) override { std::exchange(next, {})(); }
        std::function<void()> next;
    } callback;
    const notices first{"a", &callback};
    const notices second{"b", &callback};
    const auto within = [&](const notices& whose, std::function<void()> what) {
        callback.next = std::move(what);
        whose.tell_of_loss({}, loss_reason::taken);
    };
    std::vector<bool> found;
    const auto look = [&] { found.push_back(first.are_two_telling()); };
    within(second, look);
    within(first, [&] {
        look();
        std::jthread{[&] {
            within(first, look);
            within(second, look);
            look();
        }}.join();
    });
    EXPECT_EQ(found, (std::vector{false, false, true, true, false}));
}

TEST(NoticesDeathTest, an_observer_that_destroys_them_ends_the_program_with_a_message) {
    struct destroyer : observer {
        void lost(std::string_view, loss_reason) override { told.reset(); }
        std::optional<notices> told;
    } it;
    it.told.emplace("k", &it);
    EXPECT_DEATH(it.told->tell(&observer::lost, loss_reason::taken), "a lock was destroyed by its own callback");
}

} // namespace
} // namespace distlock::detail
