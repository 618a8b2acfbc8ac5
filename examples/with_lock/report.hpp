// SPDX-License-Identifier: MIT
#pragma once

#include <distlock/lock_info.hpp>

#include <optional>
#include <span>
#include <string>

/// What is printed about locks for people.
namespace with_lock::report {

/// A table with a row for each lock.
std::string of(std::span<const distlock::lock_info> locks);

/// A line that begins with "held by", "released" or "free", then all holders and waiters, and the fencing number.
std::string of(const std::optional<distlock::lock_info>& lock);

/// The label, escaped.
std::string name_of(const distlock::party& who);

} // namespace with_lock::report
