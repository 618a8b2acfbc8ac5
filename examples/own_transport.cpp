// SPDX-License-Identifier: MIT
//
// How to write a transport of your own: the locks work over any class that models distlock::connection. This one reads
// and writes through hiredis, so it could also use TLS, for example: see connect(). Usage: own_transport [port]; the
// server is on this machine.
#include <distlock/redis_lock.hpp>

#include <hiredis/hiredis.h>

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <chrono>
#include <csignal>
#include <cstdint>
#include <iostream>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace {

using distlock::errc, distlock::lease_clock, distlock::reply;

struct freed {
    void operator()(redisContext* context) const { redisFree(context); }
    void operator()(redisReply* answer) const { freeReplyObject(answer); }
};

reply converted(const redisReply& answer) {
    switch (answer.type) {
    case REDIS_REPLY_STATUS:
        return reply::status({answer.str, answer.len});
    case REDIS_REPLY_ERROR:
        return reply::error({answer.str, answer.len});
    case REDIS_REPLY_STRING:
        return reply::string({answer.str, answer.len});
    case REDIS_REPLY_INTEGER:
        return reply::integer(answer.integer);
    case REDIS_REPLY_ARRAY: {
        std::vector<reply> elements;
        for (const auto* element : std::span{answer.element, answer.elements}) {
            elements.push_back(converted(*element));
        }
        return reply::array(std::move(elements));
    }
    default:
        return reply::nil();
    }
}

void append(redisContext& to, std::span<const std::string_view> argv) {
    std::vector<const char*> words;
    std::vector<std::size_t> sizes; // so that a key or a token may hold any octet
    for (const auto word : argv) {
        words.push_back(word.data());
        sizes.push_back(word.size());
    }
    redisAppendCommandArgv(&to, static_cast<int>(argv.size()), words.data(), sizes.data());
}

class own_transport {
public:
    explicit own_transport(int port)
        : port_{port} {}

    reply execute(std::span<const std::string_view> argv, lease_clock::time_point deadline, std::error_code& ec) {
        // A connection can die silently, so give up early enough for the lock to try a new one.
        deadline = std::min(deadline, lease_clock::now() + std::chrono::milliseconds{1500});
        if (std::exchange(process_, getpid()) != getpid()) {
            drop(); // a forked child must not use its parent's connection
        }
        bool fine = context_ || connect(deadline);
        ec = fine ? errc::unknown_outcome : errc::unreachable; // until an answer comes
        if (fine) {
            append(*context_, argv);
        }
        for (int sent = 0; fine && sent == 0;) {
            fine = ready(POLLOUT, deadline) && redisBufferWrite(context_.get(), &sent) == REDIS_OK;
        }
        void* answer = nullptr;
        while (fine && redisGetReplyFromReader(context_.get(), &answer) == REDIS_OK && answer == nullptr) {
            fine = ready(POLLIN, deadline) && redisBufferRead(context_.get()) == REDIS_OK;
        }
        if (answer == nullptr) {
            context_.reset(); // the next command reconnects, so that it never gets a late reply
            return {};
        }
        ec.clear();
        return converted(*std::unique_ptr<redisReply, freed>{static_cast<redisReply*>(answer)});
    }

    void drop() { context_.reset(); } // optional: a lock leaves a server that has become a replica

private:
    bool connect(lease_clock::time_point deadline) {
        context_.reset(redisConnectNonBlock("127.0.0.1", port_));
        int error = 0;
        socklen_t size = sizeof error;
        // For TLS, redisInitiateSSLWithContext() follows here; for a password, an AUTH.
        return context_ && context_->err == 0 && ready(POLLOUT, deadline) &&
               getsockopt(context_->fd, SOL_SOCKET, SO_ERROR, &error, &size) == 0 && error == 0;
    }

    /// Waits for the socket, until the deadline at most, even if signals interrupt it.
    bool ready(short event, lease_clock::time_point deadline) const {
        for (pollfd entry{context_->fd, event, 0};;) {
            const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - lease_clock::now());
            const int found = poll(&entry, 1, static_cast<int>(std::clamp<std::int64_t>(left.count(), 0, 60'000)));
            if (found > 0 || left.count() <= 0 || (found < 0 && errno != EINTR)) {
                return found > 0;
            }
        }
    }

    int port_;
    pid_t process_ = getpid();
    std::unique_ptr<redisContext, freed> context_;
};

static_assert(distlock::connection<own_transport>);

const char* yes_or_no(bool answer) { return answer ? "yes" : "no"; }

} // namespace

int main(int argc, char** argv) try {
    std::signal(SIGPIPE, SIG_IGN); // hiredis causes it when the server has closed the connection
    const std::string_view given = argc > 1 ? argv[1] : "6379";
    std::uint16_t port = 0;
    if (*std::from_chars(given.data(), given.data() + given.size(), port).ptr != '\0' || port == 0) {
        std::cerr << "usage: own_transport [PORT], with a port from 1 to 65535\n";
        return 2;
    }
    own_transport mine{port};
    own_transport yours{port};
    distlock::redis_lock my_lock{mine, "orders:42"};
    distlock::redis_lock your_lock{yours, "orders:42"};
    {
        const std::lock_guard guard{my_lock};
        std::cout << "I have it. Do you get it? " << yes_or_no(your_lock.try_lock()) << '\n';
    }
    std::cout << "I gave it back. Do you get it? " << yes_or_no(your_lock.try_lock()) << '\n';
} catch (const std::exception& trouble) {
    std::cerr << trouble.what() << '\n';
    return 1;
}
