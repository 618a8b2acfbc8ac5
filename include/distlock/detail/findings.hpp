// SPDX-License-Identifier: MIT
#pragma once

#include <array>
#include <atomic>
#include <cstddef>

namespace distlock::detail {

/// What waiters have found out about their keys, for the other waiters. Keys are told apart by their hash. Two keys may share a slot; then the later
/// finding counts. If two threads mix up key and value, a waiter only loses its place. That is better than a mutex, which a forked child could
/// inherit locked.
template <class Value, std::size_t Slots = 256>
class findings {
public:
    void note(std::size_t key, Value value) noexcept {
        auto& its = slots_[key % slots_.size()];
        its.key = key;
        its.value = value;
    }
    Value at(std::size_t key) const noexcept {
        const auto& its = slots_[key % slots_.size()];
        return its.key == key ? its.value.load() : Value{};
    }

private:
    struct slot {
        std::atomic<std::size_t> key{0};
        std::atomic<Value> value{};
    };
    std::array<slot, Slots> slots_{};
};

} // namespace distlock::detail
