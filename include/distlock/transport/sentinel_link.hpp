// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"
#include "distlock/transport/sentinel_watch.hpp"
#include "distlock/transport/server_link.hpp"
#include "distlock/transport/stored_command.hpp"

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::transport {

/// The link to the master that sentinels name. A master that has been replaced goes on granting for seconds, so its
/// answers are only passed on while the sentinels' word is fresh. Commands do not wait for that, only answers do.
class sentinel_link final : public engine::link, engine::link::listener, sentinel_watch::owner {
public:
    /// The address in `master` is ignored.
    sentinel_link(engine::loop& events, link::listener& above, std::string name, endpoint master,
                  hiredis_options options)
        : events_{events}
        , above_{above}
        , options_{std::move(options)}
        , at_{std::move(master)}
        , watch_{events, *this, std::move(name)} {}

    void add_sentinel(const endpoint& server, const hiredis_options& options) { watch_.add(server, options); }

    void send(const engine::command& what, engine::answer_handler then, time_point now) override {
        watch_.use(now);
        if (!master_) {
            unsent_.emplace_back(what, std::move(then));
            return;
        }
        master_->send(
            what,
            [this, then = std::move(then)](const engine::answer& got, time_point at) {
                got ? hear(got, then, at) : hear(master_->with_address(got), then, at);
            },
            now);
    }

    std::string_view inbox(std::string_view key, time_point now) override {
        return master_ ? master_->inbox(key, now) : std::string_view{};
    }
    time_point owners_only_until(std::string_view key) const override {
        return master_ ? master_->owners_only_until(key) : time_point{};
    }
    time_point heard_at(std::string_view key) const override {
        return master_ ? std::max(master_->heard_at(key), found_at_)
                       : watch_.latest([](const informant& each) { return each.heard_at(); });
    }
    time_point silent_since(std::string_view key, time_point now) const override {
        if (!master_) {
            return watch_.latest([now](const informant& each) { return each.silent_since(now); });
        }
        return held_.empty() ? std::max(master_->silent_since(key, now), found_at_) : now;
    }
    std::string_view identity() const override { return master_ ? master_->identity() : std::string_view{}; }
    std::string address() const override { return "master " + watch_.name; }

private:
    struct held_answer {
        engine::answer got;
        engine::answer_handler then;
    };

    void hear(const engine::answer& got, const engine::answer_handler& then, time_point now) {
        is_in_trouble_ = !got && got.error().next != engine::outlook::owners_first;
        if (held_.empty() && watch_.is_fresh(now)) {
            return then(got, now);
        }
        held_.push_back({got, then});
        watch_.use(now);
    }

    // ---- the sentinels

    void heard(const sentinel_watch::word& news, time_point now) override {
        if (news.is_promoting && news.epoch >= epoch_) { // what the old master grants from now on will be lost
            promotion_until_ = now + 2 * urgent_pace;
        }
        if (master_) {
            follow(now);
        }
    }

    void round_ended(time_point now) override {
        follow(now);
        for (auto& each : std::exchange(unsent_, {})) {
            master_ ? send(each.what, std::move(each.then), now) : each.then(std::unexpected{watch_.failure()}, now);
        }
        if (!held_.empty() && !watch_.is_fresh(now)) {
            return watch_.use(now);
        }
        for (const auto& each : std::exchange(held_, {})) {
            each.then(each.got, now);
        }
    }

    /// An older epoch only counts if no sentinel has a newer one any more and our master fails: they were set up anew.
    void follow(time_point now) {
        const auto& best = watch_.best(at_);
        const bool is_known = master_ && best.host == at_.host && best.port == at_.port;
        if (best.port == 0) {
            return;
        }
        if (is_known || best.epoch >= epoch_ || is_in_trouble_) {
            epoch_ = best.epoch;
            at_.host = best.host;
            at_.port = best.port;
            if (!is_known) {
                go_to_master(now);
            }
        }
        master_->hold_attempts_until(promotion_until_);
    }

    void go_to_master(time_point now) {
        found_at_ = now;
        is_in_trouble_ = false;
        if (!master_) {
            master_ = std::make_unique<server_link>(events_, static_cast<link::listener&>(*this), at_, options_);
            return;
        }
        master_->point_to(at_);
        master_->take_over(now);
        for (auto& each : held_) {
            each.got = std::unexpected{
                engine::failure{errc::unknown_outcome, "the master has changed", engine::outlook::passes, true}};
        }
        above_.replaced(*this, now);
    }

    // ---- the master

    /// A call may be a grant. If it cannot be believed, the waiters ask instead.
    void called(link& /*from*/, std::string_view message, time_point now) override {
        watch_.is_fresh(now) ? above_.called(*this, message, now) : above_.inbox_changed(*this, now);
    }
    void inbox_changed(link& /*which*/, time_point now) override { above_.inbox_changed(*this, now); }
    void disconnected(link& /*which*/, time_point now) override { above_.disconnected(*this, now); }
    void replaced(link& /*which*/, time_point now) override { above_.replaced(*this, now); }

    engine::loop& events_;
    link::listener& above_;
    const hiredis_options options_;
    endpoint at_;
    std::uint64_t epoch_ = 0;
    sentinel_watch watch_;
    std::unique_ptr<server_link> master_; // once one has been named
    std::vector<stored_command> unsent_;  // until then
    std::vector<held_answer> held_;
    time_point found_at_;
    time_point promotion_until_;
    bool is_in_trouble_ = false;
};

} // namespace distlock::inline v0_2::transport
