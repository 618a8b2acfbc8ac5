// SPDX-License-Identifier: MIT
//
// The ordinary events that need no proxy and no restart, for every lock over every connection that has a thread.
#include "contract/fixture.hpp"
#include "support/in_a_fork.hpp"

namespace distlock::test {
namespace {

class EventContract : public Contract {
protected:
    void SetUp() override {
        owner->lock();
        ASSERT_TRUE(key_is(owner->token()));
    }

    /// Returns when another lock waits. The result is whether that one gets its turn.
    std::future<bool> waiter() {
        const auto before = attempts();
        auto gets_it = in_background([this] { return std::unique_lock{*rival_, 2 * patience}.owns_lock(); });
        EXPECT_TRUE(somebody_waits_since(before));
        return gets_it;
    }
    bool is_renewed() const {
        auto before = owner->remaining();
        return eventually([&] {
            const auto left = owner->remaining();
            return left > std::exchange(before, left);
        });
    }
    void expect_an_orderly_turn(std::future<bool>& next) const {
        EXPECT_TRUE(is_renewed());
        EXPECT_FALSE(is_done(next));
        EXPECT_EQ(owner->release(), release_outcome::released);
        EXPECT_TRUE(next.get());
    }

    std::unique_ptr<any_lock> owner = make();

private:
    std::unique_ptr<any_lock> rival_ = make();
};

TEST_P(EventContract, TheConnectionIsClosedAndTheScriptsAreFlushed) {
    auto next = waiter();
    everywhere({"SCRIPT", "FLUSH"});
    everywhere({"CLIENT", "KILL", "TYPE", "normal"});
    everywhere({"CLIENT", "KILL", "TYPE", "pubsub"});
    expect_an_orderly_turn(next);
}

TEST_P(EventContract, TheServerPausesWrites) {
    auto next = waiter();
    everywhere({"CLIENT", "PAUSE", "700", "WRITE"});
    EXPECT_TRUE(make("free", {})->try_lock());
    expect_an_orderly_turn(next);
}

TEST_P(EventContract, TheKeyIsDeleted) {
    const auto told = owner->stop_token();
    everywhere({"FLUSHALL"});
    EXPECT_TRUE(eventually([&] { return told.stop_requested(); }, 1s + slack));
    EXPECT_FALSE(owner->owns_lock());
    owner->unlock();
    EXPECT_TRUE(make()->try_lock_for(patience));
}

TEST_P(EventContract, TheProcessForks) {
    EXPECT_EQ(in_a_fork([&] {
                  const bool owns = owner->owns_lock();
                  owner->unlock();
                  return owns ? 1 : 0;
              }),
              0);
    EXPECT_EQ(owner->release(), release_outcome::released);
}

std::vector<subject> subjects_with_a_thread() {
    auto all = all_subjects();
    std::erase_if(all, [](const subject& each) { return !each.has_thread; });
    return all;
}

INSTANTIATE_TEST_SUITE_P(, EventContract, ::testing::ValuesIn(subjects_with_a_thread()),
                         ::testing::PrintToStringParamName());

} // namespace
} // namespace distlock::test
