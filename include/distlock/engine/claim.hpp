// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/token.hpp"
#include "distlock/engine/context.hpp"
#include "distlock/engine/patience.hpp"
#include "distlock/engine/question.hpp"
#include "distlock/engine/seat.hpp"
#include "distlock/engine/terms.hpp"
#include "distlock/outcome.hpp"

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::engine {

enum class news : std::uint8_t {
    changed, ///< a wait, an extension or a release may have ended
    renewed,
    endangered,
    lost,
    outage, ///< its servers have given no useful answer for a second
};

/// Who has started a claim. It hears of it under the loop's mutex, so it only takes notes.
class claimant {
public:
    virtual void hear(claim& from, news what, time_point now) = 0;

    /// A wait that has to begin anew does so with a new token, and puts that claim here.
    std::shared_ptr<claim> current;

protected:
    ~claimant() = default;
};

/// The life of one token: it waits, is held, leaves and is gone.
///
/// For each seat it knows until when it holds it and when to speak next, and then it sends the one command of its phase.
/// Asking again with the same token is harmless, so nothing is ever undone. And nobody cancels a command: a claim that
/// is not wanted any more leaves, that is, it releases until that is confirmed or its lease is over.
///
/// It has no I/O and reads no clock. claim_phases.hpp has its decisions, and claim_speech.hpp its commands and answers.
class claim final : public timer, public std::enable_shared_from_this<claim> {
public:
    enum class phase : std::uint8_t { waiting, held, leaving, gone };

    /// The last holder that a script has shown us.
    struct holder {
        milliseconds left{0}; ///< -1: its key never expires
        std::string mark{};   ///< the beginning of its token
    };

    /// Without a token it makes one. `ticket` is that of the wait which this claim goes on with.
    claim(context& home, std::shared_ptr<const terms> kind, const request& asked, std::string token,
          std::int64_t ticket = 0);

    /// Makes `owner.current` a new claim, and sends its first commands. `token` is only for manner::adopt.
    static void start(context& home, claimant& owner, std::shared_ptr<const terms> kind, const request& asked,
                      time_point now, std::string token = {});
    /// Releases a token that this process does not hold, at one server or at all. If it `is_needed`, flush() waits for it.
    static void release(context& home, const context::past_lease& lease, const link* server, bool is_needed,
                        time_point now, claimant* owner = nullptr);

    // ---- for the claimant

    /// Gives up the lock or the place, whichever the servers have. `keeps`: the key stays for the rest of its min_hold.
    void leave(time_point now, bool keeps = true);
    /// Makes the lease last for `lease` from now. is_extending() until that is over; then error() says if it has failed.
    void extend(milliseconds lease, time_point now);
    /// Ends the claim without a release. Precondition: may_detach(), unless nobody will use the token.
    void detach(time_point now) { end(now); }
    /// Repeats a release that has failed without further delay.
    void hurry(time_point now);
    /// Returns true while the lease is valid. The first false makes the loss final.
    bool is_owned(time_point now);
    /// A script of the user's has found the lease to be over.
    void lose(loss_reason why, time_point now);
    /// A script of the user's that is unanswered could still run during the next owner's lease.
    void count_open_script(int change) noexcept { open_scripts_ += change; }
    /// The lease goes on in another thread.
    void pass_to(detail::thread_number thread) noexcept { asked_.thread = thread; }
    void forget_claimant() noexcept { owner_ = nullptr; }

    phase state() const noexcept { return phase_; }
    const terms& kind() const noexcept { return *kind_; }
    const request& asked() const noexcept { return asked_; }
    const std::string& token() const noexcept { return token_; }
    /// Why the wait or the last extension has failed. Null if it has not, or if the lock was only busy.
    const failure* error() const noexcept { return error_.get(); }
    const std::optional<holder>& last_holder() const noexcept { return holder_; }
    time_point entered_at() const noexcept { return entered_at_; }
    time_point valid_until() const noexcept { return valid_until_; }
    std::uint64_t fence() const noexcept { return fence_; }
    std::uint64_t attempts() const noexcept { return attempts_; }
    loss_reason lost() const noexcept { return lost_; }
    bool has_waited() const noexcept { return has_waited_; }
    bool is_extending() const noexcept { return extension_.what != step::none; }
    bool may_detach() const {
        return open_scripts_ == 0 && !all().any([](const seat& one) { return one.open_cuts > 0; });
    }
    bool has_open_script() const noexcept { return open_scripts_ > 0; }
    /// True once enough seats are free for the next owner, or their leases are over.
    bool is_released() const noexcept { return phase_ >= phase::leaving && !open_release_; }
    release_outcome outcome() const;
    tally all() const noexcept { return {seats_, home_.links.size() > 1 ? (seats_.size() - 1) / 2 : 0}; }

    // ---- for the registry

    /// `from` has given a seat the lock until `stamp`, or wants it to ask if `fence` is negative.
    void called(const link& from, std::size_t index, time_point stamp, std::int64_t fence, time_point now);
    void inbox_changed(const link& server, time_point now);
    void speak_again(const link& server, bool is_replaced, time_point now);

    void ring(time_point now) override;

private:
    void enroll();
    void tell(news what, time_point now);

    // claim_phases.hpp
    void count_votes(time_point now);
    void enter(time_point now);
    void give_up(std::optional<failure> why, time_point now);
    void begin_to_leave(time_point now);
    void begin_anew(time_point now);
    void close_release();
    void end(time_point now);
    time_point judge_answers(time_point now);
    time_point judge_split(time_point now);
    time_point judge_wait(time_point now);
    time_point judge_lease(time_point now);
    time_point judge_extension(time_point now);
    time_point judge_release(time_point now);
    time_point judge_contact(time_point now);

    // claim_speech.hpp
    time_point speak_if_due(std::size_t index, time_point now);
    question attempt(const seat& at, milliseconds lease, time_point now) const;
    question while_waiting(std::size_t index, time_point now) const;
    question while_held(const seat& at, time_point now) const;
    question while_leaving(const seat& at, time_point now) const;
    void send(seat& at, question asking);
    void hear(const question& asking, const answer& got, time_point now);
    void read_failure(seat& at, const question& asking, failure why, time_point now);
    void read_reply(seat& at, const question& asking, const reply& got, time_point now);
    void read_busy(seat& at, const question& asking, const reply& got, time_point now);
    void read_release(seat& at, std::int64_t got, time_point now);
    void hold(seat& at, const question& asking, time_point now);
    time_point renewal_after(const seat& at, time_point sent) const;
    void note_repeated_release(seat& at, bool is_repeated);

    context& home_;
    std::shared_ptr<const terms> kind_;
    request asked_;
    std::string token_;
    std::vector<seat> seats_;
    claimant* owner_ = nullptr;
    std::unique_ptr<failure> error_;
    std::optional<holder> holder_;
    std::optional<std::uint64_t> open_release_;
    question extension_;
    time_point valid_until_{}; // enough seats are ours until then
    time_point entered_at_ = never;
    time_point renewals_from_{};  // all seats renew together, at multiples of their interval from here
    time_point renewals_until_{}; // and make the lease valid until then at most
    time_point keep_until_{};     // the min_hold
    time_point split_ends_ = never;
    time_point left_at_{};
    std::int64_t ticket_ = 0; // the time of day at which the wait began, in us
    std::uint64_t fence_ = 0;
    std::uint64_t attempts_ = 0;
    std::size_t next_key_ = 0; // the first that we do not hold
    unsigned round_ = 0;       // how many tokens this wait has used before
    int open_scripts_ = 0;
    phase phase_ = phase::waiting;
    loss_reason lost_ = loss_reason::none;
    bool was_forgotten_ = false; // by the servers, so that a key that is ours again proves nothing
    bool is_endangered_ = false;
    bool is_cut_off_ = false;
    bool has_waited_ = false;
    bool has_looked_for_deadlock_ = false;
};

inline claim::claim(context& home, std::shared_ptr<const terms> kind, const request& asked, std::string token,
                    std::int64_t ticket)
    : home_{home}
    , kind_{std::move(kind)}
    , asked_{asked}
    , token_{std::move(token)} {
    if (token_.empty()) {
        std::array<std::byte, detail::token_digits / 2> random{};
        home.random_octets(random);
        ticket_ = ticket != 0 ? ticket : home.time_of_day().time_since_epoch() / std::chrono::microseconds{1};
        const std::chrono::system_clock::time_point asked_at{std::chrono::microseconds{ticket_}};
        token_ = detail::make_token(random, kind_->owner.empty() ? home.label : kind_->owner, asked_at);
    }
    const bool sets = asked.begins_with_set && asked.how != manner::adopt && kind_->room == 1 && !kind_->is_fenced;
    seats_.reserve(home.links.size() * kind_->keys.size());
    for (const auto& server : home.links) {
        for (const auto& key : kind_->keys) {
            seats_.push_back({.server = server.get(), .names = &key, .is_past_set = !sets});
        }
    }
}

inline void claim::start(context& home, claimant& owner, std::shared_ptr<const terms> kind, const request& asked,
                         time_point now, std::string token) {
    const auto made = std::make_shared<claim>(home, std::move(kind), asked, std::move(token));
    made->enroll();
    made->owner_ = &owner;
    owner.current = made;
    made->ring(now);
}

inline void claim::release(context& home, const context::past_lease& lease, const link* server, bool is_needed,
                           time_point now, claimant* owner) {
    const auto made = std::make_shared<claim>(home, lease.kind, request{}, lease.token);
    for (seat& each : made->seats_) {
        each.has_trace = server == nullptr || each.server == server;
        each.left_until = lease.left_until;
    }
    made->keep_until_ = lease.keep_until;
    made->enroll();
    made->begin_to_leave(now);
    if (!is_needed) {
        made->close_release();
    }
    if (owner != nullptr) {
        made->owner_ = owner;
        owner->current = made;
    }
    home.schedule->set(*made, now);
}

inline void claim::enroll() {
    home_.claims.emplace(token_, shared_from_this());
    home_.seats += seats_.size();
}

inline void claim::tell(news what, time_point now) {
    if (owner_ != nullptr) {
        owner_->hear(*this, what, now);
    }
}

/// Answers and calls only change a seat and set the timer, so a thousand of them are judged once.
inline void claim::ring(time_point now) {
    if (phase_ == phase::gone) {
        return;
    }
    const auto alive = shared_from_this();
    time_point next = never;
    if (phase_ < phase::leaving) {
        count_votes(now);
    }
    if (phase_ == phase::waiting) {
        next = judge_answers(now);
    }
    if (phase_ == phase::held) {
        next = judge_lease(now);
    }
    for (std::size_t i = 0; i < seats_.size() && phase_ != phase::gone; ++i) {
        next = std::min(next, speak_if_due(i, now));
    }
    if (phase_ == phase::waiting) {
        next = std::min(next, judge_wait(now));
    } else if (phase_ == phase::held) {
        next = std::min(next, judge_extension(now));
    } else if (phase_ == phase::leaving) {
        next = std::min(next, judge_release(now));
    }
    if (kind_->is_observed && !is_released()) {
        next = std::min(next, judge_contact(now));
    }
    home_.schedule->set(*this, phase_ == phase::gone ? never : next);
}

} // namespace distlock::inline v0_2::engine
