// SPDX-License-Identifier: MIT
//
// The compiled part of mutex.hpp: C++20 behind a C interface. With DISTLOCK_WITH_OPENSSL it supports TLS, and needs libssl and libcrypto.

// The linker hides a symbol if any object file does. So a static library must not hide the error category, or the codes that a user's shared library
// throws would equal none of the program's.
#ifdef DISTLOCK_STATIC_LIBRARY
#pragma GCC visibility push(default)
#include "distlock/error.hpp"
#pragma GCC visibility pop
#endif

#include "distlock/mutex.hpp"

#include "distlock/clock.hpp"
#include "distlock/cluster.hpp"
#include "distlock/connection.hpp"
#include "distlock/detail/kept_errno.hpp"
#include "distlock/detail/message.hpp"
#include "distlock/detail/number.hpp"
#include "distlock/detail/per_process.hpp"
#include "distlock/endpoint.hpp"
#include "distlock/hiredis.hpp"
#include "distlock/lock_options.hpp"
#include "distlock/observer.hpp"
#include "distlock/outcome.hpp"
#include "distlock/process_lock.hpp"
#include "distlock/redis_lock.hpp"
#include "distlock/sentinel.hpp"
#include "distlock/watchdog.hpp"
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
#include <optional>
#include <sstream>
#include <stop_token>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include <pthread.h>

namespace distlock {

struct distlock_mutex {
    distlock_mutex() = default;
    distlock_mutex(const distlock_mutex&) = delete;
    distlock_mutex& operator=(const distlock_mutex&) = delete;
    virtual ~distlock_mutex() = default;

    virtual bool lock(double seconds) = 0;
    virtual void unlock() = 0;
    virtual bool release() = 0;
    virtual lease_clock::duration remaining() = 0;
    virtual std::uint64_t fence() = 0;
};

/// What all mutexes of a server share. They keep it alive.
struct shared_server { // NOLINT(misc-use-internal-linkage): distlock_server, which mutex.hpp names, holds one
    shared_server() = default;
    shared_server(const shared_server&) = delete;
    shared_server& operator=(const shared_server&) = delete;
    virtual ~shared_server() = default;

    virtual distlock_mutex* make_mutex(std::string key, const distlock_how& how) = 0;
    /// Called when the distlock::server is destroyed. From then on only mutexes that this process has used keep its thread and its connections. A
    /// forked child may never destroy the others.
    virtual void let_go() noexcept = 0;

    detail::per_process<std::stop_source> waits{[] { return std::make_unique<std::stop_source>(); }};
};

struct distlock_server {
    std::shared_ptr<shared_server> its;
};

namespace {

template <connection Conn>
struct server_over final : shared_server, std::enable_shared_from_this<server_over<Conn>> {
    server_over(const Conn& like, const hiredis_options& its)
        : own{like, its.connections} {}

    distlock_mutex* make_mutex(std::string key, const distlock_how& how) override;
    void let_go() noexcept override {
        renews.let_go();
        own.let_go();
    }

    struct owned : Conn {
        owned(const Conn& like, std::size_t connections)
            : Conn{like, connections} {}
        using Conn::let_go;
    };

    owned own;
    Conn& conn = own;
    detail::per_process<watchdog<Conn>> renews{[this] { return std::make_unique<watchdog<Conn>>(conn); }};
};

/// An on_loss that this thread is running. It may run that of another mutex, by using or destroying that.
struct loss_call {
    const distlock_mutex* of;
    loss_call* outer;
    bool has_destroyed_it = false;
};
thread_local loss_call* innermost_loss = nullptr;
/// This thread is in release(), whose result reports a loss. Its caller may hold something that on_loss needs.
thread_local bool is_releasing = false;

template <connection Conn>
class mutex_over final : public distlock_mutex, observer {
public:
    mutex_over(std::shared_ptr<server_over<Conn>> from, std::string key, const distlock_how& how)
        : from_{std::move(from)}
        , on_loss_{how.on_loss}
        , with_{how.with}
        , here_{[this, key = std::move(key), options = options_for(how)] {
            return std::make_unique<in_process>(*from_, key, options);
        }} {}

    bool lock(double seconds) override {
        auto& its = here_.get().shared;
        const auto cancelled = from_->waits.get().get_token();
        constexpr double years = 1e9; // longer waits never end, as with a std::timed_mutex
        bool has_it = true;
        if (seconds == 0) {
            has_it = its.try_lock(cancelled); // so that an error names this call
        } else if (seconds >= years) {
            its.lock(cancelled);
        } else { // NaN becomes 0
            has_it = its.try_lock_for(std::chrono::duration<double>{std::max(0.0, seconds)}, cancelled);
        }
        if (has_it && (is_destroyed_ || cancelled.stop_requested())) {
            its.unlock();
            throw std::system_error{
                errc::cancelled, "lock " + detail::in_quotes(its.key()) +
                                     (is_destroyed_ ? ": on_loss has destroyed the mutex" : ": a stop was requested")};
        }
        return has_it;
    }
    void unlock() override { here_.get().shared.unlock(); }
    bool release() override {
        auto& its = here_.get();
        const std::lock_guard at_last{its.shared, std::adopt_lock};
        const bool is_owner = its.shared.owns_lock();
        const auto give_up_at = std::min(is_owner ? its.lock->valid_until() : lease_clock::time_point::max(),
                                         lease_clock::now() + std::chrono::seconds{5});
        std::error_code ec;
        const auto insist = [&](auto call) { // the result does not tell the caller whether to try again
            auto result = call();
            while (ec && ec != errc::not_held && lease_clock::now() < give_up_at) {
                lease_clock::sleep_until(lease_clock::now() + std::chrono::milliseconds{100});
                result = call();
            }
            return result;
        };
        if (!is_owner) { // an unlock(), or a lock() that has failed, may have left the key taken
            insist([&] { return its.shared.release(ec); });
            return false;
        }
        // A release that has to be repeated cannot tell whether its first try has deleted the key, or the server has lost it. So ask first.
        const bool was_ours = insist([&] {
            const auto answer = its.lock->eval_if_held("return 1", {}, {}, ec);
            ec = answer.is_error() ? errc::refused : ec;
            return !ec;
        });
        return insist([&] { return its.lock->release(ec); }) == release_outcome::released && was_ours;
    }
    lease_clock::duration remaining() override {
        const auto& its = here_.get().shared;
        return its.owns_lock() ? its.remaining() : lease_clock::duration::zero();
    }
    std::uint64_t fence() override {
        const auto& its = here_.get();
        const bool is_fenced = its.lock->fenced();
        if (!is_fenced || !its.shared.owns_lock()) { // another thread's number would let a late write through
            throw std::system_error{is_fenced ? errc::not_held : errc::invalid_argument,
                                    "fence " + detail::in_quotes(its.shared.key()) +
                                        (is_fenced ? "" : ": mutex_options::fenced is not set")};
        }
        return its.shared.fence();
    }

private:
    struct server_lock : redis_lock<Conn> {
        using redis_lock<Conn>::redis_lock;
        using redis_lock<Conn>::leave_to_expire;
    };

    /// A forked child makes its own, because the parent's may have been in use by threads that do not exist in the child.
    struct in_process {
        in_process(server_over<Conn>& from, const std::string& key, const lock_options& options)
            : renews{from.renews.share()}
            , lock{std::in_place, from.conn, key, renewed(options)} {}
        in_process(const in_process&) = delete;
        in_process& operator=(const in_process&) = delete;
        /// The lock's destructor releases what this thread owns. If another thread still owns the lock, it may be at work: leave the key until
        /// its ttl ends.
        ~in_process() {
            if (!shared.owns_lock()) {
                lock->leave_to_expire();
            }
            lock.reset(); // before `shared`, which a last on_loss may use
        }

        lock_options renewed(lock_options options) const {
            options.watchdog = renews.get();
            return options;
        }

        std::shared_ptr<watchdog<Conn>> renews;
        std::optional<server_lock> lock;
        process_lock<redis_lock<Conn>> shared{*lock};
    };

    lock_options options_for(const distlock_how& how) {
        return {.ttl = std::chrono::milliseconds{how.ttl_ms},
                .fenced = how.fenced != 0,
                .owner = how.owner,
                .max_hold = how.max_hold_ms != 0 ? std::chrono::milliseconds{how.max_hold_ms} : unlimited,
                .observe = on_loss_ != nullptr ? this : nullptr};
    }
    void lost(std::string_view /*key*/, loss_reason why) override {
        if (is_releasing || is_destroyed_) {
            return;
        }
        loss_call call{this, innermost_loss};
        innermost_loss = &call;
        on_loss_(with_, static_cast<int>(why));
        innermost_loss = call.outer;
        if (call.has_destroyed_it) {
            is_destroyed_ = true;
        }
    }

    std::shared_ptr<server_over<Conn>> from_;
    void (*on_loss_)(void* with, int why);
    void* with_;
    std::atomic<bool> is_destroyed_{false}; // by on_loss, so with_ is gone
    detail::per_process<in_process> here_;
};

template <connection Conn>
distlock_mutex* server_over<Conn>::make_mutex(std::string key, const distlock_how& how) {
    return new mutex_over<Conn>{this->shared_from_this(), std::move(key), how};
}

/// Removes a parameter from a URL and returns its value, or nullopt if the URL does not have it.
std::optional<std::string> take_parameter(std::string& url, std::string_view name) {
    const auto mark = std::min(url.find('?'), url.size());
    for (auto begin = mark; begin < url.size();) {
        const auto end = std::min(url.find('&', begin + 1), url.size());
        const auto word = std::string_view{url}.substr(begin + 1, end - begin - 1);
        if (word.starts_with(name) && word.substr(name.size()).starts_with('=')) {
            auto value = detail::percent_decoded(word.substr(name.size() + 1));
            url.erase(begin, end - begin);
            if (mark < url.size()) {
                url[mark] = '?';
            }
            return value;
        }
        begin = end;
    }
    return std::nullopt;
}

hiredis_options options_in(std::string& url) {
    hiredis_options options;
    if (const auto most = take_parameter(url, "connections")) {
        options.connections = detail::number_in<std::size_t>(*most).value_or(0);
        if (options.connections == 0) {
            detail::refuse_url("connections has to be a number from 1 on");
        }
    }
    const auto ca_file = take_parameter(url, "ca_file");
    const auto ca_directory = take_parameter(url, "ca_directory");
    const auto certificate_file = take_parameter(url, "certificate_file");
    const auto key_file = take_parameter(url, "key_file");
    const auto server_name = take_parameter(url, "server_name");
    if (url.starts_with("rediss://") || url.starts_with("rediss+")) {
#ifdef DISTLOCK_WITH_OPENSSL
        if ((ca_file || ca_directory) && ca_file.value_or("").empty() && ca_directory.value_or("").empty()) {
            detail::refuse_url("ca_file or ca_directory is empty: to trust the system's authorities, leave it out");
        }
        options.tls = openssl{.ca_file = ca_file.value_or(""),
                              .ca_directory = ca_directory.value_or(""),
                              .certificate_file = certificate_file.value_or(""),
                              .key_file = key_file.value_or(""),
                              .server_name = server_name.value_or("")};
#else
        detail::refuse_url("distlock::mutex was built without OpenSSL, which rediss:// needs");
#endif
    } else if (ca_file || ca_directory || certificate_file || key_file || server_name) {
        detail::refuse_url("it has a parameter for TLS, so it has to begin with rediss:// or rediss+");
    }
    return options;
}

/// True if a colon follows the host, also one in brackets.
bool has_colon(std::string_view host) { return host.find(':', host.rfind(']') + 1) != host.npos; }

/// The parts of `redis://user:password@host,host/path`.
struct several_hosts {
    explicit several_hosts(std::string_view url)
        : scheme{url.substr(0, url.find("://") + 3)} {
        const auto authority = url.substr(scheme.size(), url.find_first_of("/?", scheme.size()) - scheme.size());
        path = url.substr(scheme.size() + authority.size());
        login = authority.substr(0, authority.rfind('@') + 1);
        std::istringstream rest{std::string{authority.substr(login.size())}};
        for (std::string host; std::getline(rest, host, ',');) {
            hosts.push_back(host);
        }
    }

    std::string scheme, login, path;
    std::vector<std::string> hosts;
};

std::shared_ptr<shared_server> open_cluster(const several_hosts& nodes, const hiredis_options& options) {
    std::vector<std::string> urls;
    for (const auto& host : nodes.hosts) {
        urls.push_back(nodes.scheme + nodes.login + host + nodes.path);
    }
    return std::make_shared<server_over<cluster_connection>>(cluster_connection{urls, options}, options);
}

std::shared_ptr<shared_server> open_sentinels(std::string url, const hiredis_options& options) {
    sentinel_options how{.master = options};
    how.sentinels.user = take_parameter(url, "sentinel_user").value_or("");
    how.sentinels.password = take_parameter(url, "sentinel_password").value_or("");
    const several_hosts sentinels{url};
    const auto name = sentinels.path.substr(0, std::min(sentinels.path.find('/', 1), sentinels.path.find('?')));
    if (name.find('@') != name.npos) { // probably the rest of a password, and errors show the name
        detail::refuse_url("write a / in the password as %2F, and an @ in the master's name as %40");
    }
    const auto master = parse_url(sentinels.scheme + sentinels.login + "master" + sentinels.path.substr(name.size()));
    if (name.size() < 2) {
        detail::refuse_url("the master has no name: write redis+sentinel://host:port/name");
    }
    how.master.user = master.user;
    how.master.password = master.password;
    how.master.database = master.database;
    std::vector<std::string> urls;
    for (const auto& host : sentinels.hosts) {
        urls.push_back(sentinels.scheme + host + (has_colon(host) ? "" : ":26379"));
    }
    const sentinel_connection found{urls, detail::percent_decoded(name.substr(1)), std::move(how)};
    return std::make_shared<server_over<hiredis_connection>>(found, options);
}

/// A ? in a password would turn the rest of it into parameters, and errors show those.
void check_password(const several_hosts& url) {
    const auto is_login = [](const std::string& host) { return has_colon(host) && !detail::ends_with_port(host); };
    if (url.path.find('@') != std::string::npos && std::ranges::any_of(url.hosts, is_login)) {
        detail::refuse_url(detail::complaint_about_password);
    }
}

std::shared_ptr<shared_server> open(std::string url) {
    if (!url.starts_with("unix:/") || url.starts_with("unix://")) { // a plain path has no login
        check_password(several_hosts{url});
    }
    const auto options = options_in(url);
    const auto colon = url.find("://");
    const auto plus = std::min(url.find('+'), colon);
    const auto kind = colon == url.npos ? std::string{} : url.substr(plus, colon - plus);
    if (kind == "+cluster") {
        return open_cluster(several_hosts{url.erase(plus, kind.size())}, options);
    }
    if (kind == "+sentinel") {
        return open_sentinels(url.erase(plus, kind.size()), options);
    }
    if (url.starts_with("redis") && !kind.empty()) {
        detail::refuse_url("behind redis+ there has to be sentinel:// or cluster://");
    }
    return std::make_shared<server_over<hiredis_connection>>(hiredis_connection{url, options}, options);
}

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

} // namespace

distlock_server* distlock_open(const char* url, distlock_failure* why) noexcept {
    return guarded(*why, [url] { return std::make_unique<distlock_server>(distlock_server{open(url)}).release(); });
}
void distlock_close(distlock_server* server) noexcept {
    const not_cancelled here;
    if (server != nullptr) {
        server->its->let_go();
    }
    delete server;
}
void distlock_cancel_waits(distlock_server* server) noexcept {
    distlock_failure ignored;
    guarded(ignored, [server] { server->its->waits.get().request_stop(); });
}

distlock_mutex* distlock_make(const distlock_server* server, const char* key, std::size_t size, const distlock_how* how,
                              distlock_failure* why) noexcept {
    return guarded(*why, [=] {
        if (server == nullptr) { // a global in another file
            throw std::system_error{errc::invalid_argument,
                                    "mutex " + detail::in_quotes({key, size}) + ": its server is constructed later"};
        }
        return server->its->make_mutex({key, size}, *how);
    });
}
void distlock_free(distlock_mutex* mutex) noexcept {
    const detail::kept_errno callers;
    const not_cancelled here;
    for (auto* each = innermost_loss; each != nullptr; each = each->outer) {
        if (each->of == mutex) { // on_loss deletes it, or calls exit(), which destroys globals. It is still in use
            each->has_destroyed_it = true;
            return;
        }
    }
    delete mutex;
}
int distlock_lock(distlock_mutex* mutex, double seconds, distlock_failure* why) noexcept {
    return guarded(*why, [=] { return mutex->lock(seconds) ? 1 : 0; });
}
void distlock_unlock(distlock_mutex* mutex) noexcept {
    distlock_failure ignored;
    guarded(ignored, [mutex] { mutex->unlock(); });
}
int distlock_release(distlock_mutex* mutex) noexcept {
    distlock_failure ignored;
    is_releasing = true;
    const bool was_ours = guarded(ignored, [mutex] { return mutex->release(); });
    is_releasing = false;
    return was_ours ? 1 : 0;
}
std::int64_t distlock_remaining_ns(distlock_mutex* mutex) noexcept {
    distlock_failure ignored;
    return guarded(ignored, [mutex] { return mutex->remaining().count(); });
}
std::uint64_t distlock_fence(distlock_mutex* mutex, distlock_failure* why) noexcept {
    return guarded(*why, [mutex] { return mutex->fence(); });
}

} // namespace distlock
