// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/clock.hpp"
#include "distlock/detail/definition.hpp"
#include "distlock/detail/threads.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/engine/link.hpp"
#include "distlock/engine/loop.hpp"
#include "distlock/protocol/server_errors.hpp"
#include "distlock/transport/blocking_transport.hpp"
#include "distlock/transport/server_info.hpp"
#include "distlock/transport/server_state.hpp"
#include "distlock/transport/stored_command.hpp"
#include "distlock/transport/timeout.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <deque>
#include <exception>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::transport {

/// The link over a blocking_transport. Its commands run one after the other, outside the mutex: on a thread of the
/// link's own, or in flush() on the caller's thread if the loop has none.
class blocking_link final : public engine::link, engine::loop::channel {
public:
    /// Without a transport, all commands fail.
    blocking_link(engine::loop& events, listener& above, std::shared_ptr<blocking_transport> over, std::string address,
                  adapter_options options)
        : events_{events}
        , above_{above}
        , transport_{std::move(over)}
        , address_{std::move(address)}
        , state_{options.allow_eviction} {
        events.add(*this);
    }
    ~blocking_link() override {
        worker_.finish();
        events_.remove(*this);
    }

    void send(const engine::command& what, engine::answer_handler then, time_point /*now*/) override {
        queue_.emplace_back(what, std::move(then));
    }
    std::string_view inbox(std::string_view /*key*/, time_point /*now*/) override { return {}; }
    time_point owners_only_until(std::string_view /*key*/) const override { return state_.owners_only_until(); }
    time_point heard_at(std::string_view /*key*/) const override { return heard_at_; }
    std::string address() const override { return address_; }

private:
    /// One call of the transport: the oldest command, or the question for INFO that has to come before it.
    struct step {
        const engine::command* what;
        bool is_probe;
        time_point begun_at;
        time_point deadline;
        engine::answer got{};
    };

    static constexpr std::chrono::seconds usual_timeout{1};

    pollfd interest() const override { return {-1, 0, 0}; }
    void ready(short /*events*/, time_point /*now*/) override {}

    void flush(engine::loop::guard& held) override {
        if (queue_.empty() || std::exchange(is_running_, true)) {
            return;
        }
        if (events_.has_thread()) {
            is_running_ = worker_.run([this, door = events_.its_door()] { work(*door); });
            if (!is_running_) {
                const engine::answer why =
                    std::unexpected{engine::failure{errc::unreachable, "no thread can be started"}};
                for (const auto& each : std::exchange(queue_, {})) {
                    each.then(why, lease_clock::now());
                }
            }
            return;
        }
        for (auto next = advance({}, lease_clock::now()); next; next = advance(std::move(next), lease_clock::now())) {
            held.unlock();
            perform(*next);
            held.lock();
        }
    }

    void work(engine::loop::door& door) {
        for (std::optional<step> done;;) {
            std::optional<step> next;
            door.visit([&](time_point now) { next = advance(std::move(done), now); });
            if (!next) {
                return;
            }
            perform(*next);
            done = std::move(next);
        }
    }

    /// Takes the result of a step, and returns the next one.
    std::optional<step> advance(std::optional<step> done, time_point now) {
        if (done) {
            finish(*done, now);
        }
        if (transport_ && transport_->has_changed()) {
            is_in_doubt_ = true;
        }
        for (bool is_fresh = done && done->is_probe; !queue_.empty(); is_fresh = false) {
            const engine::command& what = queue_.front().what;
            if (what.is_attempt && sample_key_.empty()) {
                is_in_doubt_ = true;
                sample_key_ = what.key;
            }
            const bool is_probe =
                !is_fresh && !sample_key_.empty() && (is_in_doubt_ || (what.is_attempt && state_.wants_info(now)));
            if (auto why = what.is_attempt && !is_probe ? state_.objection(now) : std::nullopt) {
                answer_oldest(std::unexpected{std::move(*why)}, now);
                continue;
            }
            const time_point latest = now + factor_.times(usual_timeout);
            return step{&what, is_probe, now, std::clamp(what.deadline, now + milliseconds{500}, latest)};
        }
        is_running_ = false;
        return std::nullopt;
    }

    /// Not under the mutex. The user's code runs only here.
    void perform(step& next) noexcept {
        try {
            next.got = next.is_probe ? probe(next.deadline) : run(*next.what, next.deadline);
        } catch (...) {
            next.got = std::unexpected{engine::failure{errc::unknown_outcome, "the connection has thrown an exception",
                                                       engine::outlook::final, true, std::current_exception()}};
        }
    }

    /// Asks in a script, because some proxies close the connection at INFO. It always names the same key, so that a
    /// transport to several servers always asks the same one.
    engine::answer probe(time_point deadline) {
        auto got = execute(std::array<std::string_view, 4>{"EVAL", info_script, "1", sample_key_}, deadline);
        if (!got) {
            return got.error().code == errc::protocol && !transport_->is_broken() ? reply{} : got;
        }
        info_ = {};
        info_.read(*got);
        if (auto why = info_.unfit()) {
            transport_->drop();
            return std::unexpected{std::move(*why)};
        }
        if (got->is_error() && protocol::remedy_for(got->text()) != protocol::remedy::report) {
            return std::unexpected{engine::failure::from_reply(got->text())};
        }
        return got;
    }

    engine::answer run(const engine::command& what, time_point deadline) {
        if (what.script == nullptr) {
            return execute(what.words, deadline);
        }
        words_.assign({"EVALSHA", what.script->sha1});
        words_.insert(words_.end(), what.words.begin(), what.words.end());
        if (!sends_texts_) {
            auto got = execute(words_, deadline);
            if (!got || !got->is_error() || protocol::remedy_for(got->text()) != protocol::remedy::whole_text) {
                return got;
            }
            sends_texts_ = protocol::refuses_evalsha(got->text());
        }
        words_[0] = "EVAL";
        words_[1] = what.script->text;
        return execute(words_, deadline);
    }

    engine::answer execute(std::span<const std::string_view> words, time_point deadline) {
        using engine::outlook;
        if (!transport_) {
            return std::unexpected{engine::failure{
                errc::invalid_argument, "a forked child needs a connection of its own, and this one has no another()",
                outlook::final}};
        }
        std::error_code ec;
        reply got = transport_->execute(words, deadline, ec);
        if (!ec) {
            if (asks_to_reconnect(got)) {
                transport_->drop();
            }
            return got;
        }
        const bool is_unsent = ec == errc::unreachable;
        const outlook next = transport_->is_broken() || ec == errc::invalid_argument    ? outlook::final
                             : is_unsent || ec == errc::protocol || ec == errc::refused ? outlook::down
                                                                                        : outlook::passes;
        return std::unexpected{engine::failure{ec, transport_->last_error(), next, !is_unsent}};
    }

    static bool asks_to_reconnect(const reply& got) {
        return got.is_error() && protocol::remedy_for(got.text()) == protocol::remedy::reconnect;
    }

    void finish(step& done, time_point now) {
        if (!done.got) {
            return fail(done, now);
        }
        heard_at_ = now;
        if (done.is_probe) {
            is_in_doubt_ = false;
            if (state_.meet(info_, now)) {
                above_.replaced(*this, now);
            }
            return;
        }
        if (asks_to_reconnect(*done.got)) {
            lose(done.got->text(), now);
        } else if (!done.got->is_error()) {
            factor_.answered(now - done.begun_at, usual_timeout);
            state_.served(now);
            has_worked_ = true;
        }
        answer_oldest(done.got, now);
    }

    /// The rest of the queue fails too. Otherwise each command would wait for its own time-out, one after the other.
    void fail(step& done, time_point now) {
        engine::failure& why = done.got.error();
        if (now - done.begun_at >= factor_.times(usual_timeout) * 9 / 10) {
            factor_.ran_out();
        }
        if (why.code == errc::unreachable && why.next == engine::outlook::down) {
            state_.was_away(now);
        }
        heard_at_ = why.code == errc::refused ? now : heard_at_;
        lose(why.reason, now);

        const bool concerns_all = why.code == errc::refused || why.code == errc::invalid_argument;
        engine::failure unsent{concerns_all ? why.code : errc::unreachable, why.reason,
                               why.thrown ? engine::outlook::passes : why.next};
        if (done.is_probe) {
            why.code = unsent.code;
            why.may_have_run = false;
        }
        const engine::answer others = std::unexpected{std::move(unsent)};
        const engine::answer* got = &done.got;
        for (const auto& each : std::exchange(queue_, {})) {
            each.then(*std::exchange(got, &others), now);
        }
    }

    /// The next command may reach another server.
    void lose(std::string_view reason, time_point now) {
        is_in_doubt_ = true;
        sample_key_ = sample_key_.empty() ? queue_.front().what.key : sample_key_;
        state_.troubled(now);
        state_.turned_away(reason, info_.run_id, now);
        info_ = {};
        if (std::exchange(has_worked_, false)) {
            above_.disconnected(*this, now);
        }
    }

    void answer_oldest(const engine::answer& got, time_point now) {
        const auto then = std::move(queue_.front().then);
        queue_.pop_front();
        then(got, now);
    }

    engine::loop& events_;
    listener& above_;
    const std::shared_ptr<blocking_transport> transport_;
    const std::string address_;
    std::deque<stored_command> queue_; // its elements stay where they are while others are added
    server_state state_;
    time_point heard_at_;
    bool is_running_ = false;

    // Only for the thread that has set is_running_.
    timeout_factor factor_;
    server_info info_;
    std::string sample_key_;
    std::vector<std::string_view> words_;
    bool sends_texts_ = false;
    bool is_in_doubt_ = false;
    bool has_worked_ = false;

    detail::workers worker_{1};
};

DISTLOCK_DEFINITION engine::blueprint
blocking_blueprint(std::function<std::shared_ptr<blocking_transport>()> transport_for, const std::string& address,
                   bool has_thread, adapter_options options) {
    auto make = [transport_for = std::move(transport_for), address, options](engine::loop& events,
                                                                             engine::link::listener& above) {
        return std::make_unique<blocking_link>(events, above, transport_for(), address, options);
    };
    return {.links = {std::move(make)}, .address = address, .has_thread = has_thread};
}

} // namespace distlock::inline v0_2::transport
