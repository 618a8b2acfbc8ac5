// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/reply.hpp"
#include "simulation/redis/keyspace.hpp"

#include <cstddef>
#include <cstdint>
#include <deque>
#include <limits>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

/// A simulated Redis: one plain object without threads, real time or randomness. The same calls in the same order
/// always give the same replies. The differential test compares it with a real redis-server.
///
///     simulation::server redis;
///     simulation::session client{redis};
///     auto answer = redis.execute(client, argv);        // nullopt: blocked, the reply comes as a wakeup
///     redis.advance(5ms in us); redis.tick();           // the caller sets the wall clock
///     for (auto& [who, answer] : redis.take_wakeups())  // replies to blocked sessions
namespace distlock::simulation {

class server;
struct command;
struct compiled_script;
using arguments = std::span<const std::string_view>;

/// One connection to a server, registered while it lives. Neither copied nor moved.
class session {
public:
    explicit session(server& to);
    ~session();
    session(const session&) = delete;
    session& operator=(const session&) = delete;

    /// False once the server has closed the connection, after CLIENT KILL, a change of role or a crash. Do not execute
    /// commands on it then.
    bool is_open() const { return open_; }
    bool is_blocked() const { return block_ != block::none; }
    std::uint64_t id() const { return id_; }

private:
    friend class server;
    friend struct client_commands;
    friend struct script_engine;
    enum class block : std::uint8_t { none, pop, wait, paused };

    server* server_; // nullptr once the server is gone
    std::uint64_t id_;
    bool open_ = true;
    bool authenticated_;
    bool close_after_reply_ = false;
    /// The replication offset after this session's last command. WAIT waits until replicas have reached it.
    std::uint64_t wrote_ = 0;
    block block_ = block::none;
    std::vector<std::string> keys_; // BLPOP: the keys waited on
    std::size_t wanted_ = 0;        // WAIT: the number of acknowledgements
    std::uint64_t awaited_ = 0;     // WAIT: the offset to be acknowledged
    std::int64_t deadline_ = 0;     // server time in ms, 0: none
    /// Commands that came while it was blocked.
    std::deque<std::vector<std::string>> pending_;
};

/// Conditions under which a server refuses commands, with the error texts of Redis.
struct troubles {
    bool loading = false;
    bool master_down = false;
    bool misconf = false;
    bool out_of_memory = false;
    bool too_few_replicas = false;
    /// Commands that no user may run: "evalsha", "client|kill", "client" for all of its subcommands.
    std::set<std::string, std::less<>> denied;
};

struct wakeup {
    session* who;
    reply answer;
};

class server {
public:
    struct options {
        std::string password{}; // of the user "default"; empty: clients need none
        std::int64_t start_us = 1'700'000'000'000'000;
    };
    server()
        : server(options{}) {}
    explicit server(options chosen);
    ~server();
    server(const server&) = delete;
    server& operator=(const server&) = delete;

    // Clients.
    /// Returns the reply, or nullopt if the command blocks. If the session is already blocked, queues the command and
    /// returns nullopt.
    std::optional<reply> execute(session& from, arguments argv);
    /// Returns the replies given to blocked sessions since the last call, oldest first.
    std::vector<wakeup> take_wakeups() { return std::exchange(wakeups_, {}); }

    // Time. The wall clock may be set to any value. Nothing happens by itself until `tick` is called.
    std::int64_t now_us() const { return now_us_; }
    void set_clock(std::int64_t us);
    void advance(std::int64_t us) { set_clock(now_us_ + us); }
    /// What the server's timer does: ends blocked waits and pauses that are over, deletes some expired keys.
    void tick(std::size_t most_expired = 20);
    /// The earliest server time (ms) at which `tick` has a blocked session to answer.
    std::optional<std::int64_t> next_deadline_ms() const;

    // Faults.
    troubles trouble;
    /// Closes all sessions and forgets scripts, pauses and (unless kept) keys. Replicas have to call follow() again.
    void crash(bool keeps_data);
    /// Deletes a key as the server does when it reaches maxmemory.
    bool evict(std::string_view key);
    void evict_scripts() { scripts_.clear(); }
    /// Closes one session like a broken connection: replies that have not been taken yet are lost.
    void disconnect(session& from);

    // Replication. Every write has an offset. A replica applies writes when pull() is called, and all effects of a
    // command at once.
    std::uint64_t offset() const { return offset_; }
    bool is_replica() const { return role_ == role::replica; }
    /// Becomes a replica with a copy of the primary's current data. Blocked sessions get the error UNBLOCKED and are
    /// closed.
    void follow(server& primary);
    /// Applies the primary's writes up to an offset. Returns false if the link is broken (by a crash or a change of
    /// role).
    bool pull(std::uint64_t up_to = std::numeric_limits<std::uint64_t>::max());
    /// Called on the primary when a replica's acknowledgement of an offset has arrived.
    void acknowledge(server& replica, std::uint64_t up_to);
    /// Becomes a primary with the data it has.
    void promote();

    // For assertions. Looking at keys here neither deletes expired ones nor counts as a command.
    std::vector<std::string> live_keys() const { return keys_.keys(); }
    const entry* peek(std::string_view key) const { return keys_.peek(key); }
    /// How often a command was run, by clients and by scripts.
    std::uint64_t calls(std::string_view command) const;
    std::size_t blocked_sessions() const { return blocked_; }

    /// Called by the list commands after a push, because sessions may be blocked on this key.
    void pushed_to(std::string_view key);

private:
    friend class session;
    friend struct client_commands;
    friend struct script_engine;
    friend class script_runtime;
    enum class role : std::uint8_t { primary, replica };
    struct logged {
        std::uint64_t offset;
        effects changes;
    };
    struct script_hasher {
        using is_transparent = void;
        std::size_t operator()(std::string_view sha) const { return std::hash<std::string_view>{}(sha); }
    };

    reply run(session& from, arguments argv);
    /// Runs a redis.call or redis.pcall. Once the script has written, some conditions no longer refuse its commands.
    reply run_in_script(session& from, arguments argv, bool& wrote);
    reply perform(const command& which, session& from, arguments argv);
    const char* refusal_by_state(const command& which, bool in_script) const;
    bool is_denied(std::string_view name) const;
    bool is_paused_for(const command& which) const;
    void finish(session& from);
    void commit();
    void serve(const std::string& key);
    void run_pending();
    void block(session& whom, session::block why, std::int64_t deadline_ms);
    void unblock(session& whom);
    void answer(session& whom, reply text) { wakeups_.push_back({&whom, std::move(text)}); }
    void close(session& which);
    void end_pause();
    void unlink_primary();
    void unlink_replicas();
    void become_replica();
    std::size_t acknowledged(std::uint64_t offset) const;

    options options_;
    std::int64_t now_us_;
    keyspace keys_;
    std::vector<std::uint64_t> calls_;

    std::map<std::uint64_t, session*> sessions_; // the open ones
    std::set<session*> attached_;                // all; the order depends on addresses, so no reply may depend on it
    std::uint64_t next_session_ = 1;
    std::size_t blocked_ = 0;
    std::unordered_map<std::string, std::deque<session*>> poppers_; // by key, in order of arrival
    std::vector<std::string> ready_;                                // keys pushed to that have blocked sessions
    std::deque<session*> paused_;                                   // blocked by CLIENT PAUSE, in order of arrival
    std::deque<session*> resumed_;                                  // unblocked; their pending commands run next
    std::vector<wakeup> wakeups_;
    std::int64_t paused_until_ = 0;
    bool pause_spares_reads_ = false;

    std::unordered_map<std::string, const compiled_script*, script_hasher, std::equal_to<>> scripts_;

    role role_ = role::primary;
    std::uint64_t offset_ = 0;
    std::deque<logged> log_;
    server* primary_ = nullptr;
    std::map<server*, std::uint64_t> replicas_; // and the offset that each has acknowledged
};

} // namespace distlock::simulation
