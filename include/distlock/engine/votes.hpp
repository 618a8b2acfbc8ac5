// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/error.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/holder.hpp"
#include "distlock/protocol/redlock.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/reply.hpp"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::detail {

/// Whether an acquire was granted.
enum class granted : std::uint8_t { no, maybe, yes };

/// One master's answer to a command.
struct vote {
    enum class state : std::uint8_t {
        to_be_asked,
        asked,
        yes,
        no,      ///< nil, 0 or -1
        refused, ///< an error reply
        not_sent,
        no_answer,
    };
    state is = state::no_answer;
    reply answer{};
    std::string why{};                  ///< the reason for a refusal or a missing answer
    bool may_hold = false;              ///< it may hold our lock: it has answered no release since the last acquire
    granted last_acquire = granted::no; ///< as its answer has shown, however late, or the answer to its undo

    /// The number by which a master that votes against an acquire names the key that it has; 0 if it names none.
    std::int64_t key() const noexcept { return is == state::no ? answer.as_integer() : 0; }

    void become(state what, std::string_view reason = {}) {
        is = what;
        why = std::string{reason};
    }
};

/// The answers of several masters to one command, and what more than half of them agree on. No I/O.
class votes {
public:
    explicit votes(std::size_t masters)
        : all(masters) {}

    std::size_t size() const noexcept { return all.size(); }
    /// How many have to agree.
    std::size_t needed() const noexcept { return all.size() / 2 + 1; }
    std::size_t count(vote::state what) const noexcept {
        return static_cast<std::size_t>(std::ranges::count(all, what, &vote::is));
    }

    bool lack_an_answer() const noexcept { return count(vote::state::asked) + count(vote::state::no_answer) > 0; }
    /// True if an error reply does not show that an extension has left the lease as it was.
    bool have_an_unclear_error() const noexcept {
        return std::ranges::any_of(all, [](const vote& each) {
            return each.is == vote::state::refused && !protocol::ends_an_extension(each.answer.text());
        });
    }

    /// True if there is no need to wait for more answers: a majority agrees, or no majority is possible any more and most masters have
    /// answered. `open` is how many masters may still answer; if none may, this is always true.
    bool is_decided(const protocol::command& asked, std::size_t open) const noexcept {
        const auto yes = count(vote::state::yes);
        if (names_holder(asked) && open > 0 && yes >= needed()) {
            return std::ranges::any_of(all, [this](const vote& each) { return sharing(each) >= needed(); });
        }
        return open == 0 || yes >= needed() || (yes + open < needed() && yes + count(vote::state::no) >= needed());
    }

    /// Whether a majority has granted the last acquire.
    granted last_acquire() const noexcept {
        const auto yes = std::ranges::count(all, granted::yes, &vote::last_acquire);
        const auto maybe = std::ranges::count(all, granted::maybe, &vote::last_acquire);
        return std::cmp_greater_equal(yes, needed())           ? granted::yes
               : std::cmp_greater_equal(yes + maybe, needed()) ? granted::maybe
                                                               : granted::no;
    }

    /// True if another owner has the lock on so many masters that nobody else can have it.
    bool is_held() const noexcept {
        return std::ranges::any_of(all, [this](const vote& one) {
            const auto is_same = [&](const vote& other) {
                return other.is == vote::state::no && other.answer == one.answer && !other.answer.is_nil();
            };
            return static_cast<std::size_t>(std::ranges::count_if(all, is_same)) >= needed();
        });
    }

    /// Returns how many masters have answered an acquire without naming this key.
    std::size_t without_key(std::int64_t number) const noexcept {
        const auto with = std::ranges::count(all, number, &vote::key);
        return count(vote::state::yes) + count(vote::state::no) - static_cast<std::size_t>(with);
    }

    /// Returns the common reply to `asked`, or the largest one if the replies are numbers. Sets `ec` if the masters have come to no
    /// result. Moves the reply out of the votes.
    reply merge(const protocol::command& asked, std::error_code& ec, const std::string& table) {
        const auto yes = count(vote::state::yes);
        const auto no = count(vote::state::no);
        const auto refused = count(vote::state::refused);
        if (yes >= needed()) {
            return common_answer(asked);
        }
        const bool grants = protocol::redlock::grants(asked);
        // If the votes are split between several contenders, none of them has a quorum. That counts as busy too. But without answers from a
        // majority it is an outage, even if half of an even number have voted for a rival.
        if (grants ? yes + no >= needed() : size() - no < needed()) {
            return negative_answer();
        }
        // A master that finds the lock busy may grant it later. And a grant is undone anyway, whichever masters have agreed to it.
        const bool acquires = grants || protocol::redlock::confirms_grant(asked);
        if (size() - (acquires ? 0 : no) - refused < needed() && (acquires || yes == 0 || names_holder(asked))) {
            return reply::error(deciding_refusal() + " (" + table + ')');
        }
        // A release is done once most masters have answered, whatever they answered. Masters that cannot hold the lock need not answer.
        const bool is_known = yes + no >= needed() || (yes + no > 0 && std::ranges::none_of(all, &vote::may_hold));
        if (protocol::redlock::gives_back(asked) && is_known) {
            return yes > 0 ? reply::integer(1) : negative_answer();
        }
        ec = yes + no + refused == 0 && !lack_an_answer() ? errc::unreachable : errc::unknown_outcome;
        return {};
    }

    /// Returns each master's answer as text. `name(i)` returns the name of the i-th master.
    template <class Name>
    std::string table(std::chrono::milliseconds patience, Name name) const {
        auto text = std::to_string(count(vote::state::yes)) + " of " + std::to_string(size()) + " agree, " +
                    std::to_string(needed()) + " are needed: ";
        for (std::size_t i = 0; i < size(); ++i) {
            const auto& each = all[i];
            text += (i == 0 ? "" : "; ") + name(i) + ' ';
            switch (each.is) {
            case vote::state::yes:
                text += "agrees";
                break;
            case vote::state::no:
                text += "does not";
                break;
            case vote::state::refused:
                text += "refuses: " + each.why;
                break;
            case vote::state::to_be_asked:
            case vote::state::not_sent:
                text += "could not be asked: " + (each.why.empty() ? std::string{"not connected in time"} : each.why);
                break;
            case vote::state::asked:
            case vote::state::no_answer:
                text += "has not answered within " + std::to_string(patience.count()) + " ms" +
                        (each.why.empty() ? std::string{} : ": " + each.why);
                break;
            }
        }
        return text;
    }

    std::vector<vote> all; ///< one for each master, in their order

private:
    /// True if the command asks who holds the lock. The answer is then the holder that most masters name, not the first one named.
    static bool names_holder(const protocol::command& asked) noexcept { return asked.is(protocol::holder::ask_script); }
    /// Returns how many masters name the same holder as `one`.
    std::size_t sharing(const vote& one) const noexcept {
        const auto holder = [](const vote& each) {
            const auto& parts = each.answer.elements();
            return each.is == vote::state::yes && !parts.empty() ? &parts.front() : nullptr;
        };
        const auto* const its = holder(one);
        return static_cast<std::size_t>(std::ranges::count_if(all, [&](const vote& other) {
            const auto* const others = holder(other);
            return its != nullptr && others != nullptr && *its == *others;
        }));
    }

    /// How long a master goes on refusing. A waiter may outlast a master that cannot save, but a first attempt reports it.
    enum class lasting : std::uint8_t { for_good, until_it_can_save, for_now };

    static lasting lasting_of(std::string_view error) noexcept {
        return protocol::remedy_for(error) != protocol::remedy::report ? lasting::for_now
               : protocol::has_code(error, "MISCONF")                  ? lasting::until_it_can_save
                                                                       : lasting::for_good;
    }

    /// Returns the refusal that tells when a majority can agree again: the one that ends first, unless the longer ones alone rule out
    /// a majority. Empty if there is no refusal.
    std::string deciding_refusal() const {
        std::string deciding;
        auto left = size();
        for (const auto kind : {lasting::for_good, lasting::until_it_can_save, lasting::for_now}) {
            const auto is_such = [kind](const vote& each) {
                return each.is == vote::state::refused && lasting_of(each.answer.text()) == kind;
            };
            if (const auto first = std::ranges::find_if(all, is_such); first != all.end() && left >= needed()) {
                deciding = first->answer.text();
                left -= static_cast<std::size_t>(std::ranges::count_if(all, is_such));
            }
        }
        return deciding;
    }

    reply common_answer(const protocol::command& asked) {
        if (names_holder(asked)) {
            // Without a majority for "nobody", the owner may have its quorum with masters that have not answered.
            const auto share = [this](const vote& each) {
                const auto count = sharing(each);
                return std::pair{each.is == vote::state::yes,
                                 count >= needed() || protocol::holder::in(each.answer) ? count : 0};
            };
            return std::move(std::ranges::max_element(all, {}, share)->answer);
        }
        reply* common = nullptr;
        for (auto& each : all) {
            if (each.is != vote::state::yes) {
                continue;
            }
            const bool is_larger = common != nullptr && common->is_integer() && each.answer.is_integer() &&
                                   common->as_integer() < each.answer.as_integer();
            if (common == nullptr || is_larger) {
                common = &each.answer;
            } else if (common->is_array() && each.answer.is_array()) {
                *common = larger_numbers(*common, each.answer);
            }
        }
        return std::move(*common);
    }
    static reply larger_numbers(const reply& a, const reply& b) {
        auto both = a.elements();
        const auto& others = b.elements();
        for (std::size_t i = 0; i < std::min(both.size(), others.size()); ++i) {
            if (both[i].is_integer() && others[i].is_integer() && both[i].as_integer() < others[i].as_integer()) {
                both[i] = others[i];
            }
        }
        return reply::array(std::move(both));
    }

    /// Returns the answer of the first master that said no; there has to be one. If that is 0 (no key) and another master said -1
    /// (another owner has the lock), returns -1. Returns nil (another waiter comes first) only if all of them said so.
    reply negative_answer() {
        reply* common = nullptr;
        for (auto& each : all) {
            if (each.is == vote::state::no &&
                (common == nullptr || common->is_nil() || (common->is_integer(0) && each.answer.is_integer(-1)))) {
                common = &each.answer;
            }
        }
        return std::move(*common);
    }
};

} // namespace distlock::detail
