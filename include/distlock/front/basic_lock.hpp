// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/two_literals.hpp"
#include "distlock/front/arguments.hpp"
#include "distlock/front/home_of.hpp"
#include "distlock/front/lockable.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/outcome.hpp"
#include "distlock/reply.hpp"

#include <cstdint>
#include <memory>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::front {

/// The members of every lock on a server, beside those of `lockable`.
///
/// A lock object is a mutex: while one thread holds it, another one that locks it waits for unlock(). Any thread may
/// unlock it. It can be moved, but not while another thread uses it. In a forked child it holds nothing.
class basic_lock : public lockable {
public:
    basic_lock(basic_lock&&) noexcept = default;
    basic_lock& operator=(basic_lock&& other) noexcept {
        if (this != &other) {
            close();
            state_ = std::move(other.state_);
        }
        return *this;
    }
    /// Unlocks.
    ~basic_lock() override { close(); }

    /// Releases the lock, if it is held. It does not wait for the answer if the connection has a thread, which repeats
    /// the release until it is through.
    void unlock() noexcept;

    /// As unlock(), but waits for the answer: was the lock still ours? If none comes, or the server refuses
    /// connections, it returns `unknown` and sets `ec`; the release goes on in the background, and it may be called again.
    /// Fails with errc::not_held if there is nothing to release, or with errc::refused.
    /// @{
    release_outcome release() {
        const auto got = release_lease();
        const bool is_silence = !got && !got.error().thrown && got.error().code != errc::not_held &&
                                got.error().code != errc::refused && got.error().code != errc::invalid_argument;
        return is_silence ? release_outcome::unknown : or_throw("release", got);
    }
    release_outcome release(std::error_code& ec) { return or_set(ec, release_lease(), release_outcome::unknown); }
    /// @}

    /// The outcome of the last release, or `unknown` before the first. After unlock() it waits for the answer.
    release_outcome last_release() const noexcept;

    /// Makes the lease last for `ttl` from now, by default the lock's own, even if that shortens it. Returns false if the
    /// lease is lost or the lock is not held. After an error the lock is still ours.
    /// @{
    bool extend() { return extend(its().ttl); }
    bool extend(std::error_code& ec) { return extend(its().ttl, ec); }
    bool extend(milliseconds ttl) { return or_throw("extend", extend_lease(ttl)); }
    bool extend(milliseconds ttl, std::error_code& ec) { return or_set(ec, extend_lease(ttl)); }
    /// @}

    /// True while the lease is granted, not released, and valid by our clock. No I/O. Ask this and not the guard, which
    /// does not notice a loss.
    /// @{
    bool owns_lock() const noexcept { return facts_of_lease().is_owned; }
    explicit operator bool() const noexcept { return owns_lock(); }
    /// @}

    /// When the present or last lease ends: its ttl from before the command was sent, less 1 % and 2 ms.
    time_point valid_until() const noexcept { return facts_of_lease().valid_until; }

    /// The time until then, or zero if the lock is not owned.
    duration remaining() const noexcept {
        const auto seen = facts_of_lease();
        return seen.is_owned ? std::max(seen.valid_until - lease_clock::now(), duration::zero()) : duration::zero();
    }

    /// A token that is stopped when the lease is lost. Get a new one after each lock(). Its callbacks run on a thread of
    /// the library, or inside a call on this lock.
    std::stop_token stop_token() const;

    /// Why the last lease was lost, or `none`.
    loss_reason lost() const noexcept { return facts_of_lease().lost; }

    /// The fencing number of the present or last lease, which is greater than that of every earlier one; 0 before the
    /// first, and for a reader. Throws errc::invalid_argument without lock_options::fenced.
    std::uint64_t fence() const {
        if (!fenced()) { // a resource would accept 0 from every owner
            raise("fence", fail(errc::invalid_argument, key(), {}, "lock_options::fenced is not set").error());
        }
        return facts_of_lease().fence;
    }

    /// Runs a Lua script if the server finds that we hold the lock, in one atomic step, and returns its reply, which may
    /// be an error. `keys` and `args` become its KEYS and ARGV. Fails with errc::not_held if the lease is over. It is never
    /// sent twice: after errc::unknown_outcome it may have run, or may still run while we hold the lock.
    /// @{
    reply eval_if_held(std::string_view script, const std::vector<std::string_view>& keys = {},
                       const std::vector<std::string_view>& args = {}) {
        return or_throw("eval_if_held", run_script(script, keys, args));
    }
    reply eval_if_held(std::string_view script, const std::vector<std::string_view>& keys,
                       const std::vector<std::string_view>& args, std::error_code& ec) {
        return or_set(ec, run_script(script, keys, args));
    }
    /// @}
    /// `{{"a", "b"}}` is not two strings.
    /// @{
    reply eval_if_held(std::string_view, detail::list_in_double_braces,
                       const std::vector<std::string_view>& = {}) = delete;
    reply eval_if_held(std::string_view, const std::vector<std::string_view>&, detail::list_in_double_braces) = delete;
    reply eval_if_held(std::string_view, detail::list_in_double_braces, const std::vector<std::string_view>&,
                       std::error_code&) = delete;
    reply eval_if_held(std::string_view, const std::vector<std::string_view>&, detail::list_in_double_braces,
                       std::error_code&) = delete;
    /// @}

    /// Gives up the lease without releasing it, and returns its token for adopt(); an empty one if the lock is not held.
    /// Fails with errc::unknown_outcome, and keeps the lease, after an eval_if_held() or a shortening extend() that has had
    /// no answer: it could still hit the next owner.
    /// @{
    [[nodiscard]] std::string detach() { return or_throw("detach", detach_lease()); }
    std::string detach(std::error_code& ec) { return or_set(ec, detach_lease()); }
    /// @}

    /// Takes over a lease that detach() has given up, in any process, with its fencing number. This lock's ttl, min_hold
    /// and max_hold count from now. Returns false if the lease is over. After an error, call it again. Pass each token to
    /// one object only, or two own the lock.
    /// @{
    bool adopt(const std::string& token) { return or_throw("adopt", adopt_lease(token)); }
    bool adopt(const std::string& token, std::error_code& ec) { return or_set(ec, adopt_lease(token)); }
    /// @}

    /// The key's value, from the grant until unlock(); otherwise empty. Anybody who knows it can release the lock.
    std::string_view token() const noexcept { return facts_of_lease().token; }

    /// The text for the last error: key, server and reason.
    std::string last_error() const;

    std::string_view key() const noexcept override { return its().key; }
    /// As in lock_options.
    /// @{
    milliseconds min_hold() const noexcept { return its().min_hold; }
    bool fenced() const noexcept { return its().is_fenced; }
    /// @}

protected:
    template <connection Conn>
    basic_lock(Conn& conn, recipe kind, const lock_options& options)
        : state_{make_state(home_of(conn), std::addressof(conn), std::move(kind), options)} {}

private:
    friend inside;

    result<bool> acquire_lock(const wish& wanted) override { return acquire_lease(wanted); }

    // basic_lock_definition.hpp
    struct state;
    struct state_deleter {
        void operator()(state* made) const noexcept;
    };
    /// What never changes.
    struct constants {
        std::string_view key{};
        milliseconds ttl{0};
        milliseconds min_hold{0};
        bool is_fenced = false;
    };
    static state* make_state(const std::shared_ptr<const engine::home>& home, const void* conn, recipe kind,
                             const lock_options& options);
    constants its() const noexcept;
    lease_facts facts_of_lease() const noexcept;
    result<bool> acquire_lease(const wish& wanted);
    result<bool> adopt_lease(const std::string& token);
    result<bool> extend_lease(milliseconds ttl);
    result<std::string> detach_lease();
    result<reply> run_script(std::string_view script, std::span<const std::string_view> keys,
                             std::span<const std::string_view> args);
    result<release_outcome> release_lease();
    void take_lease_over();
    void close() noexcept;

    std::unique_ptr<state, state_deleter> state_;
};

} // namespace distlock::inline v0_2::front
