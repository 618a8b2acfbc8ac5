// SPDX-License-Identifier: MIT
//
// The compiled part of mutex.hpp: C++23 behind a C interface. With DISTLOCK_WITH_OPENSSL it supports TLS, and needs
// libssl and libcrypto.

#include "distlock/mutex.hpp"

#include "distlock/clock.hpp"
#include "distlock/detail/fork.hpp"
#include "distlock/detail/kept_errno.hpp"
#include "distlock/detail/message.hpp"
#include "distlock/hiredis.hpp"
#include "distlock/observer.hpp"
#include "distlock/process_lock.hpp"
#include "distlock/redis_lock.hpp"
#ifdef DISTLOCK_WITH_OPENSSL
#include "distlock/openssl.hpp"
#endif

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <memory>
#include <mutex>
#include <new>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>

#include <pthread.h>

namespace distlock::inline v0_2 {

/// Each mutex has a copy, so it may outlive its server.
struct distlock_server {
    std::shared_ptr<hiredis_connection> redis;
    std::shared_ptr<detail::per_process<std::stop_source>> waits =
        std::make_shared<detail::per_process<std::stop_source>>();
};

struct distlock_mutex final : private observer {
    distlock_mutex(const distlock_server& from, const std::string& key, const distlock_how& how)
        : from_{from}
        , on_loss_{how.on_loss}
        , with_{how.with}
        , lock_{*from.redis,
                key,
                {.ttl = std::chrono::milliseconds{how.ttl_ms},
                 .fenced = how.fenced != 0,
                 .owner = how.owner,
                 .max_hold = how.max_hold_ms != 0 ? std::chrono::milliseconds{how.max_hold_ms} : unlimited,
                 .watchdog = from.redis->watchdog(),
                 .observe = how.on_loss != nullptr ? static_cast<observer*>(this) : nullptr}} {}

    void destroy() {
        if (in_on_loss_ == detail::this_thread()) {
            // on_loss deletes the mutex, or calls exit(), which destroys globals. The lock is still in use, so it
            // stays.
            on_loss_ = nullptr;
            lock_.unlock();
            return;
        }
        if (!threads_.owns_lock() && lock_.owns_lock()) { // another thread may be at work: leave the key for its ttl
            std::error_code ignored;
            lock_.detach(ignored);
        }
        {
            const std::lock_guard not_in_on_loss{calls_.get()}; // it may use the mutex, so it has to end first
            on_loss_ = nullptr;
        }
        delete this;
    }

    bool lock(double seconds) {
        const auto cancelled = from_.waits->get().get_token();
        constexpr double years = 1e9; // longer waits never end, as with a std::timed_mutex
        bool has_it = true;
        if (seconds == 0) {
            has_it = threads_.try_lock(cancelled);
        } else if (seconds >= years) {
            threads_.lock(cancelled);
        } else { // NaN becomes 0
            has_it = threads_.try_lock_for(std::chrono::duration<double>{std::max(0.0, seconds)}, cancelled);
        }
        if (has_it && cancelled.stop_requested()) { // the last owner has passed its lease on
            threads_.unlock();
            fail(errc::cancelled, "lock", "a stop was requested");
        }
        return has_it;
    }

    void unlock() noexcept { threads_.unlock(); }

    bool release() {
        const auto patience = lock_options{}.give_up_after;
        if (!threads_.owns_lock()) {
            threads_.unlock(); // after a loss
            from_.redis->flush(patience);
            return false;
        }
        const std::lock_guard until_the_answer{threads_, std::adopt_lock};
        const auto deadline = lease_clock::now() + patience;
        std::error_code ec;
        auto outcome = lock_.release(ec); // it does not wait for a server that is down
        if (ec && from_.redis->flush(std::chrono::ceil<std::chrono::milliseconds>(deadline - lease_clock::now()))) {
            outcome = lock_.last_release();
        }
        return outcome == release_outcome::released;
    }

    lease_clock::duration remaining() const noexcept {
        return threads_.owns_lock() ? threads_.remaining() : lease_clock::duration::zero();
    }

    std::uint64_t fence() const {
        if (!lock_.fenced()) {
            fail(errc::invalid_argument, "fence", "mutex_options::fenced is not set");
        }
        if (!threads_.owns_lock()) { // another thread's number would let a late write through
            fail(errc::not_held, "fence", "this thread does not own the mutex");
        }
        return threads_.fence();
    }

private:
    [[noreturn]] void fail(errc code, const std::string& operation, const char* reason) const {
        throw std::system_error{code, operation + ' ' + detail::in_quotes(lock_.key()) + ": " + reason};
    }

    void lost(std::string_view /*key*/, loss_reason why) override {
        const std::lock_guard calling{calls_.get()};
        if (on_loss_ != nullptr) {
            in_on_loss_ = detail::this_thread();
            on_loss_(with_, static_cast<int>(why));
            in_on_loss_ = detail::nobody;
        }
    }

    distlock_server from_;
    detail::per_process<std::mutex> calls_; // for on_loss_
    void (*on_loss_)(void* with, int why);
    void* with_;
    std::atomic<detail::thread_number> in_on_loss_{detail::nobody};
    redis_lock<hiredis_connection> lock_;
    process_lock<redis_lock<hiredis_connection>> threads_{lock_};
};

namespace {

/// Delays pthread_cancel() until the call returns. Locking a std::mutex is not a cancellation point either, and here
/// a cancellation would end the program, because it unwinds like an exception.
class not_cancelled {
public:
    not_cancelled() noexcept { ::pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &before_); }
    not_cancelled(const not_cancelled&) = delete;
    not_cancelled& operator=(const not_cancelled&) = delete;
    ~not_cancelled() { ::pthread_setcancelstate(before_, nullptr); }

private:
    int before_ = PTHREAD_CANCEL_ENABLE;
};

/// Turns exceptions into a distlock_failure, because they cannot pass through code with another standard library.
template <class Work>
auto guarded(distlock_failure& why, Work work) noexcept -> decltype(work()) {
    const not_cancelled here;
    const auto tell = [&why](int code, std::string_view text) {
        why.code = code;
        why.text[text.copy(why.text, sizeof why.text - 1)] = '\0';
    };
    tell(0, "");
    try {
        return work();
    } catch (const std::system_error& error) {
        const auto& code = error.code();
        std::string_view text = error.what(); // ends with the code's message, which mutex.hpp adds again
        text.remove_suffix(std::min(text.size(), code.message().size() + 2));
        tell(code.category() == error_category() ? code.value() : -code.value(), text);
    } catch (const std::bad_alloc&) {
        tell(-ENOMEM, "distlock::mutex");
    } catch (const std::exception& error) {
        tell(-EINVAL, error.what());
    }
    return decltype(work())();
}

/// For calls that cannot report a failure. They run in destructors, so they leave errno alone.
template <class Work>
auto quietly(Work work) noexcept {
    const detail::kept_errno callers;
    distlock_failure ignored;
    return guarded(ignored, work);
}

} // namespace

distlock_server* distlock_open(const char* url, distlock_failure* why) noexcept {
    return guarded(
        *why, [url] { return std::make_unique<distlock_server>(std::make_shared<hiredis_connection>(url)).release(); });
}
void distlock_close(distlock_server* server) noexcept {
    quietly([server] { delete server; });
}
void distlock_cancel_waits(distlock_server* server) noexcept {
    quietly([server] { server->waits->get().request_stop(); });
}

distlock_mutex* distlock_make(const distlock_server* server, const char* key, std::size_t size, const distlock_how* how,
                              distlock_failure* why) noexcept {
    return guarded(*why, [=] {
        if (server == nullptr) { // a global in another file
            throw std::system_error{errc::invalid_argument,
                                    "mutex " + detail::in_quotes({key, size}) + ": its server is constructed later"};
        }
        return std::make_unique<distlock_mutex>(*server, std::string{key, size}, *how).release();
    });
}
void distlock_free(distlock_mutex* mutex) noexcept {
    quietly([mutex] { mutex->destroy(); });
}
int distlock_lock(distlock_mutex* mutex, double seconds, distlock_failure* why) noexcept {
    return guarded(*why, [=] { return mutex->lock(seconds) ? 1 : 0; });
}
void distlock_unlock(distlock_mutex* mutex) noexcept {
    quietly([mutex] { mutex->unlock(); });
}
int distlock_release(distlock_mutex* mutex) noexcept {
    return quietly([mutex] { return mutex->release() ? 1 : 0; });
}
std::int64_t distlock_remaining_ns(distlock_mutex* mutex) noexcept {
    return quietly([mutex] { return mutex->remaining().count(); });
}
std::uint64_t distlock_fence(distlock_mutex* mutex, distlock_failure* why) noexcept {
    return guarded(*why, [mutex] { return mutex->fence(); });
}

} // namespace distlock::inline v0_2
