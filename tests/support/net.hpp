// SPDX-License-Identifier: MIT
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <filesystem>
#include <optional>
#include <string>
#include <utility>

/// Sockets for test servers: Unix and 127.0.0.1, non-blocking, close-on-exec. Throws std::system_error if one cannot be
/// set up.
namespace distlock::test {

class unique_fd {
public:
    unique_fd() = default;
    explicit unique_fd(int fd) noexcept
        : fd_{fd} {}
    unique_fd(unique_fd&& other) noexcept
        : fd_{std::exchange(other.fd_, -1)} {}
    unique_fd& operator=(unique_fd&& other) noexcept {
        if (this != &other) {
            reset();
            fd_ = std::exchange(other.fd_, -1);
        }
        return *this;
    }
    ~unique_fd() { reset(); }

    int get() const noexcept { return fd_; }
    explicit operator bool() const noexcept { return fd_ >= 0; }
    void reset() noexcept;

private:
    int fd_ = -1;
};

/// Reserves a port of 127.0.0.1 without listening on it. The system gives it to no other program, but a server that
/// sets SO_REUSEADDR can use it. Port 0 means any free one. Throws if another program has the port.
unique_fd reserve_port(int port = 0);

unique_fd listen_unix(const std::filesystem::path& path);
/// Port 0 means any free one.
unique_fd listen_tcp(int port);
int port_of(const unique_fd& listener);
/// Accepts the next waiting client. Returns an empty descriptor if there is none.
unique_fd accept_from(const unique_fd& listener);
/// Returns an empty descriptor if nobody listens there.
unique_fd connect_unix(const std::filesystem::path& path);

/// Appends the data that has arrived, up to a limit that keeps one peer from starving the others. Returns false if the
/// peer has closed the connection.
bool receive_into(std::string& buffer, const unique_fd& from);

/// Octets to be sent in order, each when it is due and the peer accepts it.
class outbox {
public:
    using clock = std::chrono::steady_clock;
    /// What happens after the octets were sent.
    enum class then : std::uint8_t { nothing, cut, silence };
    static constexpr clock::time_point held() noexcept { return clock::time_point::max(); }

    void push(std::string bytes, clock::time_point not_before, then after = then::nothing, bool endless = false);
    /// Sends one octet at each `interval`, the first one at once.
    void push_drip(const std::string& bytes, std::chrono::milliseconds interval, then after = then::nothing);
    /// Makes held octets due at `not_before`.
    void release_held(clock::time_point not_before);
    void clear() { queue_.clear(); }

    bool empty() const noexcept { return queue_.empty(); }
    bool is_due(clock::time_point now) const noexcept { return !queue_.empty() && queue_.front().not_before <= now; }
    /// When the next octets are due; held() if there are none.
    clock::time_point next_due() const noexcept { return queue_.empty() ? held() : queue_.front().not_before; }
    /// Sends the octets that are due, as far as the peer accepts them. Returns `cut` if the peer is gone.
    then flush(const unique_fd& to, clock::time_point now);

private:
    struct chunk {
        std::string bytes;
        clock::time_point not_before;
        then after;
        bool endless;
        std::size_t gone = 0;
    };
    std::deque<chunk> queue_;
};

} // namespace distlock::test
