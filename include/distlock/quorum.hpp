// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/connection.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/error.hpp"
#include "distlock/front/connection_definition.hpp"
#include "distlock/transport/blocking_link.hpp"

#include <algorithm>
#include <chrono>
#include <concepts>
#include <cstddef>
#include <functional>
#include <initializer_list>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::inline v0_2 {

/// How a quorum waits for its masters.
struct quorum_options {
    /// How long a try waits for a master whose vote would decide. Choose more than a round trip.
    std::chrono::milliseconds patience = std::chrono::milliseconds{100};
};

/// Several independent masters, for a redlock, which needs more than half of them:
///
///     distlock::quorum<distlock::hiredis_connection> masters{{"redis://a", "redis://b", "redis://c"}};
///     distlock::redlock lock{masters, "orders:42"};
///
/// All threads may use it at any time. It has one thread for all masters, and one more for each that is a class of your
/// own. execute() only asks the first master.
template <connection Conn>
class quorum : public front::connection_base {
    static constexpr bool is_ours = std::derived_from<Conn, front::connection_base>;

    using url = detail::url_text;

public:
    /// Makes one connection from each of `addresses`. Throws errc::invalid_argument if there are none, if two are the
    /// same, or if the patience is not positive.
    template <class Address>
        requires std::constructible_from<Conn, const Address&>
    explicit quorum(const std::vector<Address>& addresses, quorum_options options = {})
        : connection_base{join(
              addresses, options, [](const Address& each) { return std::make_shared<Conn>(each); },
              [](const Address& one, const Address& other) {
                  if constexpr (std::equality_comparable<Address>) {
                      return one == other;
                  } else {
                      return false;
                  }
              })} {}

    /// The same for a list of URLs.
    explicit quorum(std::initializer_list<url> addresses, quorum_options options = {})
        requires std::constructible_from<Conn, const std::string_view&>
        : quorum{std::vector<std::string_view>(addresses.begin(), addresses.end()), options} {}

    /// The same for an existing std::initializer_list.
    template <std::same_as<std::string_view> Address>
        requires std::constructible_from<Conn, const Address&>
    explicit quorum(std::initializer_list<Address> addresses, quorum_options options = {})
        : quorum{std::vector<Address>{addresses}, options} {}

    /// Leads to the same servers as `masters`, with their options, over sockets of its own. But objects of a class of
    /// your own are used themselves, from other threads, and have to outlive the quorum and its locks.
    explicit quorum(const std::vector<std::reference_wrapper<Conn>>& masters, quorum_options options = {})
        : connection_base{join(
              masters, options, [](Conn& each) { return std::shared_ptr<Conn>{std::shared_ptr<void>{}, &each}; },
              [](const Conn& one, const Conn& other) { return &one == &other; })} {}

    /// How many masters there are.
    std::size_t size() const noexcept { return home()->plan.links.size(); }
    /// How many of them have to agree.
    std::size_t needed() const noexcept { return size() / 2 + 1; }

    /// Another quorum of the same masters, with sockets of its own.
    quorum another() const
        requires is_ours
    {
        return quorum{this};
    }

private:
    template <std::same_as<quorum> Like>
    explicit quorum(const Like* like)
        : connection_base{like->home()->plan} {}

    template <class Master, class Connect, class Same>
    static engine::blueprint join(const std::vector<Master>& masters, quorum_options options, Connect connect,
                                  Same same) {
        if (masters.empty() || options.patience <= std::chrono::milliseconds::zero()) {
            throw std::system_error{errc::invalid_argument,
                                    masters.empty() ? "the quorum has no masters" : "patience is not positive"};
        }
        engine::blueprint all{.links = {},
                              .address = std::to_string(masters.size()) + " masters",
                              .is_quorum = true,
                              .patience = options.patience};
        for (auto each = masters.begin(); each != masters.end(); ++each) {
            if (std::any_of(masters.begin(), each, [&](const Master& earlier) { return same(earlier, *each); })) {
                throw std::system_error{errc::invalid_argument, "two masters of the quorum are one and the same"};
            }
            const auto one = plan_of(connect(*each));
            all.links.insert(all.links.end(), one.links.begin(), one.links.end());
        }
        return all;
    }

    static engine::blueprint plan_of(const std::shared_ptr<Conn>& master) {
        if constexpr (is_ours) {
            return master->home()->plan;
        } else {
            return transport::blueprint_over(master, true);
        }
    }
};

} // namespace distlock::inline v0_2
