// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/rate_limit.hpp"
#include "distlock/detail/sleeper.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/kept_releases.hpp"
#include "distlock/transport/question.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <new>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace distlock::detail {

/// The commands of one connection that have no reply yet, in their order. Decides what is sent next, which command a reply belongs to, and what
/// happens to the commands when the connection breaks. Does no I/O, never waits, and cannot fail while it handles an error.
///
/// | the question is    | the stream breaks                  | there is no connection | the server refuses it        |
/// | ------------------ | ---------------------------------- | ---------------------- | ---------------------------- |
/// | not sent           | is sent over the next connection   | errc::unreachable      | -                            |
/// | sent               | errc::unknown_outcome              | -                      | the refusal is its reply     |
/// | a release          | the same, and is sent again        | waits                  | the same, and is sent again  |
///
/// (This is one long class because each event moves commands between the same lists, and their order has to survive that.)
template <threading_clock Clock>
class question_queue {
public:
    using time_point = lease_clock::time_point;
    using question_type = question<Clock>;
    using handle = std::shared_ptr<question_type>;
    using words = std::shared_ptr<const std::string>;

    /// The caller has to hold `monitor` in every call.
    /// `moves`: after a failover the next server may not know the last releases, so they are sent to it too.
    explicit question_queue(calling_mutex<Clock>& monitor, bool moves = false) noexcept
        : monitor_{monitor}
        , keeps_releases_{moves} {}

    bool empty() const noexcept { return unsent_.empty() && asked_.empty() && !kept_.are_pending(); }
    bool has_unsent() const noexcept { return !unsent_.empty() || !refused_.empty() || kept_.is_repeating(); }
    /// True if there is one from before `when`, or a release that the server has refused for now, or may not know.
    bool has_any_before(time_point when) const noexcept {
        const auto is_old = [when](const question_type* first) { return first != nullptr && first->asked_at < when; };
        return !refused_.empty() || kept_.are_pending() || is_old(unsent_.first()) || is_old(asked_.first());
    }
    void add(handle one) noexcept {
        one->asked_at = Clock::now();
        repeat_refused(one->asked_at);
        searched_for_ = one->is_release ? 0 : searched_for_;
        unsent_.push_back(std::move(one));
    }
    /// Called when the reply to a command that was sent is not wanted any more, or will never come.
    void note_abandoned(question_type& which) noexcept {
        which.is_wanted = which.is_release;
        abandoned_ += which.takes_a_lock ? 1 : 0;
    }
    /// Removes a command that has not been sent, so that it never will be. It fails with errc::unreachable.
    void withdraw(question_type& which, const words& why) noexcept {
        settle(unsent_.take(which), errc::unreachable, why);
    }

    // ---- sending

    /// Queues releases again that the server has refused, if the last of them was sent more than 100 ms ago.
    void repeat_refused(time_point now) noexcept {
        if (now - refused_at_ > between_repetitions) {
            repeat_some_refused(now);
        }
    }
    void repeat_all_refused() noexcept {
        while (!refused_.empty()) {
            repeat_one_refused();
        }
    }

    /// Sends the unanswered releases again that went by hash, the first of each script with its text. For the very end, when no reply is read any
    /// more: the server may have forgotten a script meanwhile.
    void repeat_those_by_hash() {
        texts_under_way_.clear();
        for (auto* each = asked_.first(); each != nullptr; each = each->next.get()) {
            if (each->was_sent_by_hash) {
                append(*each);
            }
        }
    }

    /// True if some releases were carried out that a next master may not know.
    bool has_kept() const noexcept { return !kept_.empty(); }
    /// True if a release waits to be repeated because the server has refused it.
    bool has_refused() const noexcept { return !refused_.empty(); }
    /// True if there is a release in any state.
    bool has_releases() const noexcept {
        const auto has_one = [](const question_type* each) {
            while (each != nullptr && !each->is_release) {
                each = each->next.get();
            }
            return each != nullptr;
        };
        return has_kept() || kept_.is_repeating() || !refused_.empty() || has_one(unsent_.first()) ||
               has_one(asked_.first());
    }

    /// Called after each login.
    void note_login(bool is_another_server, bool forbids_hashes) noexcept {
        shares_texts_ = shares_texts_ && !forbids_hashes;
        kept_.note_login(is_another_server);
    }

    /// Returns what has to be sent now; empty if there is nothing. `only_releases`: everything else has to wait. `no_scripts`: why the server runs no
    /// scripts for us. We could not release a lock then, so commands that take one are not sent, and fail with that text.
    std::string_view next_octets(std::uint64_t stream, bool only_releases, const std::string& no_scripts) noexcept {
        if (gone_ == out_.size()) {
            fill(stream, only_releases, no_scripts);
        }
        return std::string_view{out_}.substr(gone_);
    }
    void note_gone(std::size_t count) noexcept {
        gone_ += count;
        moved_at_ = count > 0 ? Clock::now() : moved_at_;
    }
    /// Since when the server has accepted nothing of next_octets().
    time_point moved_at() const noexcept { return moved_at_; }

    // ---- answers

    /// The command that the next reply belongs to; nullptr if there is none.
    const question_type* oldest() const noexcept { return asked_.first(); }

    /// Gives a reply to its command. `is_last_octet`: no data has arrived behind this reply. Returns false if the server has sent more than we have
    /// asked for: then this reply may belong to a different command, too.
    bool take_answer(reply got, bool is_last_octet, time_point now) noexcept {
        if (asked_.empty()) {
            return false;
        }
        auto& oldest = *asked_.first();
        const bool is_last = &oldest == asked_.last() && oldest.is_answered_next();
        if (is_last && !is_last_octet) {
            return false;
        }
        if (!oldest.hear(std::move(got))) {
            return true;
        }
        auto whose = asked_.take(oldest);
        // A server that pauses writes still answers other commands.
        if (asked_.empty() && (whose->takes_a_lock || whose->is_release)) {
            abandoned_ = 0;
        }
        kept_.note_answered(*whose, now);
        kept_.forget(whose->sent_at);
        if (!whose->was_sent_by_hash) {
            std::erase(texts_under_way_, whose->script);
            was_text_refused_ = was_text_refused_ || (whose->script != nullptr && whose->coming.is_error());
        } else if (whose->coming.is_error() &&
                   protocol::remedy_for(whose->coming.text()) == protocol::remedy::whole_text) {
            // A server that has refused the text cannot know its hash; but only once, or it may refuse that text for ever. Otherwise EVALSHA is
            // forbidden, or a proxy leads to several servers.
            shares_texts_ = shares_texts_ && was_text_refused_ && !std::exchange(whose->has_missed_text, true) &&
                            protocol::has_code(whose->coming.text(), "NOSCRIPT");
            whose->sent_at = {};
            unsent_.push_back(std::move(whose));
            return true;
        }
        const bool is_second_try = whose->is_settled();
        if (is_second_try && !whose->coming.is_error()) {
            repeat_all_refused();
        } else if (whose->is_release ? whose->coming.is_integer(1) : whose->takes_a_lock && !whose->coming.is_error()) {
            note_write(now);
        }
        if (whose->is_release) {
            refusal_ = whose->coming.is_error() ? protocol::temporary_code(whose->coming.text()) : std::string_view{};
            // A proxy's other shards may be well, so its errors only count once the releases pile up.
            constexpr std::size_t many = 1000;
            if (protocol::is_from_a_proxy(whose->coming) && refused_.size() + asked_.size() + unsent_.size() >= many) {
                refusal_ = "an error from a proxy";
            }
            whose->lacks_a_right = whose->coming.is_error() && protocol::lacks_a_right(whose->coming.text());
            if (whose->lacks_a_right) {
                give_up_forbidden(whose->coming.text(), now);
            }
        }
        if (whose->found_no_key && whose->coming.is_integer(-1)) { // the new owner may be the same lock object
            whose->coming = reply::integer(0);
        }
        if (whose->was_sent_early && !whose->coming.is_integer(1) && !std::exchange(whose->was_repeated, true)) {
            // This release may have overtaken an older command on the previous connection. That connection is closed by now, so release again.
            // Once is enough, and a backlog that outlasts each connection would otherwise never shrink.
            whose->found_no_key = whose->coming.is_integer(0);
            whose->sent_at = {};
            unsent_.push_back(std::move(whose));
        } else if (whose->is_release && whose->coming.is_error() &&
                   !protocol::has_code(whose->coming.text(), "MOVED") &&
                   !(whose->undoes && whose->undoes->was_in_vain()) &&
                   protocol::may_release_later(whose->coming.text(), now - whose->asked_at)) {
            whose->settle({}, nullptr, monitor_);
            refused_at_ = std::exchange(whose->sent_at, {});
            refused_.push_back(std::move(whose));
            repeat_refused(now); // nobody may have read the refusal for a while
        } else if (whose->is_release && keeps_releases_) {
            whose->settle({}, nullptr, monitor_);
            whose->asked_at = now;
            whose->octets.shrink_to_fit();
            kept_.keep(std::move(whose));
        } else {
            settle(std::move(whose), {}, nullptr);
        }
        return true;
    }

    /// How the server or its proxy has refused the latest release for now, for messages, as long as that is still to be repeated; otherwise empty.
    std::string_view refusal() const noexcept { return empty() && refused_.empty() ? std::string_view{} : refusal_; }

    // ---- errors

    /// Returns how many octets were sent from the oldest unanswered attempt on, if they had better never arrive: the attempt might get through
    /// without its undo. Returns 0 if there is no attempt, or a release that is needed anyway: one more than there are attempts ahead of it.
    std::size_t needless_octets() const noexcept {
        std::size_t count = 0;
        int to_undo = 0;
        std::string_view last_release; // an undo may be sent twice
        for (const auto* each = asked_.first(); each != nullptr; each = each->next.get()) {
            to_undo += each->takes_a_lock ? 1 : 0;
            if (each->is_release && std::exchange(last_release, each->octets) != each->octets && --to_undo < 0) {
                return 0;
            }
            count += count > 0 || each->takes_a_lock ? each->sent_size : 0;
        }
        return count - std::min(count, out_.size() - gone_); // another thread may be about to send the undo
    }

    /// Called when the connection has broken; `by_server`: the other side has ended it. Returns true if the server may still carry out some of
    /// what was sent.
    bool lose_stream(errc failure, const words& why, bool by_server) noexcept {
        // Attempts that are held back would be held back on the next connection too, for as long as writes are paused.
        const bool ends_attempts = is_far_behind();
        refused_up_to_ = nullptr;
        for (auto rest = out_.size() - gone_; !asked_.empty() && rest >= asked_.last()->sent_size;) {
            rest -= asked_.last()->sent_size; // the server has not seen an octet of it
            asked_.last()->sent_at = {};
            asked_.last()->set_stream(0);
            unsent_.push_front(asked_.take(*asked_.last()));
        }
        // And releases go first after a reconnect, so an attempt that is not wanted any more would come after its undo.
        for (auto* next = unsent_.first(); next != nullptr;) {
            if (auto& each = *std::exchange(next, next->next.get());
                !each.is_wanted || (ends_attempts && each.takes_a_lock)) {
                withdraw(each, why);
            }
        }
        out_.clear();
        gone_ = 0;
        texts_under_way_.clear();
        const bool has_unanswered = !asked_.empty();
        auto newer = std::exchange(unsent_, {}); // the releases go in front of these
        // The next server may accept them. But if it is the same one, each refused call brings a new connection.
        if (!refused_.empty()) {
            repeat_one_refused();
            repeat_some_refused(Clock::now());
        }
        chain<question_type> repetitions;
        while (!asked_.empty()) {
            auto each = asked_.take_first();
            note_abandoned(*each);
            if (each->is_release && !(by_server && is_cut_too_often(*each))) {
                // Its caller gets the error, not the reply to the repetition: if this attempt has freed the lock, that reply says "not yours".
                each->settle(failure, why, monitor_);
                allow_for_size(*each);
                each->octets.shrink_to_fit(); // an outage can leave thousands
                each->sent_at = {};
                auto& waits_in = each->was_kept ? repetitions : unsent_;
                waits_in.push_back(std::move(each));
            } else {
                settle(std::move(each), failure, why);
            }
            if (failure == errc::protocol) { // only the oldest got the invalid reply; the others got none
                failure = errc::unknown_outcome;
            }
        }
        kept_.lose_stream(std::move(repetitions));
        unsent_.append(std::move(newer));
        return has_unanswered;
    }

    /// Called when an attempt to connect has failed. The commands that wait for a connection fail with `why`, or with the server's `answer` to the
    /// login. But if the attempt began 50 ms or more before a command was queued, it says nothing about the present, and that command waits for the
    /// next attempt.
    void refuse_unsent(const reply& answer, std::optional<errc> failure, const words& why,
                       time_point begun_at) noexcept {
        constexpr std::chrono::milliseconds long_before{50};
        const auto latest = begun_at + long_before;
        for (auto* next = refused_up_to_ != nullptr ? refused_up_to_->next.get() : unsent_.first(); next != nullptr;) {
            auto& each = *std::exchange(next, next->next.get());
            if (each.asked_at < latest) {
                each.was_refused = true;
                if (!each.is_release) {
                    each.coming = copy_of(answer);
                    settle(unsent_.take(each), failure, why);
                } else if (each.before == refused_up_to_) {
                    refused_up_to_ = &each;
                }
            }
        }
    }

    /// Called by a thread that is going to sleep at `bell` until its command is settled, or until wake_last().
    void note_sleeper(question_type& its, std::shared_ptr<sleeper<Clock>> bell) noexcept {
        its.bell = std::move(bell);
        may_have_sleepers_ = true;
    }
    /// Wakes one sleeping thread: the one with the newest command, because it has to wait longest.
    void wake_last() noexcept {
        if (!may_have_sleepers_) { // or each command would search a backlog of thousands
            return;
        }
        for (const auto* const some : {&unsent_, &asked_}) {
            for (const auto* each = some->last(); each != nullptr; each = each->before) {
                if (each->bell) {
                    monitor_.call(each->bell);
                    return;
                }
            }
        }
        may_have_sleepers_ = false;
    }

private:
    static constexpr std::chrono::milliseconds between_repetitions{100};

    /// Queues the oldest refused release again. But those of an earlier master go in portions.
    void repeat_one_refused() noexcept {
        auto release = refused_.take_first();
        if (release->was_kept) {
            kept_.repeat(std::move(release));
        } else {
            unsent_.push_back(std::move(release));
        }
    }

    /// An outage can leave thousands, so they take turns until the server accepts one.
    void repeat_some_refused(time_point now) noexcept {
        while (!refused_.empty() && repetitions_.next() <= now) {
            repetitions_.note_event(now);
            repeat_one_refused();
        }
    }

    /// Called when a right is still missing. Gives up releases that have waited long enough for one, without sending them again: a busy program adds
    /// them faster than they take turns.
    void give_up_forbidden(std::string_view refusal, time_point now) noexcept {
        while (!refused_.empty() && refused_.first()->lacks_a_right &&
               !protocol::may_release_later(refusal, now - refused_.first()->asked_at)) {
            settle(refused_.take_first(), {}, nullptr);
        }
    }

    /// The server takes writes again, and no other command may follow. But a refusal may be about one key, so not every write repeats the releases.
    void note_write(time_point now) noexcept {
        if (!refused_.empty() && now - hurried_at_ > between_repetitions) {
            hurried_at_ = now;
            repeat_some_refused(now);
        }
    }

    /// Each attempt that is abandoned leaves an undo. If more attempts followed, these would pile up while writes are paused, and could keep a slow
    /// network full for good. So new attempts wait until the server has answered everything.
    bool is_far_behind() const noexcept {
        constexpr std::size_t many = 100;
        return abandoned_ >= many && !asked_.empty();
    }

    // NOLINTNEXTLINE(performance-unnecessary-value-param): it takes the caller's handle and lets go of it
    void settle(handle which, std::optional<errc> failure, const words& why) noexcept {
        which->settle(failure, why, monitor_);
        which->was_freed.store(true, std::memory_order_release);
    }

    static reply copy_of(const reply& answer) noexcept {
        try {
            return answer;
        } catch (const std::bad_alloc&) {
            return reply::error({});
        }
    }

    /// Releases bring their script along, because nobody may be left to read the answer NOSCRIPT. But a backlog of them would fill the network, so
    /// those behind an unanswered one with the same script go by its hash.
    void append(question_type& next) {
        was_text_refused_ = was_text_refused_ && !asked_.empty();
        const bool is_under_way = std::ranges::count(texts_under_way_, next.script) > 0;
        texts_under_way_.reserve(texts_under_way_.size() + 1); // nothing may fail once the command is appended
        next.append_to(out_, is_under_way && shares_texts_);
        if (next.script != nullptr && !is_under_way) {
            texts_under_way_.push_back(next.script);
        }
    }

    /// Counts a broken connection against a large release. A server closes the connection if a command exceeds one of its limits, such as
    /// maxmemory-clients (redis.conf). To repeat that one for ever would keep all other commands from the server.
    static bool is_cut_too_often(question_type& unanswered) noexcept {
        constexpr std::size_t large = 65'536;
        constexpr std::uint32_t most_cuts = 3;
        return unanswered.octets.size() >= large && ++unanswered.cuts == most_cuts;
    }

    /// A slow network may need longer than the time-out for the release of a large multi_lock, which would then break every connection in turn.
    /// But more patience also delays the notice of a dead connection, so it is limited by the size.
    static void allow_for_size(question_type& unanswered) noexcept {
        constexpr std::size_t octets_per_second = 32'768;
        if (unanswered.patience < std::chrono::seconds{unanswered.octets.size() / octets_per_second}) {
            unanswered.patience *= 2;
        }
    }

    /// A release is never held back, because its caller may not stay to send it.
    bool is_held_back(const question_type& next) const noexcept {
        return !next.is_release && (kept_.go_first(moved_at_) || (next.takes_a_lock && is_far_behind()));
    }

    /// Joins unsent commands, so that they are sent together. Not too many, because even a slow network has to take them within one time-out.
    void fill(std::uint64_t stream, bool only_releases, const std::string& no_scripts) noexcept {
        out_.clear();
        gone_ = 0;
        moved_at_ = Clock::now();
        if (only_releases &&
            searched_for_ == stream) { // after an outage thousands of commands wait, and each would search all of them
            return;
        }
        refused_up_to_ = nullptr;
        constexpr std::size_t enough = 65'536;
        const auto awaits_login = [only_releases](const question_type& each) {
            return only_releases && (!each.is_release || each.cuts > 0); // only a real server's cuts should count
        };
        auto* at = unsent_.first();
        while (out_.size() < enough) {
            while (at != nullptr && awaits_login(*at)) {
                at = at->next.get();
            }
            if (!kept_.has_next() && (at == nullptr || is_held_back(*at))) {
                break;
            }
            auto next = kept_.has_next() ? kept_.take_next() : unsent_.take(*std::exchange(at, at->next.get()));
            if (awaits_login(*next)) { // a kept one
                unsent_.push_front(std::move(next));
                continue;
            }
            try {
                if (next->takes_a_lock && !no_scripts.empty()) {
                    next->coming = reply::error(no_scripts);
                    settle(std::move(next), {}, nullptr);
                    continue;
                }
                append(*next);
            } catch (const std::bad_alloc&) {
                settle(std::move(next), errc::unreachable, nullptr);
                continue;
            }
            next->note_sent(moved_at_, stream);
            kept_.note_sent(*next);
            next->was_sent_early = only_releases;
            asked_.push_back(std::move(next));
        }
        searched_for_ = at == nullptr ? stream : 0;
    }

    calling_mutex<Clock>& monitor_;
    chain<question_type> unsent_;
    chain<question_type> asked_;                           // sent, but not answered
    chain<question_type> refused_;                         // releases to be sent again
    std::size_t abandoned_ = 0;                            // attempts, since the server last had caught up
    std::uint64_t searched_for_ = 0;                       // this stream has got all releases that were unsent
    std::string_view refusal_;                             // of the latest release: a string literal
    std::vector<const protocol::script*> texts_under_way_; // of releases in asked_
    // unsent_ begins with releases up to this one that refuse_unsent() has seen. In an outage each of thousands would search all the others.
    const question_type* refused_up_to_ = nullptr;
    bool shares_texts_ = true;
    bool was_text_refused_ = false; // since the server last had answered everything
    bool may_have_sleepers_ = false;
    bool keeps_releases_;
    kept_releases<Clock> kept_;
    std::string out_; // what is being sent; `gone_` octets of it have been
    std::size_t gone_ = 0;
    time_point moved_at_{};
    time_point refused_at_{};
    rate_limit repetitions_{std::chrono::milliseconds{3}, 1000}; // see repeat_some_refused()
    time_point hurried_at_{};                                    // see note_write()
};

} // namespace distlock::detail
