// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/per_thread.hpp"
#include "distlock/engine/ballot.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/engine/quorum_patience.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <concepts>
#include <cstddef>
#include <functional>
#include <initializer_list>
#include <iterator>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock {

/// How a quorum waits for its masters.
struct quorum_options {
    /// A master that has not answered after this time counts as a vote against. Choose a small part of the ttl, but more than a round trip.
    /// The time begins anew with each answer to an earlier command.
    /// While a master is being connected to, it gets up to a second. If most masters miss a round and turn out to be only late, as when packets get
    /// lost, the quorum is five times as patient, but not beyond 0.5 s. The same goes if only a slow master can outvote an old key. That ends 10 s
    /// after the last grant or extension that needed it. It takes some failed rounds to find out that a master is slow. A lock() and a watchdog
    /// get over these, but a try_lock() fails.
    std::chrono::milliseconds patience = std::chrono::milliseconds{100};
};

/// Several independent masters, for a redlock. A command goes to all of them at once, and the result is what a quorum (more than half of them)
/// answers. One server is a quorum of one. A silent master delays extensions by the `patience`, and other commands by a few milliseconds.
/// Rivals that split the other masters' votes can lose several times the `patience` to it.
///
/// A redis_lock accepts a quorum for the sake of older programs, and polls. But its fencing numbers can go back, split votes of a fenced one stay for
/// the ttl, and a late extension can cut a lease short: use a redlock. Readers, semaphores and multi_locks refuse a quorum.
///
///     distlock::quorum<distlock::hiredis_connection> masters{{"redis://a", "redis://b", "redis://c"}};
///     distlock::redlock lock{masters, "orders:42", {.ttl = 10s}};
///
/// All threads can use it at any time if they can use `Conn` like that. It must outlive its locks.
template <parallel_connection Conn, clock_source Clock = lease_clock>
class quorum {
    /// Needed because {"a", "b"} would otherwise call std::string_view's constructor for two iterators.
    struct url {
        template <std::convertible_to<std::string_view> Text>
        url(const Text& its) // NOLINT(google-explicit-constructor)
            : text{its} {}
        std::string_view text;
    };

public:
    /// As in lease_clock.
    using time_point = lease_clock::time_point;

    /// Uses connections to different masters, which must outlive this object. Throws errc::invalid_argument if there
    /// are none, if so many are the same that a quorum could never agree, or if the patience is not positive. (If one server has
    /// several names, a redlock finds that out when it locks. But it takes two databases of one server for two masters.)
    explicit quorum(const std::vector<std::reference_wrapper<Conn>>& masters, quorum_options options = {})
        : options_{options} {
        std::size_t different = 0;
        for (Conn& each : masters) {
            different += std::ranges::find(masters_, &each) == masters_.end() ? 1U : 0U;
            masters_.push_back(&each);
        }
        check(different);
    }

    /// Makes its own connections, one from each of `addresses`.
    template <class Address>
        requires std::constructible_from<Conn, const Address&>
    explicit quorum(const std::vector<Address>& addresses, quorum_options options = {})
        : options_{options} {
        std::size_t different = 0;
        for (auto each = addresses.begin(); each != addresses.end(); ++each) {
            if constexpr (std::equality_comparable<Address>) {
                different += std::find(addresses.begin(), each, *each) == each ? 1U : 0U;
            } else {
                ++different;
            }
            masters_.push_back(own_.emplace_back(std::make_unique<Conn>(*each)).get());
        }
        check(different);
    }
    /// The same for a list of URLs.
    explicit quorum(std::initializer_list<url> addresses, quorum_options options = {})
        requires std::constructible_from<Conn, const std::string_view&>
        : quorum{texts(addresses), options} {}

    /// The same for an existing std::initializer_list.
    template <std::same_as<std::string_view> Address>
        requires std::constructible_from<Conn, const Address&>
    explicit quorum(std::initializer_list<Address> addresses, quorum_options options = {})
        : quorum{std::vector<Address>{addresses}, options} {}

    quorum(const quorum&) = delete;
    quorum& operator=(const quorum&) = delete;
    ~quorum() = default;

    /// Returns how many masters there are.
    std::size_t size() const noexcept { return masters_.size(); }
    /// Returns how many masters have to agree.
    std::size_t needed() const noexcept { return masters_.size() / 2 + 1; }

    /// Sends a command to all masters and returns what most of them answer (concept connection). errc::unreachable:
    /// nothing was sent to any master.
    reply execute(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        protocol::command command{argv};
        return ask(command, deadline, ec);
    }
    /// The same for a command that may be a script.
    reply ask(protocol::command& command, time_point deadline, std::error_code& ec) {
        borrower once{*this};
        auto answer = once.ask(command, deadline, ec);
        last_of_this_thread() = {std::string{once.last_error()}, once.left_parts()};
        return answer;
    }

    /// Closes all connections.
    void drop() {
        for (auto* const each : masters_) {
            each->drop();
        }
    }

    /// Returns the number of masters as a text; last_error() names them.
    std::string_view address() const noexcept { return address_; }
    /// Returns what each master said to this thread's last command.
    std::string_view last_error() const noexcept { return last_of_this_thread().error; }
    /// Returns true if that command failed to take a lock, but some masters may hold the key for us.
    bool left_parts() const noexcept { return last_of_this_thread().left_parts; }

    /// Identifies one of the masters' streams that two threads must not share, whatever their order; nullptr if there is none (connection.hpp).
    const void* unshared() const noexcept {
        const void* highest = nullptr;
        for (const auto* const each : masters_) {
            highest = std::max(highest, detail::unshared_by(*each), std::less<>{});
        }
        return highest;
    }

    /// Returns another quorum of the same masters, with connections of its own.
    quorum another() const
        requires requires(const Conn& c) { new Conn(c.another()); }
    {
        return quorum{*this, options_};
    }

    /// Used by the locks.
    class borrower : public detail::ballot<Conn, Clock> {
    public:
        /// Uses the masters of `from`.
        explicit borrower(const quorum& from)
            : detail::ballot<Conn, Clock>{from.masters_, from.patience_} {}
    };

private:
    quorum(const quorum& like, quorum_options options)
        : options_{options} {
        for (const auto* const each : like.masters_) {
            own_.emplace_back(new Conn(each->another()));
            masters_.push_back(own_.back().get());
        }
        check(size());
    }

    static std::vector<std::string_view> texts(std::initializer_list<url> addresses) {
        std::vector<std::string_view> all;
        std::ranges::transform(addresses, std::back_inserter(all), &url::text);
        return all;
    }

    struct outcome {
        std::string error{};
        bool left_parts = false;
    };
    static outcome& last_of_this_thread() { return detail::per_thread<outcome>(); }

    void check(std::size_t different) {
        if (masters_.empty() || options_.patience <= std::chrono::milliseconds::zero()) {
            throw std::system_error{errc::invalid_argument,
                                    masters_.empty() ? "the quorum has no masters" : "patience is not positive"};
        }
        if (different < needed()) { // a master grants a lock only once, even if it is listed twice
            throw std::system_error{errc::invalid_argument, "most masters of the quorum are one and the same"};
        }
        address_ = std::to_string(size()) + " masters";
    }

    quorum_options options_;
    std::shared_ptr<detail::quorum_patience> patience_ = std::make_shared<detail::quorum_patience>(options_.patience);
    std::vector<std::unique_ptr<Conn>> own_;
    std::vector<Conn*> masters_;
    std::string address_;
};

} // namespace distlock
