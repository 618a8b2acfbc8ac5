// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/sleeper.hpp"
#include "distlock/error.hpp"
#include "distlock/protocol/command.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/reply.hpp"
#include "distlock/transport/resp.hpp"

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

namespace distlock::detail {

/// A command that was given to a conversation, and its reply. The lock that sends the command keeps this object and reuses it, so that a lock
/// which has been used before allocates nothing.
template <threading_clock Clock>
struct question {
    using time_point = lease_clock::time_point;

    /// True once the command has its reply or has failed. The four members below do not change any more then.
    bool is_settled() const noexcept { return was_settled.load(std::memory_order_acquire); }
    reply answer{};
    /// Why there is no reply. Not an error_code: the thread that sets it may run a plugin's code, whose error category is not the caller's.
    std::optional<errc> failure{};
    std::shared_ptr<const std::string> reason{}; ///< the same as text; may be nullptr
    std::uint64_t stream = 0;                    ///< the number of the stream that carried it; 0: it was not sent

    /// True once the server has refused the command without changing anything. An attempt to lock then needs no undo.
    bool was_in_vain() const noexcept {
        return is_settled() && answer.is_error() && protocol::has_changed_nothing(answer.text());
    }

    /// True once the conversation no longer uses this object, so that write() may be called again.
    bool is_free() const noexcept { return was_freed.load(std::memory_order_acquire); }
    /// Writes a new command. If the server is silent for `longest_silence`, the command fails. `is_asking`: sends ASKING right in front of it,
    /// in one piece.
    void write(std::span<const std::string_view> argv, lease_clock::duration longest_silence, bool is_asking = false) {
        octets = is_asking ? "*1\r\n$6\r\nASKING\r\n" : "";
        append_command(octets, argv);
        replies = is_asking ? 2 : 1; // ASKING has its own
        patience = longest_silence;
        blocks_for = {};
        is_release = takes_a_lock = was_refused = was_repeated = found_no_key = was_kept = has_missed_text = false;
        is_wanted = true;
        script = nullptr;
        undoes.reset();
        cuts = 0;
        sent_at = {};
        failure.reset();
        reason.reset();
        stream = 0;
        was_settled.store(false, std::memory_order_relaxed);
        was_freed.store(false, std::memory_order_relaxed);
    }

    /// For a release: `by` is the script that it runs with EVAL, or nullptr. Its text is cut out until it is sent, because thousands of releases
    /// may be kept.
    void cut_out_script(const protocol::script* by) noexcept {
        script = by;
        if (by != nullptr) {
            script_at = octets.find("$4\r\nEVAL\r\n");
            const auto text_ends = octets.find(by->text, script_at) + by->text.size();
            octets.erase(script_at, text_ends + end_of_line.size() - script_at);
        }
    }

    // ---- for the conversation, under its monitor

    /// Appends the command to `out`, or nothing if there is no memory. With `by_hash`, as EVALSHA instead of EVAL.
    void append_to(std::string& out, bool by_hash) {
        const auto start = out.size();
        if (script == nullptr) {
            out += octets;
        } else {
            constexpr std::size_t longest_header = 40;
            const auto word = by_hash ? script->sha1 : script->text;
            out.reserve(start + octets.size() + longest_header + word.size());
            out.append(octets, 0, script_at);
            append_word(out, by_hash ? "EVALSHA" : "EVAL");
            append_word(out, word);
            out.append(octets, script_at);
        }
        sent_size = out.size() - start;
        was_sent_by_hash = by_hash;
    }

    bool is_sent() const noexcept { return sent_at != time_point{}; }
    void note_sent(time_point now, std::uint64_t over) noexcept {
        sent_at = now;
        heard = 0;
        set_stream(over);
    }
    /// Does nothing for a release that is sent again after its caller was told the outcome, because the caller may be reading the old value.
    void set_stream(std::uint64_t over) noexcept {
        if (!was_settled.load(std::memory_order_relaxed)) {
            stream = over;
        }
    }
    /// False while the reply to an ASKING in front of it is still to come.
    bool is_answered_next() const noexcept { return heard + 1 == replies; }
    /// Takes the next reply. Returns true if it was the last one, which is the one that counts.
    bool hear(reply got) noexcept {
        coming = std::move(got);
        return ++heard == replies;
    }
    void settle(std::optional<errc> trouble, const std::shared_ptr<const std::string>& why,
                calling_mutex<Clock>& monitor) noexcept {
        if (was_settled.load(std::memory_order_relaxed)) {
            return; // a release that was sent again: no caller waits for it
        }
        answer = trouble ? reply{} : std::move(coming);
        failure = trouble;
        reason = why;
        auto its_bell = std::move(bell);
        was_settled.store(true, std::memory_order_release);
        if (its_bell) {
            monitor.call(std::move(its_bell));
        }
    }

    std::string octets{};
    const protocol::script* script = nullptr; ///< of a release that may be sent as EVALSHA too
    std::size_t script_at = 0;                ///< where in `octets` it belongs
    std::size_t sent_size = 0;
    bool was_sent_by_hash = false;
    bool has_missed_text = false; ///< the server did not know that hash
    lease_clock::duration patience{};
    lease_clock::duration blocks_for{}; ///< how long a WAIT may hold up the commands behind it
    std::uint32_t replies = 0;
    std::uint32_t heard = 0;     ///< how many of them have arrived
    reply coming{};              ///< the last of them
    bool is_release = false;     ///< has to be carried out, even if late or twice
    bool is_wanted = true;       ///< false if its caller has given up or undone it, and it is no release
    bool takes_a_lock = false;   ///< not sent if we have no right to release it
    bool was_refused = false;    ///< connecting has failed since it was queued
    bool lacks_a_right = false;  ///< a release that the server has last refused for that reason
    bool was_sent_early = false; ///< before the login was complete
    bool was_repeated = false;   ///< for that reason
    bool found_no_key = false;   ///< before it was repeated
    bool was_kept = false;       ///< a release that a master has answered; any further one only gets it as a precaution
    std::uint32_t cuts = 0;      ///< how often the server has closed the connection under a large release
    /// For a release: the attempt whose reply its caller has missed.
    std::shared_ptr<const question> undoes{};
    time_point asked_at{};
    time_point sent_at{};                   ///< over the current stream
    std::shared_ptr<sleeper<Clock>> bell{}; ///< wakes the thread that waits for the reply, or has to lead
    std::atomic<bool> was_settled{false};
    std::atomic<bool> was_freed{true};

    question* before = nullptr; ///< the previous one in the chain
    std::shared_ptr<question> next{};
};

/// A linked list of questions. The links are in the questions themselves, so that it never allocates, and cannot fail while an error is being
/// handled.
template <class Question>
class chain {
public:
    using handle = std::shared_ptr<Question>;

    chain() = default;
    chain(chain&& other) noexcept { append(std::move(other)); }
    chain& operator=(chain&& other) noexcept {
        clear();
        append(std::move(other));
        return *this;
    }
    ~chain() { clear(); }

    bool empty() const noexcept { return !first_; }
    std::size_t size() const noexcept { return size_; }
    Question* first() const noexcept { return first_.get(); }
    Question* last() const noexcept { return last_; }

    void push_back(handle one) noexcept {
        ++size_;
        one->before = last_;
        auto& link = last_ != nullptr ? last_->next : first_;
        last_ = one.get();
        link = std::move(one);
    }
    void push_front(handle one) noexcept {
        ++size_;
        (first_ ? first_->before : last_) = one.get();
        one->next = std::move(first_);
        first_ = std::move(one);
    }
    /// Removes a question and returns it. Precondition: it is in this chain.
    handle take(Question& which) noexcept {
        auto& link = which.before != nullptr ? which.before->next : first_;
        auto taken = std::move(link);
        link = std::move(taken->next);
        (link ? link->before : last_) = std::exchange(taken->before, nullptr);
        --size_;
        return taken;
    }
    handle take_first() noexcept { return take(*first_); }
    void append(chain&& others) noexcept {
        if (!others.empty()) {
            push_back(std::move(others.first_));
            size_ += std::exchange(others.size_, 0) - 1;
            last_ = std::exchange(others.last_, nullptr);
        }
    }
    void clear() noexcept { // one by one: otherwise each destructor would call the next, too deeply for a long chain
        while (!empty()) {
            take_first();
        }
    }

private:
    handle first_;
    Question* last_ = nullptr;
    std::size_t size_ = 0;
};

} // namespace distlock::detail
