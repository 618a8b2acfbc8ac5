// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/exchange_time.hpp"
#include "distlock/detail/limits.hpp"
#include "distlock/engine/exchange.hpp"
#include "distlock/engine/old_keys.hpp"
#include "distlock/engine/quorum_patience.hpp"
#include "distlock/engine/voter.hpp"
#include "distlock/engine/votes.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/redlock.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <type_traits>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Sends a lock's commands to several masters at once. A round ends as soon as its result is certain, so a silent master does not
/// delay a majority that agrees. Only an extension waits for it, until it has been silent for `patience`, because its key may have to be
/// restored. For one thread at a time. (This is one long class because all stages of a round share its votes and its time limits.)
template <parallel_connection Conn, clock_source Clock>
class ballot {
public:
    using time_point = lease_clock::time_point;
    using milliseconds = std::chrono::milliseconds;

    /// Several ballots over the same masters can each have a command under way.
    static constexpr bool can_overlap = !std::is_reference_v<typename channel<Conn>::type>;

    /// A master that has not answered after `patience` counts as a vote against the command.
    ballot(std::span<Conn* const> masters, std::shared_ptr<quorum_patience> patience)
        : of_quorum_{std::move(patience)}
        , votes_{masters.size()}
        , address_{std::to_string(masters.size()) + " masters"} {
        for (std::size_t i = 0; i < masters.size(); ++i) {
            masters_.emplace_back(*masters[i], votes_.all[i], patience_);
        }
    }
    ballot(const ballot&) = delete;
    ballot& operator=(const ballot&) = delete;
    ~ballot() = default;

    /// Sends `command` to all masters and returns the reply that most of them gave, or the largest if the replies are numbers. Without a
    /// majority it returns nil, 0 or -1 if too many masters said so, or an error reply if too many refused. Otherwise it sets
    /// errc::unreachable (nothing was sent to any master) or errc::unknown_outcome, and last_error() has a table.
    /// An acquire is not sent while too few masters are connected and others are still connecting.
    /// An extension that most masters have confirmed also restores the key on masters that have lost it or never had it. A master that
    /// could not be reached for a release gets it as soon as possible.
    reply ask(protocol::command& command, time_point deadline, std::error_code& ec) {
        const bool is_undo = left_parts_; // a waiter must not miss its turn over that
        begin(command, deadline);
        while (!go_on()) {
            wait();
        }
        if (const auto freed = votes_.count(vote::state::yes);
            can_hand_over && protocol::redlock::gives_back(command) && !is_undo && !ec_ && freed > 0) {
            // A new connection repeats the release. A master that is away is only worth the wait if no majority is free: our key there and another
            // old one could keep everybody out.
            wait_for_connections(begun_, deadline, [&](auto& each) {
                return each.may_hold() && !each.is_asked() && (freed < votes_.needed() || each.expects_to_reconnect());
            });
        }
        return result(ec);
    }

    /// The same for any command. (If a master does not know a script, that counts as an error reply.)
    reply execute(std::span<const std::string_view> argv, time_point deadline, std::error_code& ec) {
        protocol::command command{argv};
        return ask(command, deadline, ec);
    }

    /// The steps of ask(), for callers that have several ballots at once. `command` must live until go_on() has returned true.
    /// @{
    void begin(protocol::command& command, time_point deadline) {
        command_ = &command;
        deadline_ = deadline;
        begun_ = Clock::now();
        stage_ = stage::voting;
        holds_back_ = protocol::redlock::grants(command);
        if (command.is(protocol::redlock::acquire_in_turn_script)) {
            key_ = std::hash<std::string_view>{}(command.argv()[3]);
            obstacle_ = obstacle(); // or each thread would keep the lock idle in turn, while it finds out the same
        }
        set_patience(of_quorum_->at(begun_));
        const auto others = std::ranges::count_if(masters_, [](auto& each) { return !each.wants_rest(); });
        const bool may_rest = std::cmp_greater_equal(others, votes_.needed());
        for (auto& each : masters_) {
            each.begin(command, may_rest, begun_ + (std::max(deadline, begun_) - begun_) / 2);
        }
    }
    /// Sends and reads as much as possible without waiting. Returns true once the round is over.
    bool go_on() {
        holds_back_ = holds_back_ && awaits_a_majority();
        if (!holds_back_) {
            for (auto& each : masters_) {
                each.go_on(*command_);
            }
        }
        const auto now = Clock::now();
        looked_at_ = now;
        if (stage_ == stage::voting && (is_decided(open(now)) || now >= deadline_ || now >= stops_at())) {
            stage_ = stage::last_moment;
            if (votes_.count(vote::state::yes) >= votes_.needed()) {
                of_quorum_->agreed(begun_, now);
                // The deadline may be the end of the lease, and then the result would come too late. But use over half of the time: a watchdog
                // gives a round twice as long as the last one took, and that has to grow until a far master can join.
                deadline_ -= (std::max(deadline_, now) - now) / 4;
                for (auto& each : masters_) {
                    each.follow_quorum(*command_);
                }
            }
            until_ = std::min(deadline_, now + moment());
        }
        if (stage_ == stage::last_moment && (now >= until_ || !deserves_a_moment())) {
            if (is_extended() && deserves_a_moment()) {
                of_quorum_->for_extensions.was_in_vain(now);
            }
            count();
        }
        if (stage_ == stage::restoring) {
            const auto is_busy = [this](auto& each) { return each.restore(*command_); };
            if (std::ranges::count_if(masters_, is_busy) == 0 || now >= deadline_) {
                stage_ = stage::over;
            }
        }
        return stage_ == stage::over;
    }
    /// Waits until go_on() may get any further.
    void wait() {
        waiting_.clear();
        auto until = stage_ == stage::last_moment ? until_
                     : stage_ == stage::voting    ? std::min(deadline_, stops_at())
                                                  : deadline_;
        for (auto& each : masters_) {
            if (each.is_asked() || each.is_connecting()) {
                waiting_.push_back(&each.connection());
            }
            // A limit that has passed since go_on() still counts, because go_on() has not acted on it.
            if (const auto limit = waits_until(each); limit > looked_at_) {
                until = std::min(until, limit);
            }
        }
        master::wait_any(std::span<master* const>{waiting_}, until);
    }
    /// What the masters have decided; see ask().
    reply result(std::error_code& ec) {
        ec = ec_;
        return std::move(result_);
    }
    /// @}

    /// True if the last command tried to acquire the lock and failed, but some master may hold it for us.
    bool left_parts() const noexcept { return left_parts_; }
    /// True if some master may have carried out the last command without saying so, or may still do it.
    bool is_outstanding() const noexcept { return votes_.lack_an_answer() || votes_.have_an_unclear_error(); }
    /// True if some master does hold it for us, and as far as we know no other owner has a quorum.
    bool is_split() const noexcept { return is_split_; }
    /// Whether a quorum has granted the last acquire. If its answers were lost or late, its undo may show more.
    granted last_acquire() const noexcept { return votes_.last_acquire(); }
    /// If we cannot win because some masters do not answer, and another one has had the same key for twice the patience, returns the hash of that
    /// key; otherwise 0. A rival would have given its vote back by now. Clients that reach more masters than we do may still be able to win.
    /// It is enough if another ballot of the quorum has found that out for our key.
    std::int64_t obstacle() const noexcept { return obstacle_ != 0 ? obstacle_ : of_quorum_->obstacle.at(key_); }
    /// From when the waiters of this quorum for our key may have a place again. They share their connections and their user, so what has
    /// wasted the turns of one would waste those of all others, one after the other.
    /// @{
    time_point no_place_until() const noexcept { return of_quorum_->no_place_until.at(key_); }
    void take_no_place_until(time_point when) noexcept { of_quorum_->no_place_until.note(key_, when); }
    /// @}

    /// The masters' connections can send a release again if necessary.
    static constexpr bool can_hand_over = voter<Conn, Clock>::entrusts;
    /// Sends a release to all masters that may hold the lock, and does not wait for their answers.
    void hand_over(protocol::command& release) {
        begin(release, Clock::now());
        for (auto& each : masters_) {
            each.go_on(release);
        }
        stage_ = stage::over;
    }

    /// See exchange. Each master gets a share of the time, so that a silent one does not use it all. Also goes on connecting, and returns false
    /// while that is under way: a round ends before a far master is connected, so that master would never join a lease.
    bool settle_releases(time_point until)
        requires(exchange<Conn>::settles_releases)
    {
        bool are_settled = true;
        auto left = std::ssize(masters_);
        for (auto& each : masters_) {
            const auto now = Clock::now();
            const auto share = (std::max(until, now) - now) / left--;
            are_settled = each.connection().settle_releases(now + share) && are_settled;
            are_settled = each.connection().ready(now) != readiness::later && are_settled;
        }
        return are_settled;
    }

    /// Waits for masters that are connecting, unless that has just been in vain. Ends a second after `since` at the latest.
    void finish_connecting(time_point since) {
        wait_for_connections(since, time_point::max(), [](const auto&) { return true; });
    }

    /// See exchange. One master is enough to make these true.
    /// @{
    bool may_move() const noexcept { return std::ranges::any_of(masters_, &voter<Conn, Clock>::may_move); }
    bool has_moved(time_point until) {
        return std::ranges::count_if(masters_, [until](auto& each) { return each.has_moved(until); }) > 0;
    }
    /// @}

    /// From now on a requested stop ends the wait for replies. `stop` must live until the next call; nullptr: no stop.
    void obey(const std::stop_token* stop) noexcept { stop_ = stop; }

    void drop() {
        for (auto& each : masters_) {
            each.connection().drop();
        }
    }
    /// The number of masters, such as "3 masters"; last_error() names them.
    std::string_view address() const noexcept { return address_; }
    /// Each master's answer to the last command, as text; empty if a majority agreed.
    std::string_view last_error() const noexcept { return table_; }

private:
    using master = std::remove_reference_t<typename channel<Conn>::type>;

    // How long an undecided round waits for masters that are connecting.
    static constexpr std::chrono::seconds longest_connecting{1};

    enum class stage : std::uint8_t { voting, last_moment, restoring, over };

    void set_patience(milliseconds time) noexcept {
        patience_ = time;
        for (auto& each : masters_) {
            each.allow(time);
        }
    }

    /// Goes on connecting. An acquire is held back until a majority can be asked, or nobody is connecting any more. Otherwise a client that
    /// is cut off would keep its few votes meanwhile, from all those that can win.
    bool awaits_a_majority() {
        const auto ready = std::ranges::count_if(masters_, [this](auto& each) { return each.get_ready(*command_); });
        return std::cmp_less(ready, votes_.needed()) &&
               std::ranges::any_of(masters_, &voter<Conn, Clock>::is_connecting);
    }

    bool is_stopped() const noexcept { return stop_ != nullptr && stop_->stop_requested(); }
    /// Returns when a requested stop ends the round. That is at once, but a release or a renewal gets the time that the masters usually need: we
    /// want to know that nothing is left there, or still on its way.
    time_point stops_at() const {
        const auto usual = std::max<lease_clock::duration>(2 * latest_round_, shortest_exchange);
        const bool needs_answer = protocol::redlock::gives_back(*command_) || protocol::redlock::extends(*command_);
        return !is_stopped() ? time_point::max() : needs_answer ? begun_ + usual : begun_;
    }

    /// A waiter with an obstacle hears out a round that it has lost: only then does it know whether the obstacle still keeps it from a quorum.
    bool hears_out() const noexcept {
        return obstacle_ != 0 && protocol::redlock::grants(*command_) &&
               votes_.count(vote::state::yes) < votes_.needed();
    }
    bool is_decided(std::size_t open) const noexcept {
        return hears_out() ? open == 0 : votes_.is_decided(*command_, open);
    }

    /// Returns how many masters may still answer in time.
    std::size_t open(time_point now) const {
        return static_cast<std::size_t>(
            std::ranges::count_if(masters_, [&](const auto& each) { return now < waits_until(each); }));
    }
    /// Returns until when to wait for a master, or a time in the past if we do not wait for it.
    time_point waits_until(const voter<Conn, Clock>& one) const noexcept {
        if (stage_ == stage::restoring) {
            return one.is_asked() ? one.late_at() : time_point{};
        }
        const auto answers = votes_.count(vote::state::yes) + votes_.count(vote::state::no);
        // Once most masters have answered, the others get no extra time for connecting. We could still win with their votes, but
        // meanwhile we would keep ours from other contenders. But we do wait if a lease depends on it.
        const bool is_answered = answers >= votes_.needed() && !protocol::redlock::keeps(*command_);
        const auto longest = is_answered ? begun_ + lease_clock::duration{of_quorum_->usual()} : time_point::max();
        if (one.is_asked()) {
            if (command_->is(protocol::redlock::confirm_script)) { // we have a quorum, so giving up helps no rival
                return one.answers_by();
            }
            // Only this master can outvote an old key. But if it is too slow even for a grown patience, nearer clients should go first.
            const bool meets_old_key = is_answered && (hears_out() || old_keys_.are_met(votes_));
            return std::min(meets_old_key ? begun_ + patience_ : longest, one.answers_by());
        }
        if (is_answered && one.waited_for() >= patience_) { // it is probably down
            return {};
        }
        const bool has_nothing_to_release = protocol::redlock::gives_back(*command_) && !one.may_hold() && answers > 0;
        const auto rest = std::max<lease_clock::duration>(patience_, longest_connecting - one.waited_for());
        return one.is_connecting() && !has_nothing_to_release ? std::min(longest, begun_ + rest) : time_point{};
    }

    /// As finish_connecting(), for the masters that are wanted. Ends at `deadline` too.
    template <class Wanted>
    void wait_for_connections(time_point since, time_point deadline, Wanted is_wanted) {
        if (!of_quorum_->for_split_votes.is_worth_it(Clock::now())) {
            return;
        }
        waiting_.clear();
        for (auto& each : masters_) {
            if (is_wanted(each)) {
                waiting_.push_back(&each.connection());
            }
        }
        const auto until = since + longest_connecting;
        for (auto now = Clock::now(); now < until; now = Clock::now()) {
            std::erase_if(waiting_, [now](master* each) { return each->ready(now) != readiness::later; });
            if (waiting_.empty() || now >= deadline || is_stopped()) {
                return;
            }
            master::wait_any(std::span<master* const>{waiting_}, std::min(until, deadline));
        }
        of_quorum_->for_split_votes.was_in_vain(until);
    }

    bool is_extended() const noexcept {
        return protocol::redlock::extends(*command_) && votes_.count(vote::state::yes) >= votes_.needed();
    }
    /// How long a decided round still waits for masters that are connecting. An extension takes its time, or a far master that closes idle
    /// connections would miss each one, and drop out of the lease.
    milliseconds moment() const noexcept {
        constexpr milliseconds usual{5};
        return is_extended() ? std::max(usual, of_quorum_->usual()) : usual;
    }
    /// Whether to wait a little more for masters that are still connecting, because more votes are better. A master that stays away gets
    /// this time only once, except for an extension once a second, and for the release of a lock that it may hold.
    bool deserves_a_moment() const {
        const bool gives_back = protocol::redlock::gives_back(*command_);
        return std::ranges::any_of(masters_, [&](const auto& each) {
            const bool may_be_back =
                is_extended() ? of_quorum_->for_extensions.is_worth_it(looked_at_) : each.waited_for() < moment();
            return each.is_connecting() && (may_be_back || (gives_back && each.may_hold()));
        });
    }

    void count() {
        const auto took = Clock::now() - begun_;
        for (auto& each : masters_) {
            each.end_voting(took);
        }
        const auto yes = votes_.count(vote::state::yes);
        const auto no = votes_.count(vote::state::no);
        // A lease whose votes are split still needs the slow masters.
        const auto answers = protocol::redlock::keeps(*command_) ? std::max(yes, no) : yes + no;
        if (answers >= votes_.needed()) {
            latest_round_ = took;
            missed_since_ = time_point::max();
            of_quorum_->answered(begun_ + took);
        } else if (took >= patience_ && votes_.count(vote::state::asked) > 0) {
            of_quorum_->missed(begun_ + took);
            // Masters that stay slow would never answer a round in time.
            const auto since = std::min(std::exchange(missed_since_, begun_), begun_);
            if (answers + slow_masters(since) >= votes_.needed()) {
                of_quorum_->prolong(begun_ + took);
            }
        }
        const bool fails_to_take_it = yes < votes_.needed() && protocol::redlock::grants(*command_);
        left_parts_ = fails_to_take_it && (yes > 0 || votes_.lack_an_answer());
        is_split_ = fails_to_take_it && yes > 0 && !votes_.is_held();
        if (protocol::redlock::grants(*command_)) {
            note_obstacle();
        }
        // Only the slow masters can outvote an old key. Other keys count as votes, because their owners come and go.
        if (hears_out() && votes_.without_key(obstacle_) + slow_masters(std::min(old_keys_.since(obstacle_), begun_)) >=
                               votes_.needed()) {
            of_quorum_->prolong(begun_ + took);
        }
        table_ = yes >= votes_.needed() ? std::string{}
                                        : votes_.table(std::min(patience_, std::chrono::floor<milliseconds>(took)),
                                                       [this](std::size_t i) { return masters_[i].name(); });
        ec_.clear();
        result_ = votes_.merge(*command_, ec_, table_);
        stage_ = stage::over;
        if (is_extended()) {
            stage_ = stage::restoring;
            set_patience(of_quorum_->usual()); // the lease is running, and does not depend on the other masters
            protocol::redlock::allow_rejoining(*command_, 2 * patience_);
        }
    }

    /// Returns how many masters have not voted, but have shown `since` then that they are there.
    std::size_t slow_masters(time_point since) {
        return static_cast<std::size_t>(
            std::ranges::count_if(masters_, [since](auto& each) { return each.is_only_slow(since); }));
    }

    void note_obstacle() noexcept {
        old_keys_.note(votes_, looked_at_);
        const auto in_time = looked_at_ < deadline_ ? open(looked_at_) : 0; // a later answer would not help us
        const auto found = old_keys_.obstacle(votes_, in_time, looked_at_ - 2 * patience_, obstacle_);
        if (std::exchange(obstacle_, found) != 0 || found != 0) {
            of_quorum_->obstacle.note(key_, found);
        }
    }

    const std::shared_ptr<quorum_patience> of_quorum_;
    milliseconds patience_ = of_quorum_->usual(); // in this round
    votes votes_;
    old_keys old_keys_{votes_.size()};
    std::deque<voter<Conn, Clock>> masters_; // a deque, because a voter cannot be moved
    std::string address_;
    const std::stop_token* stop_ = nullptr;

    // The current round, and the result of the last one.
    protocol::command* command_ = nullptr;
    time_point begun_{};
    time_point deadline_{};
    time_point looked_at_{}; // when go_on() last checked the time limits
    time_point until_{};     // when the last moment is over
    std::vector<master*> waiting_{};
    stage stage_ = stage::over;
    bool holds_back_ = false; // see awaits_a_majority()
    reply result_{};
    std::error_code ec_{};
    lease_clock::duration latest_round_ = std::chrono::milliseconds{150}; // how long a quorum needed to answer
    time_point missed_since_ = time_point::max(); // when the last missed round began, unless one was answered since
    bool left_parts_ = false;
    bool is_split_ = false;
    std::size_t key_ = 0;       // the hash of the lock's key
    std::int64_t obstacle_ = 0; // see obstacle()
    std::string table_;
};

} // namespace distlock::detail
