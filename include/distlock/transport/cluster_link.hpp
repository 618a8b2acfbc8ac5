// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/transport/cluster_watch.hpp"
#include "distlock/transport/server_link.hpp"
#include "distlock/transport/slot_map.hpp"
#include "distlock/transport/stored_command.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::transport {

/// The link to a cluster. It sends each command to the master of its key's slot, and follows MOVED and ASK.
class cluster_link final : public engine::link, engine::link::listener, cluster_watch::owner {
public:
    cluster_link(engine::loop& events, link::listener& above, const std::vector<endpoint>& seeds,
                 hiredis_options options)
        : events_{events}
        , above_{above}
        , watch_{events, *this, seeds, std::move(options)} {}

    void send(const engine::command& what, engine::answer_handler then, time_point now) override {
        route& way = routes_[slot_of(what.key)];
        auto one = std::make_shared<errand>(stored_command{what, std::move(then)}, &way, ++errands_);
        watch_.use(now);
        if (way.master == nullptr) {
            doubt(way, nullptr, now);
        }
        way.is_clear() ? dispatch(one, now) : parked_.push_back(std::move(one));
    }

    std::string_view inbox(std::string_view key, time_point now) override {
        cluster_node* const master = routes_[slot_of(key)].master;
        return master != nullptr ? link_to(*master).inbox(key, now) : std::string_view{};
    }
    time_point owners_only_until(std::string_view key) const override {
        const server_link* const master = routes_[slot_of(key)].link();
        return master != nullptr ? master->owners_only_until(key) : time_point{};
    }
    time_point heard_at(std::string_view key) const override {
        const server_link* const master = routes_[slot_of(key)].link();
        return std::max(master != nullptr ? master->heard_at(key) : time_point{}, changed_at_);
    }
    time_point silent_since(std::string_view key, time_point now) const override {
        const route& way = routes_[slot_of(key)];
        time_point since =
            std::max(way.link() != nullptr ? way.link()->silent_since(key, now) : changed_at_, changed_at_);
        for (const auto& each : watch_.nodes) {
            since = way.is_in_doubt && each->source ? std::max(since, each->source->silent_since(now)) : since;
        }
        return since;
    }
    std::string address() const override { return "the cluster of " + watch_.nodes.front()->server.address(); }

    std::vector<std::string> key_for_each_server() const override {
        std::vector<const cluster_node*> left;
        for (const route& each : routes_) {
            if (each.master != nullptr && std::find(left.begin(), left.end(), each.master) == left.end()) {
                left.push_back(each.master);
            }
        }
        std::vector<std::string> keys;
        for (unsigned number = 0; !left.empty(); ++number) { // the numbers below 110,000 reach every slot
            if (std::string key = std::to_string(number); std::erase(left, routes_[slot_of(key)].master) > 0) {
                keys.push_back(std::move(key));
            }
        }
        return keys;
    }

private:
    /// The way to one slot.
    struct route {
        cluster_node* master = nullptr;
        std::uint32_t open = 0;   ///< commands under way
        bool has_detour = false;  ///< some of them may take longer than a new one, which must not overtake them
        bool is_in_doubt = false; ///< commands wait for the next map

        bool is_clear() const noexcept { return !is_in_doubt && (!has_detour || open == 0); }
        const server_link* link() const noexcept { return master != nullptr ? master->link.get() : nullptr; }
    };

    struct errand {
        stored_command order;
        route* way;
        std::uint64_t number;
        int redirections = 0;
    };
    using shared_errand = std::shared_ptr<errand>;

    server_link& link_to(cluster_node& node) {
        if (!node.link) {
            node.link = std::make_unique<server_link>(events_, static_cast<link::listener&>(*this), node.server,
                                                      watch_.options, watch_.alias);
        }
        return *node.link;
    }

    // ---- commands

    void dispatch(const shared_errand& one, time_point now) {
        one->way->has_detour = false;
        link_to(*one->way->master).send(one->order.what, handler_for(one, *one->way->master), now);
    }

    engine::answer_handler handler_for(const shared_errand& one, cluster_node& at) {
        ++one->way->open;
        return [this, one, &at](const engine::answer& got, time_point now) { hear(one, at, got, now); };
    }

    void hear(const shared_errand& one, cluster_node& from, const engine::answer& got, time_point now) {
        route& way = *one->way;
        --way.open;
        const std::string_view error = got && got->is_error() ? got->text() : std::string_view{};
        from.is_in_trouble =
            got ? protocol::has_code(error, "CLUSTERDOWN") : got.error().next != engine::outlook::owners_first;
        if (from.is_in_trouble) { // with an old map, the next try would only meet the same dead node
            now - watch_.found_at() > std::chrono::seconds{1} ? doubt(way, nullptr, now) : watch_.look_soon();
        }
        const auto target = redirection_in(error);
        const bool follows = target && ++one->redirections <= 5;
        if (follows) {
            redirect(one, watch_.node_at(*target, from), error.starts_with("ASK"), now);
        }
        if (way.has_detour && way.is_clear()) {
            resume(now);
        }
        if (!got) {
            one->order.then(from.link->with_address(got), now);
        } else if (!target) {
            one->order.then(got, now);
        } else if (!follows) {
            one->order.then(std::unexpected{engine::failure{errc::unreachable, "the nodes disagree about the slot"}},
                            now);
        }
    }

    void redirect(const shared_errand& one, cluster_node& to, bool is_ask, time_point now) {
        route& way = *one->way;
        way.has_detour = true;
        if (is_ask) {
            return link_to(to).send_asking(one->order.what, handler_for(one, to), now);
        }
        const auto is_later = [&](const shared_errand& other) { return other->number > one->number; };
        parked_.insert(std::find_if(parked_.begin(), parked_.end(), is_later), one);
        if (!to.is_master) { // only the map tells whether it has replaced a master
            doubt(way, &to, now);
        } else if (std::exchange(way.master, &to) != &to) {
            changed_at_ = now;
            watch_.look_soon();
            above_.inbox_changed(*this, now);
        }
    }

    void doubt(route& way, cluster_node* who_knows, time_point now) {
        way.is_in_doubt = true;
        watch_.look_now(who_knows, now);
    }

    /// Sends the commands whose way has become clear. Those for a slot without a master fail.
    void resume(time_point now, const engine::failure& why = {errc::refused, "CLUSTERDOWN no node serves the slot"}) {
        std::vector<shared_errand> lost;
        for (auto& each : std::exchange(parked_, {})) {
            if (!each->way->is_clear()) {
                parked_.push_back(std::move(each));
            } else if (each->way->master == nullptr) {
                lost.push_back(std::move(each));
            } else {
                dispatch(each, now);
            }
        }
        for (const auto& each : lost) {
            each->order.then(std::unexpected{why}, now);
        }
    }

    // ---- the map

    void found(const reply& ranges, const cluster_node& from, time_point now) override {
        read_nodes(ranges, from);
        bool has_changed = false;
        bool has_replaced = false;
        for (const reply& range : ranges.elements()) {
            if (!is_slot_range(range)) {
                continue;
            }
            const auto& parts = range.elements();
            cluster_node& master = watch_.node_at(*node_in(parts[2]), from);
            bool takes_over = false;
            for (auto slot = parts[0].as_integer(); slot <= parts[1].as_integer(); ++slot) {
                route& way = routes_[static_cast<std::size_t>(slot)];
                if (const cluster_node* const before = std::exchange(way.master, &master); before != &master) {
                    way.has_detour = has_changed = true;
                    // A slot that has moved has taken its keys along. In a failover one master goes and one comes.
                    takes_over = takes_over || (before != nullptr && !before->is_master && !master.was_master);
                }
            }
            if (takes_over) {
                link_to(master).take_over(now);
                has_replaced = true;
            }
        }
        if (has_changed) {
            changed_at_ = now;
            above_.inbox_changed(*this, now);
        }
        if (has_replaced) {
            above_.replaced(*this, now);
        }
        end_doubts();
        resume(now);
    }

    void read_nodes(const reply& ranges, const cluster_node& from) {
        for (const auto& each : watch_.nodes) {
            each->was_master = std::exchange(each->is_master, false);
            each->is_listed = false;
        }
        for (const reply& range : ranges.elements()) {
            for (std::size_t i = 2; is_slot_range(range) && i < range.elements().size(); ++i) {
                if (const auto address = node_in(range.elements()[i])) {
                    cluster_node& node = watch_.node_at(*address, from);
                    node.is_master = node.is_master || i == 2;
                }
            }
        }
        for (const auto& each : watch_.nodes) {
            if (each->was_master && !each->is_master && each->link) {
                each->link->hang_up(); // it may be hanging, and commands would wait for their time-outs
            }
        }
    }

    void found_none(const engine::failure& why, time_point now) override {
        end_doubts();
        resume(now, why);
    }

    void end_doubts() {
        for (route& each : routes_) {
            each.has_detour = std::exchange(each.is_in_doubt, false) || each.has_detour;
        }
    }

    // ---- the masters

    void called(link& /*from*/, std::string_view message, time_point now) override {
        above_.called(*this, message, now);
    }
    void inbox_changed(link& /*which*/, time_point now) override { above_.inbox_changed(*this, now); }
    void disconnected(link& /*which*/, time_point now) override {
        watch_.look_soon();
        above_.disconnected(*this, now);
    }
    void replaced(link& /*which*/, time_point now) override { above_.replaced(*this, now); }

    engine::loop& events_;
    link::listener& above_;
    cluster_watch watch_;
    std::vector<route> routes_ = std::vector<route>(slot_count);
    std::vector<shared_errand> parked_; // in the order of their numbers
    std::uint64_t errands_ = 0;
    time_point changed_at_; // when a slot last got another master
};

} // namespace distlock::inline v0_2::transport
