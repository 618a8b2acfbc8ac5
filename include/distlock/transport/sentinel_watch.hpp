// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/loop.hpp"
#include "distlock/transport/informant.hpp"
#include "distlock/transport/sentinel_word.hpp"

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

/// Asks all sentinels for the master, in rounds, while a link is in use and for a while after that.
/// (https://redis.io/docs/latest/develop/reference/sentinel-clients/)
class sentinel_watch final : engine::timer {
public:
    using word = sentinel_word;

    class owner {
    public:
        virtual void heard(const word& news, time_point now) = 0;
        virtual void round_ended(time_point now) = 0;

    protected:
        ~owner() = default;
    };

    sentinel_watch(engine::loop& events, owner& above, std::string master_name)
        : name{std::move(master_name)}
        , events_{events}
        , above_{above} {}
    sentinel_watch(const sentinel_watch&) = delete;
    sentinel_watch& operator=(const sentinel_watch&) = delete;
    ~sentinel_watch() = default;

    void add(const endpoint& server, const hiredis_options& options) {
        all_.push_back(std::make_unique<sentinel>(events_, server, options));
    }

    /// True if a round has ended that began within the last second, and some sentinel has ever named a master.
    bool is_fresh(time_point now) const noexcept { return has_word_ && now - checked_at_ < std::chrono::seconds{1}; }

    /// Keeps the rounds going, and begins one at once unless is_fresh().
    void use(time_point now) {
        used_at_ = now;
        if (!is_in_round_ && (!is_fresh(now) || now >= began_at_ + urgent_pace)) {
            begin_round(now);
        }
    }

    /// The word with the highest epoch. Among equals, that of a sentinel that still answers, and then one for `known`.
    const word& best(const endpoint& known) const {
        const auto weight = [&known](const std::unique_ptr<sentinel>& of) {
            const bool is_known = of->last.host == known.host && of->last.port == known.port;
            return std::pair{of->last.port == 0 ? 0 : of->last.epoch + 1, (of->answers ? 2 : 0) + (is_known ? 1 : 0)};
        };
        return (*std::max_element(all_.begin(), all_.end(),
                                  [&](const auto& left, const auto& right) { return weight(left) < weight(right); }))
            ->last;
    }

    /// Why the last round has brought no word.
    const engine::failure& failure() const noexcept { return failure_; }

    /// The latest of the times that `of` names for the sentinels.
    template <class When>
    time_point latest(When of) const {
        time_point found{};
        for (const auto& each : all_) {
            found = std::max(found, of(each->source));
        }
        return found;
    }

    const std::string name;

private:
    struct sentinel {
        sentinel(engine::loop& events, const endpoint& server, const hiredis_options& options)
            : source{events, server, options} {}

        informant source;
        word last;
        time_point asked_at;
        bool answers = false;
    };

    /// A round waits this long for the other sentinels after the first word, which may be a stale one.
    static constexpr milliseconds for_the_others{100};
    /// And this long in all, if a master is known. Two rounds fit into the second for which one counts.
    static constexpr milliseconds longest_round{400};

    void begin_round(time_point now) {
        is_in_round_ = true;
        began_at_ = now;
        failure_ = {};
        events_.timers().set(*this, ends_at_ = has_word_ ? now + longest_round : never);
        for (const auto& each : all_) {
            if (!each->source.is_asked()) {
                ask(*each, now);
            }
        }
    }

    /// SENTINEL MASTER has the new epoch as soon as a replica is promoted, but the old address until the failover ends.
    void ask(sentinel& one, time_point now) {
        one.asked_at = now;
        one.source.ask(
            {"SENTINEL", "MASTER", name}, {"SENTINEL", "GET-MASTER-ADDR-BY-NAME", name},
            [this, &one](const engine::answer& got, time_point then) { hear(one, got, then); }, now);
    }

    void hear(sentinel& one, const engine::answer& got, time_point now) {
        word news = got ? word_in(one.source.epoch_reply(), *got) : word{};
        one.answers = news.port != 0;
        if (one.answers) {
            one.last = std::move(news);
            has_word_ = true;
            above_.heard(one.last, now);
        } else {
            auto why = got ? ignorance_of(one) : got.error();
            why.reason +=
                why.reason.contains("NOAUTH") ? " (a sentinel's login is ?sentinel_password= in the URL)" : "";
            informant::keep_better(failure_, why);
        }
        if (!is_in_round_) {
            return;
        }
        if (one.asked_at < began_at_) { // that may be from before a pause of this process
            return ask(one, now);
        }
        if (std::none_of(all_.begin(), all_.end(), [](const auto& each) { return each->source.is_asked(); })) {
            end_round(now);
        } else if (one.answers) {
            events_.timers().set(*this, ends_at_ = std::min(ends_at_, now + for_the_others));
        }
    }

    static engine::failure ignorance_of(const sentinel& one) {
        return {errc::refused, one.source.server().address() + ": the sentinel knows no master of this name",
                engine::outlook::final};
    }

    void end_round(time_point now) {
        is_in_round_ = false;
        checked_at_ = began_at_;
        const duration idle = now - used_at_;
        const milliseconds pace{idle < std::chrono::seconds{5} ? urgent_pace : 4 * urgent_pace};
        events_.timers().set(*this, has_word_ && idle < watchful_for ? began_at_ + pace : never);
        above_.round_ended(now);
    }

    void ring(time_point now) override { is_in_round_ ? end_round(now) : begin_round(now); }

    engine::loop& events_;
    owner& above_;
    std::vector<std::unique_ptr<sentinel>> all_;
    engine::failure failure_;
    time_point used_at_;
    time_point began_at_;   // of the latest round
    time_point ends_at_;    // at the latest
    time_point checked_at_; // when the last round that has ended began
    bool is_in_round_ = false;
    bool has_word_ = false;
};

} // namespace distlock::inline v0_2::transport
