// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/reply.hpp"

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace distlock::simulation {

/// A model, without Redis, of how protocol/line_script.hpp must handle one lock. All times are in ms, unless a name
/// says `us`.
class line_model {
public:
    static constexpr std::int64_t readers = 1'000'000'000;

    struct question {
        std::string token;
        std::int64_t ttl;
        std::int64_t limit;
        std::int64_t waited_us;
        std::int64_t responds;
        bool several;          // asks for other locks too
        bool has_some = false; // of those already
        bool waits() const { return waited_us >= 0; }
    };

    /// Sets the time, and ends leases, places and calls that are over.
    void set_clock(std::int64_t us);

    /// Returns how long to wait, or nullopt if the caller may take() the lock.
    std::optional<std::int64_t> ask(const question& q);
    /// True if the last ask() has begun a gap for clients that poll.
    bool gives_way() const { return gives_way_; }
    /// True if the caller of the last ask() is the first in line.
    bool is_next(const question& q) const { return !line_.empty() && line_.front().token == q.token; }
    void take(const std::string& token, std::int64_t limit, std::int64_t ttl);
    /// Like take(), for a client that ignores the line.
    void overtake(const std::string& token, std::int64_t ttl);
    /// True from overtake() until the next client is called. Waiters may ask more often during this time.
    bool is_overtaken() const { return is_overtaken_; }
    /// Returns 1 if the token holds the lock, 0 if it does not, -1 if another one holds it alone.
    int find(const std::string& token) const;
    /// How much of the token's lease is left.
    std::int64_t left(const std::string& token) const { return holders_.at(token) - now_; }
    /// Returns what find() returned before the release.
    int release(const std::string& token, std::int64_t min_hold);
    /// The release of an exclusive lock. Returns -2 if several clients hold it.
    int release_exclusive(const std::string& token, std::int64_t min_hold);

    bool is_free() const { return holders_.empty(); }
    void erase_holders() { holders_.clear(); }
    /// True if the token was called, and its client has not received the call yet.
    bool was_called(const std::string& token) const { return bells_.contains(token); }

    /// Everything that can be seen on the server.
    std::string text() const;

private:
    struct place {
        std::int64_t since_us;
        std::string token;
        std::int64_t alive_until;
        std::int64_t limit;
        std::int64_t responds;
        auto operator<=>(const place&) const = default;
    };
    struct bell {
        std::string pauses;
        std::int64_t ends;
    };

    std::int64_t left() const;
    void leave(const std::string& token);
    void ring(const std::string& token, std::int64_t pause);
    void admit(const std::string& asking);

    std::int64_t now_us_ = 0;
    std::int64_t now_ = 0;
    bool alone_ = false;                          // the holder is an exclusive one
    std::map<std::string, std::int64_t> holders_; // with the end of each lease
    std::vector<place> line_;                     // sorted
    std::map<std::string, bell> bells_;
    std::optional<std::int64_t> free_; // the field of that name: negative after a gap for clients that poll
    std::int64_t free_ends_ = 0;
    bool is_overtaken_ = false;
    bool gives_way_ = false;
};

} // namespace distlock::simulation
