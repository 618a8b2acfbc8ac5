// SPDX-License-Identifier: MIT
#include "simulation/world/doors.hpp"

#include "distlock/transport/slot.hpp"

#include <algorithm>
#include <utility>

namespace distlock::simulation {

doors::doors(world& where, site& to, kind what)
    : world_{where}
    , site_{to}
    , kind_{what}
    , dice_{where.drawn().seed, "doors"} {
    to.nodes = this;
    const auto& drawn = where.drawn();
    if (drawn.moves == 0) {
        return;
    }
    if (dice_.happens(0.3)) {
        away_ =
            static_cast<std::uint16_t>(dice_.between(2, nodes) + (what == kind::sentinels ? first_sentinel - 1 : 0));
        how_ = dice_.happens(0.5) ? presence::refuses : presence::silent;
    }
    for (auto times = drawn.moves; times > 0; --times) {
        where.at(dice_.between(0, drawn.peace_at), [this] { move(); });
    }
}

std::vector<std::string> doors::seeds(kind what) {
    std::vector<std::string> all;
    for (std::uint16_t i = 0; i < nodes; ++i) {
        // In reverse order, so that a node that is away can come first, as may happen in practice.
        const auto port = (what == kind::cluster ? 1 : first_sentinel) + nodes - 1 - i;
        all.push_back("redis://node:" + std::to_string(port));
    }
    return all;
}

entrance::presence doors::of(std::uint16_t port) const { return port == away_ ? how_ : presence::there; }

void doors::serve_by(std::uint16_t next) {
    serving_ = next;
    taking_on_ = 0;
    site_.end_blocked();
    world_.at(world_.now() + dice_.scale(parameters::ms, parameters::s / 2), [this] { known_ = serving_; });
}

void doors::move() {
    auto next = serving_;
    do {
        next = static_cast<std::uint16_t>(next % nodes + 1);
    } while (next == away_);
    if (next == serving_ || taking_on_ != 0) {
        return;
    }
    world_.tell("node " + std::to_string(next), "takes over");
    if (kind_ == kind::cluster && dice_.happens(0.5)) {
        taking_on_ = next;
        site_.end_blocked();
        world_.at(world_.now() + dice_.scale(parameters::ms, parameters::s), [this, next] { serve_by(next); });
    } else {
        serve_by(next);
    }
}

std::string doors::elsewhere(std::string_view code, std::uint16_t port) const {
    return std::string{code} + ' ' + std::to_string(detail::slot_of(site_.books().key())) +
           " node:" + std::to_string(port);
}

std::optional<reply> doors::answer(caller& who, std::span<const std::string_view> words) {
    const bool asking = std::exchange(who.asking, false);
    const auto what = words.front();
    if (what == "CLIENT" || what == "forbidden") {
        return std::nullopt;
    }
    if (who.port >= first_sentinel) {
        return what == "SENTINEL" ? reply::array({reply::string("node"), reply::string(std::to_string(known_))})
                                  : reply::error("ERR unknown command");
    }
    const bool serves = who.port == serving_;
    if (kind_ == kind::sentinels) {
        return what == "ROLE" ? std::optional{reply::array({reply::string(serves ? "master" : "slave")})}
               : serves       ? std::nullopt
                              : std::optional{reply::error("READONLY You can't write against a read only replica.")};
    }
    if (what == "CLUSTER") {
        const auto master = reply::array({reply::string("node"), reply::integer(serves ? serving_ : known_)});
        return reply::array(
            {reply::array({reply::integer(0), reply::integer(detail::slots_of_a_cluster - 1), master})});
    }
    if (what == "ASKING") {
        who.asking = true;
        return reply::status("OK");
    }
    if (serves) {
        return taking_on_ == 0 ? std::nullopt : std::optional{reply::error(elsewhere("ASK", taking_on_))};
    }
    return asking && who.port == taking_on_ ? std::nullopt : std::optional{reply::error(elsewhere("MOVED", serving_))};
}

} // namespace distlock::simulation
