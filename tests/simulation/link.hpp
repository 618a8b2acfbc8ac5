// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/engine/link.hpp"

#include "simulation/ledger.hpp"
#include "simulation/planted.hpp"
#include "simulation/process.hpp"
#include "simulation/site.hpp"

#include <algorithm>
#include <deque>
#include <memory>
#include <set>
#include <string>
#include <utility>

namespace distlock::simulation {

/// Keeps the contract of engine::link over the simulated network. It shares no code with the real links, so the
/// breaches that are planted here only show that the checks would notice such a link, not that the real ones are right.
class link final : public engine::link {
public:
    link(world& all, ledger& book, process& home, site& where)
        : world_{all}
        , ledger_{book}
        , home_{home}
        , site_{where} {
        if (all.sky == weather::failovers && !planted("sentinels_only_asked_to_connect")) {
            ask_sentinels();
        }
    }

    void send(const engine::command& what, engine::answer_handler then, time_point) override {
        packet sent{.words = {}, .script = what.script, .key = std::string{what.key}};
        if (what.script != nullptr) {
            sent.words = {"EVAL", std::string{what.script->text}};
        }
        for (const auto word : what.words) {
            sent.words.emplace_back(word);
            sent.token = detail::label_of(word).owner.empty() ? sent.token : word;
        }
        ledger_.count_command(site_, sent);
        unsent_.push_back({std::make_shared<packet>(std::move(sent)), std::move(then), what.is_attempt,
                           what.replicas > 0 ? what.replica_timeout : 0ms});
        home_.after(0s, [this] { flush(); });
    }

    std::string_view inbox(std::string_view, time_point now) override {
        if (has_inbox_ && !inbox_ && is_logged_in_ && now >= next_inbox_at_) {
            next_inbox_at_ = now + 250ms;
            subscribe();
        }
        return channel_;
    }

    time_point owners_only_until(std::string_view) const override { return owners_only_until_; }
    time_point heard_at(std::string_view) const override { return heard_at_; }
    std::string address() const override { return "site " + std::to_string(site_.number); }

    /// Both connections end, as when a proxy restarts or the process dies.
    void cut() {
        for (const auto& each : {wire_, inbox_}) {
            if (each) {
                each->close(world_.now());
            }
        }
    }

private:
    using shared_wire = std::shared_ptr<wire>;

    struct order {
        std::shared_ptr<packet> sent;
        engine::answer_handler then;
        bool is_attempt;
        milliseconds waits_for_replica;
    };

    static constexpr instant timeout = 1s;

    // ---- the network

    void to_server(const shared_wire& over, action what) {
        over->last_up = std::max(over->last_up, world_.now() + world_.latency());
        world_.at(over->last_up, [over, what = std::move(what)] {
            over->to->door.pass([over, what] {
                if (over->is_open()) {
                    what();
                }
            });
        });
    }

    /// It leaves the server after `delay`, if the connection lasts so long.
    void to_client(const shared_wire& over, action what, instant delay = {}) {
        const instant leaves = world_.now() + delay;
        over->last_down = std::max(over->last_down, leaves + world_.latency());
        if (!over->is_silent) {
            home_.at(over->last_down, [this, over, leaves, what = std::move(what)] {
                if ((over == wire_ || over == inbox_) && leaves <= over->closed_at) {
                    heard_at_ = over->to->is_up ? home_.now() : heard_at_;
                    what();
                }
            });
        }
    }

    shared_wire open_wire(server& to, const action& on_close) {
        auto made = std::make_shared<wire>(&to);
        made->on_close = [this, on_close, weak = std::weak_ptr{made}] { to_client(weak.lock(), on_close); };
        to.wires.push_back(made);
        return made;
    }

    /// The command is held up while its connection breaks or goes silent, or its reply is lost.
    void have_mishap() {
        if (world_.random.happens(0.5)) {
            wire_->last_up = std::max(wire_->last_up, world_.now() + world_.random.between(5ms, world::longest_delay));
        }
        if (world_.random.happens(0.7)) {
            to_client(wire_, [this] { close("the connection was reset"); });
        }
        wire_->is_silent = true;
    }

    // ---- commands

    void connect() {
        const bool goes_astray = site_.has_replica && world_.is_rough() && world_.random.happens(0.4);
        server& to = goes_astray ? site_.replica() : site_.master();
        wire_ = open_wire(to, [this] { close("the server has closed the connection"); });
        watch();
        to_server(wire_, [this, &to, over = wire_] {
            to_client(over, [this, is_up = to.is_up, is_loading = to.is_loading, run_id = site_.run_id] {
                was_refused_ = was_refused_ || !is_up || is_loading;
                !is_up       ? close("connection refused", engine::outlook::down)
                : is_loading ? close("LOADING")
                             : log_in(run_id);
            });
        });
    }

    void log_in(unsigned run_id) {
        ++progress_;
        is_logged_in_ = true;
        const unsigned before = std::exchange(run_id_, run_id);
        if (before != run_id && (before != 0 || was_refused_)) {
            world_.trace(home_.name, " finds a new server at ", address());
            owners_only_until_ = home_.now() + (planted("owners_not_first") ? 0ms : engine::owners_first_for);
            home_.replaced(*this, home_.now());
        }
        flush();
    }

    void flush() {
        if (!wire_ && !unsent_.empty()) {
            connect();
        }
        while (is_logged_in_ && !unsent_.empty()) {
            order next = std::move(unsent_.front());
            unsent_.pop_front();
            if (next.is_attempt && owners_only_until_ > home_.now()) {
                ledger_.note_rival(*next.sent);
                fail(next, {errc::unreachable, "owners first", engine::outlook::owners_first});
            } else {
                transmit(std::move(next));
            }
        }
    }

    void transmit(order next) {
        next.sent->goes_by_sha1 = next.sent->script != nullptr && !scripts_.insert(next.sent->script).second;
        if (world_.has_mishap()) {
            have_mishap();
        }
        to_server(wire_, [this, over = wire_, sent = next.sent, patience = next.waits_for_replica] {
            engine::answer got = ledger_.execute(site_, *over->to, *sent);
            instant lag{};
            // On a socket that has written nothing, WAIT returns at once.
            if (patience > 0ms && !got->is_error() && !planted("wait_on_another_socket")) {
                lag = over->to == &site_.master() ? site_.replicated_at - world_.now() : instant::max();
            }
            if (lag > patience) {
                got = std::unexpected{engine::failure{errc::not_replicated, "no replica", engine::outlook::down, true}};
            }
            to_client(over, [this, got] { receive(got); }, std::min<instant>(lag, patience));
        });
        open_.push_back(std::move(next));
        if (open_.size() == 1) {
            watch();
        }
    }

    void receive(const engine::answer& got) {
        if (open_.empty()) {
            return close("unexpected reply");
        }
        const order oldest = std::move(open_.front());
        open_.pop_front();
        watch();
        oldest.then(got, home_.now());
        const auto remedy = got && got->is_error() ? protocol::remedy_for(got->text()) : protocol::remedy::report;
        if (remedy == protocol::remedy::whole_text) {
            scripts_.clear();
        } else if (remedy == protocol::remedy::reconnect) {
            close("not the master");
        }
    }

    /// Starts the time-out anew.
    void watch() {
        const auto then = ++progress_;
        if (is_logged_in_ && open_.empty()) {
            return;
        }
        home_.after(timeout, [this, then] {
            if (progress_ == then && is_logged_in_ && planted("socket_kept_after_a_timeout")) {
                fail_open("no reply in time");
            } else if (progress_ == then) {
                close("no reply in time");
            }
        });
    }

    void fail(const order& one, const engine::failure& why) { one.then(std::unexpected{why}, home_.now()); }

    void fail_open(const char* reason) {
        for (const order& each : std::exchange(open_, {})) {
            fail(each, {errc::unknown_outcome, reason, engine::outlook::passes, true});
        }
    }

    void close(const char* reason, engine::outlook next = engine::outlook::passes) {
        world_.trace(home_.name, " leaves ", address(), ": ", reason);
        ++progress_;
        wire_.reset();
        scripts_.clear();
        fail_open(reason);
        for (const order& each : std::exchange(unsent_, {})) {
            fail(each, {errc::unreachable, reason, next});
        }
        if (std::exchange(is_logged_in_, false)) {
            home_.disconnected(*this, home_.now());
        }
    }

    void ask_sentinels() {
        home_.after(500ms, [this] {
            if (wire_ && wire_->to != &site_.master()) {
                close("the sentinels name another master");
            }
            if (inbox_ && inbox_->to != &site_.master()) {
                inbox_->close(world_.now());
                close_inbox();
            }
            ask_sentinels();
        });
    }

    // ---- the inbox

    void subscribe() {
        const std::string name = "distlock.inbox." + std::to_string(world_.random.bits() % 1'000'000'000);
        inbox_ = open_wire(*wire_->to, [this] { close_inbox(); });
        inbox_->on_message = [this, weak = std::weak_ptr{inbox_}](const std::string& message) {
            if (world_.has_mishap()) {
                return;
            }
            to_client(weak.lock(), [this, message] {
                world_.trace(home_.name, " is called by ", address(), ": ", message);
                home_.called(*this, message, home_.now());
            });
        };
        to_server(inbox_, [this, name, over = inbox_] {
            if (!over->to->is_up || over->to->is_loading) {
                return over->close(world_.now());
            }
            over->channel = name;
            to_client(over, [this, name] {
                channel_ = name;
                home_.inbox_changed(*this, home_.now());
            });
        });
    }

    void close_inbox() {
        inbox_.reset();
        if (!std::exchange(channel_, {}).empty()) {
            home_.inbox_changed(*this, home_.now());
        }
    }

    world& world_;
    ledger& ledger_;
    process& home_;
    site& site_;
    shared_wire wire_;
    shared_wire inbox_;
    std::deque<order> unsent_;
    std::deque<order> open_;
    std::set<const protocol::script*> scripts_; // whose text this connection has carried
    std::string channel_;
    time_point owners_only_until_{};
    time_point heard_at_{};
    time_point next_inbox_at_{};
    std::uint64_t progress_ = 0;
    unsigned run_id_ = 0;
    bool is_logged_in_ = false;
    bool was_refused_ = false;
    bool has_inbox_ = world_.random.happens(0.9);
};

} // namespace distlock::simulation
