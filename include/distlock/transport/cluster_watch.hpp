// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/loop.hpp"
#include "distlock/transport/informant.hpp"
#include "distlock/transport/server_link.hpp"
#include "distlock/transport/slot_map.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::transport {

/// A node of a cluster, by its address. Its sockets are opened when they are first needed.
struct cluster_node {
    endpoint server;
    std::unique_ptr<server_link> link{};
    std::unique_ptr<informant> source{};
    bool is_seed = false;
    bool is_listed = false; ///< in the map, or in a redirection since
    bool is_master = false; ///< in the map
    bool was_master = false;
    bool is_in_trouble = false; ///< its last command has failed
    bool has_no_map = false;    ///< it has been asked in vain in this search
};

/// Knows the nodes of a cluster, and fetches the slot map from them while a link is in use and for a while after that.
/// It stays with one node as long as all is well. Otherwise it goes round, and waits for none for long.
class cluster_watch final : engine::timer {
public:
    class owner {
    public:
        /// `ranges` is a reply to CLUSTER SLOTS that is not older than the last one.
        virtual void found(const reply& ranges, const cluster_node& from, time_point now) = 0;
        /// Each node has been asked in vain.
        virtual void found_none(const engine::failure& why, time_point now) = 0;

    protected:
        ~owner() = default;
    };

    cluster_watch(engine::loop& events, owner& above, const std::vector<endpoint>& seeds, hiredis_options how)
        : options{std::move(how)}
        , alias{seeds.front().host}
        , events_{events}
        , above_{above} {
        for (const endpoint& each : seeds) {
            nodes.push_back(std::make_unique<cluster_node>(cluster_node{.server = each, .is_seed = true}));
        }
    }
    cluster_watch(const cluster_watch&) = delete;
    cluster_watch& operator=(const cluster_watch&) = delete;
    ~cluster_watch() = default;

    /// The node that `from` has named. A new one gets the login of the first seed.
    cluster_node& node_at(node_address address, const cluster_node& from) {
        address.host = address.host.empty() ? std::string_view{from.server.host} : address.host;
        auto found = std::find_if(nodes.begin(), nodes.end(), [&](const auto& each) {
            return each->server.port == address.port && each->server.host == address.host;
        });
        if (found == nodes.end()) {
            found = nodes.insert(found, std::make_unique<cluster_node>(cluster_node{.server = nodes.front()->server}));
            (*found)->server.host = address.host;
            (*found)->server.port = address.port;
        }
        (*found)->is_listed = true;
        return **found;
    }

    /// Keeps the map up to date.
    void use(time_point now) {
        used_at_ = now;
        ring_by(asked_at_ + usual_pace);
    }
    /// The map may have changed.
    void look_soon() { ring_by(asked_at_ + urgent_pace); }
    /// Commands wait for the map. `first` probably knows it.
    void look_now(cluster_node* first, time_point now) {
        if (first != nullptr && !is_asked(*first)) {
            ask(*first, now);
        } else if (!is_searching_) {
            ring_by(now);
        }
    }

    /// When the last map came.
    time_point found_at() const noexcept { return found_at_; }

    const hiredis_options options;
    const std::string alias; ///< a node that is announced by its address may have a certificate for this name instead
    std::vector<std::unique_ptr<cluster_node>> nodes; ///< they stay, because a link has to outlive the loop's work

private:
    static constexpr std::chrono::seconds usual_pace{2};
    /// Longer than a node that is cut off goes on serving by default. Then the cluster has been set up anew.
    static constexpr std::chrono::seconds older_maps_ignored_for{20};

    static bool is_asked(const cluster_node& one) { return one.source && one.source->is_asked(); }
    static bool is_untried(const cluster_node& one) {
        return (one.is_seed || one.is_listed) && !one.has_no_map && !is_asked(one);
    }
    template <class Which>
    bool any(Which which) const {
        return std::any_of(nodes.begin(), nodes.end(), [&](const auto& each) { return which(*each); });
    }
    bool is_in_trouble() const {
        return any([](const cluster_node& one) { return one.is_master && one.is_in_trouble; });
    }

    void ring_by(time_point when) {
        if (when < rings_at_) {
            events_.timers().set(*this, rings_at_ = when);
        }
    }

    void ring(time_point now) override {
        rings_at_ = never;
        turn_ += std::exchange(is_searching_, true) || is_in_trouble() ? 1U : 0U;
        for (std::size_t tried = 0; tried < nodes.size(); ++tried, ++turn_) {
            if (cluster_node& next = *nodes[turn_ %= nodes.size()]; is_untried(next)) {
                return ask(next, now);
            }
        }
    }

    void ask(cluster_node& one, time_point now) {
        if (!one.source) {
            one.source = std::make_unique<informant>(events_, one.server, options, alias);
        }
        one.source->ask(
            {"CLUSTER", "NODES"}, {"CLUSTER", "SLOTS"},
            [this, &one](const engine::answer& got, time_point then) { hear(one, got, then); }, now);
        is_searching_ = true;
        asked_at_ = now;
        ring_by(now + urgent_pace);
    }

    void hear(cluster_node& from, const engine::answer& got, time_point now) {
        if (!got) {
            return go_on(from, got.error(), now);
        }
        if (std::none_of(got->elements().begin(), got->elements().end(), is_slot_range)) {
            return go_on(from, {errc::refused, from.server.address() + ": the node knows no master with slots"}, now);
        }
        const auto epoch = highest_epoch_in(from.source->epoch_reply().text());
        older_since_ = std::min(older_since_, now);
        if (epoch < epoch_ && now - older_since_ < older_maps_ignored_for) {
            return go_on(from, {errc::unreachable, "the nodes that answer have an outdated slot map"}, now);
        }
        epoch_ = epoch;
        older_since_ = never;
        found_at_ = now;
        end_search(now);
        above_.found(*got, from, now);
        if (is_in_trouble()) {
            return;
        }
        for (std::size_t i = 0; i < nodes.size(); ++i) {
            if (nodes[i].get() == &from) {
                turn_ = i;
            } else if (nodes[i]->source && !is_asked(*nodes[i])) {
                nodes[i]->source->hang_up();
            }
        }
    }

    void go_on(cluster_node& from, const engine::failure& why, time_point now) {
        if (!is_searching_) {
            return;
        }
        from.has_no_map = true;
        informant::keep_better(failure_, why);
        if (any(is_untried)) {
            ring_by(now);
        } else if (!any([](const cluster_node& one) { return is_asked(one) && !one.has_no_map; })) {
            const engine::failure best = failure_;
            end_search(now);
            above_.found_none(best, now);
        }
    }

    void end_search(time_point now) {
        is_searching_ = false;
        failure_ = {};
        for (const auto& each : nodes) {
            each->has_no_map = false;
        }
        const bool goes_on = found_at_ != time_point{} && now - used_at_ < watchful_for;
        rings_at_ = goes_on ? now + (is_in_trouble() ? urgent_pace : usual_pace) : never;
        events_.timers().set(*this, rings_at_);
    }

    engine::loop& events_;
    owner& above_;
    std::size_t turn_ = 0; // the node to ask
    std::uint64_t epoch_ = 0;
    engine::failure failure_; // of this search
    time_point used_at_;
    time_point asked_at_;
    time_point found_at_;
    time_point older_since_ = never;
    time_point rings_at_ = never;
    bool is_searching_ = false;
};

} // namespace distlock::inline v0_2::transport
