// SPDX-License-Identifier: MIT
#pragma once

#include "support/eventually.hpp"
#include "support/poll_thread.hpp"
#include "support/redis_server.hpp"
#include "support/resp.hpp"
#include "support/temp_dir.hpp"

#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <list>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

namespace distlock::test {

/// Selects the commands for a fault. Commands are counted over all connections, from 1, starting with the call of
/// fault_proxy::on().
struct at_command {
    std::function<bool(const resp::argv&)> matches;
    std::size_t number = 1; ///< the n-th command that matches; 0: every one

    static at_command nth(std::size_t n);
    /// The n-th command whose first word is `first`, in the same upper or lower case as the client sends it.
    static at_command word(std::string first, std::size_t n = 1);
    static at_command every(std::string first);
    static at_command every();
    /// The n-th command that has this text in one of its words, for example a token.
    static at_command with(std::string_view text, std::size_t n = 1);
};

/// What goes wrong with one command. `then` says whether the connection is closed afterwards, or goes silent: it stays
/// open, but nothing passes any more.
struct fault {
    using milliseconds = std::chrono::milliseconds;
    using then = outbox::then;

    enum class kind : std::uint8_t {
        lose_request,
        cut_in_request,
        delay_request,
        hold_request,
        deliver_after_close,
        lose_reply,
        delay_reply,
        replace_reply,
        duplicate_reply,
        truncate_reply,
        drip_reply,
        cut_after_reply,
    };
    kind what;
    then after = then::nothing;
    milliseconds time{0};
    std::string bytes{};
    std::size_t length = 0;

    /// The server never sees the command. Replies to earlier commands still pass.
    static fault lose_request(then after = then::cut) { return {kind::lose_request, after}; }
    /// The server receives only the first half of the command.
    static fault cut_in_request() { return {kind::cut_in_request}; }
    static fault delay_request(milliseconds by) { return {kind::delay_request, then::nothing, by}; }
    /// Holds the command back, and all later ones on its connection, until deliver_held(), even if the client has
    /// disconnected by then.
    static fault hold_request() { return {kind::hold_request}; }
    /// Does the same until `by` after the client has disconnected.
    static fault deliver_after_close(milliseconds by = {}) { return {kind::deliver_after_close, then::nothing, by}; }

    /// The connection is closed or goes silent after the server has run the command.
    static fault lose_reply(then after = then::cut) { return {kind::lose_reply, after}; }
    static fault delay_reply(milliseconds by) { return {kind::delay_reply, then::nothing, by}; }
    static fault replace_reply(std::string bytes) { return {kind::replace_reply, then::nothing, {}, std::move(bytes)}; }
    static fault duplicate_reply() { return {kind::duplicate_reply}; }
    /// Only the first `length` octets of the reply pass.
    static fault truncate_reply(std::size_t length, then after = then::cut) {
        return {kind::truncate_reply, after, {}, {}, length};
    }
    /// The reply passes octet by octet, one at each `interval`.
    static fault drip_reply(milliseconds interval) { return {kind::drip_reply, then::nothing, interval}; }
    static fault cut_after_reply() { return {kind::cut_after_reply}; }
};

/// What a proxy has seen so far.
struct proxy_traffic {
    std::vector<resp::argv> commands; ///< received from clients, including those that were lost
    std::size_t replies = 0;          ///< received from the server, including those that were lost
    std::size_t connections = 0;      ///< accepted
    std::size_t closed = 0;           ///< accepted connections that have ended

    /// How many commands have this first word.
    std::size_t count(std::string_view first) const;
};

/// A proxy between clients and a server that disturbs commands and replies as networks do. It connects to the server's
/// Unix socket, and listens on a Unix socket and on a port of 127.0.0.1. It runs in a thread of its own. Other threads
/// may call its functions, which have taken effect when they return.
class fault_proxy {
public:
    explicit fault_proxy(const redis_server& server);
    explicit fault_proxy(std::filesystem::path server_socket);
    fault_proxy(const fault_proxy&) = delete;
    fault_proxy& operator=(const fault_proxy&) = delete;
    ~fault_proxy();

    int port() const noexcept { return doors_.port(); }
    std::string url_tcp() const { return "redis://127.0.0.1:" + std::to_string(port()); }
    std::string url_unix() const { return "unix://" + doors_.socket_path().string(); }
    std::filesystem::path socket_path() const { return doors_.socket_path(); }

    /// If several faults apply to one command, the one that was planned first happens.
    void on(at_command where, fault what);
    /// Cancels all planned faults. What is lost stays lost, and what is held back stays held back.
    void clear();

    /// pass: forwards everything. refuse: nobody can connect. black_hole: clients can connect, but neither they nor
    /// those already connected receive anything any more, and what they send is lost.
    enum class mode : std::uint8_t { pass, refuse, black_hole };
    void set_mode(mode now);
    /// Closes all current connections.
    void cut_all();
    /// Delivers the commands that hold_request() holds back, and waits until the server has answered them or has closed
    /// their connections. Returns how many there were.
    std::size_t deliver_held();

    proxy_traffic traffic() const;
    /// Waits until `condition` is true for the traffic. Returns false if it is not within `limit`.
    bool wait_for(const std::function<bool(const proxy_traffic&)>& condition,
                  std::chrono::milliseconds limit = patience) const;

private:
    using clock = poll_thread::clock;

    struct rule {
        at_command where;
        fault what;
        std::size_t seen = 0;
    };

    /// A reply that is still due, and the fault that it meets. If the request was lost, there will be no reply, and the
    /// fault hits the connection when all earlier replies have passed.
    struct expected {
        std::optional<fault> what;
        bool from_server = true;
        bool held = false;
    };

    struct session {
        unique_fd client;
        unique_fd server;
        std::string from_client{};
        std::string from_server{};
        outbox to_client{};
        outbox to_server{};
        std::deque<expected> replies{};
        std::optional<std::chrono::milliseconds> late_by{}; ///< the delay of deliver_after_close
        bool deaf = false;                                  ///< accepts no more commands
        bool silent = false;                                ///< nothing passes any more
        bool late = false;                                  ///< has commands to deliver after the client has gone
    };

    void prepare(std::vector<pollfd>& watched, clock::time_point& wake);
    void step();
    void welcome(unique_fd client);
    bool serve(session& one);
    void fall_silent(session& one);
    static bool serve_silence(session& one);
    void take_commands(session& one);
    void forward(session& one, std::string raw, const std::optional<fault>& what);
    void take_replies(session& one);
    static void settle(session& one);
    static void deliver(session& one, std::string raw, const std::optional<fault>& what);
    static bool client_left(session& one);
    std::optional<fault> fault_for(const resp::argv& argv);
    template <class Change>
    void note(Change&& change);

    std::filesystem::path server_socket_;
    temp_dir dir_;
    doors doors_;
    std::list<session> sessions_;
    std::vector<rule> rules_;
    mode mode_ = mode::pass;

    mutable std::mutex mutex_; // guards the members below; all others belong to the thread
    mutable std::condition_variable changed_;
    proxy_traffic traffic_;
    std::size_t held_ = 0; ///< commands held, or delivered but not answered

    poll_thread thread_; // last, because it starts when all other members exist
};

} // namespace distlock::test
