// SPDX-License-Identifier: MIT
#pragma once

#include <distlock/lock_info.hpp>

#include <optional>
#include <span>
#include <string>
#include <string_view>

/// What is printed about locks for scripts. --help describes it.
namespace with_lock::json {

/// An array with an object for each lock.
std::string of(std::span<const distlock::lock_info> locks);

/// One object. It has the member "outcome" unless that is empty.
std::string of(std::string_view key, const std::optional<distlock::lock_info>& lock, std::string_view outcome = {});

} // namespace with_lock::json
