// SPDX-License-Identifier: MIT
#include "simulation/line/random_clients.hpp"

#include "distlock/protocol/command.hpp"
#include "distlock/protocol/queued.hpp"
#include "distlock/protocol/side_key.hpp"
#include "simulation/line/model.hpp"

#include <algorithm>
#include <array>
#include <map>
#include <optional>
#include <random>
#include <stdexcept>

namespace distlock::simulation {
namespace {

struct client {
    std::string token{}; // empty: it wants no lock
    std::vector<std::size_t> locks{};
    std::int64_t limit = 1;
    std::int64_t since = 0; // us
    std::int64_t ends = 0;  // us; when its lease ends, 0: it has none
    int asked = 0;          // the step of its last request, 0: it does not wait
    int called = 0;         // the step in which it was called after that
    std::int64_t alive = 0; // ms; it has promised to ask again by then
    std::int64_t fence = 0; // of its lease, 0: it has none

    bool holds() const { return ends > 0; }
};

std::string shown(const reply& r) {
    if (r.is_array()) {
        std::string all = "[";
        for (const auto& each : r.elements()) {
            all += shown(each) + ' ';
        }
        return all + ']';
    }
    return r.is_integer() ? std::to_string(r.as_integer()) : r.is_nil() ? "nil" : std::string{r.text()};
}

class sequence {
public:
    sequence(std::uint64_t seed, const line_server& server, std::string_view line, std::string_view hand_over)
        : random_{seed}
        , server_{server}
        , script_{line}
        , hand_over_{hand_over, {}}
        , locks_(one_in(3) ? 3 : 1)
        , kind_{below(4)} {
        server_.set_clock(now_);
        server_.run({"FLUSHALL"});
    }

    void run() {
        for (step_ = 1; step_ <= 120; ++step_) {
            pass(pick(
                {0, 0, 7, 1000, 3000, 20'000, 60'000, 250'000, 260'000, 700'000, 1'100'000, 1'400'000, 3'000'000}));
            act(clients_[below(clients_.size())]);
            for (std::size_t i = 0; i < locks_.size(); ++i) {
                expect("lock " + names[i], observed(i), locks_[i].text());
            }
            check_exclusion();
            note_calls();
        }
        pass(10'000'000);
        auto left = server_.keys();
        std::erase_if(left, [](const std::string& key) { return key.ends_with(".counter"); });
        expect("keys left", left.empty() ? "" : left.front(), "");
    }

    std::string log() const {
        std::string all;
        for (std::size_t i = log_.size() - std::min<std::size_t>(log_.size(), 25); i < log_.size(); ++i) {
            all += log_[i] + '\n';
        }
        return all;
    }

private:
    inline static const std::array<std::string, 3> names{"a", "b", "c"};

    std::size_t below(std::size_t bound) { return random_() % bound; }
    bool one_in(std::size_t bound) { return below(bound) == 0; }
    std::int64_t pick(std::initializer_list<std::int64_t> from) { return from.begin()[below(from.size())]; }

    void pass(std::int64_t us) {
        now_ += us;
        server_.set_clock(now_);
        for (auto& each : locks_) {
            each.set_clock(now_);
        }
    }

    void note(const std::string& what) { log_.push_back(std::to_string(now_ / 1000) + ' ' + what); }
    void expect(const std::string& what, const std::string& got, const std::string& wanted) {
        if (got != wanted) {
            throw std::runtime_error{what + "\n  is        " + got + "\n  should be " + wanted};
        }
    }

    // ---- what clients do

    void act(client& who) {
        const auto dice = below(100);
        if (dice < 2) {
            lose(below(locks_.size()));
        } else if (dice < 3) {
            note("FLUSHALL");
            server_.run({"FLUSHALL"});
            locks_.assign(locks_.size(), {});
            last_fences_ = {};
            pass(0);
            for (auto& each : clients_) {
                each = each.holds() ? client{} : each;
                each.asked = 0;
            }
        } else if (who.token.empty()) {
            begin(who);
            dice < 10 ? set(who) : ask(who, !one_in(6));
        } else if (who.holds() ? dice < 25 : dice < 75) {
            who.holds() ? extend(who) : ask(who, !one_in(20));
        } else {
            if (one_in(7)) {
                note(who.token + " dies");
            } else {
                release(who, pick({0, 0, 0, 40, 1500}));
            }
            who = {};
        }
    }

    void begin(client& who) {
        auto digits = std::to_string(++tokens_);
        who.token = std::string(32 - digits.size(), "abcd"[&who - clients_.data()]) + digits;
        who.since = now_;
        for (std::size_t i = 0; i < locks_.size(); ++i) {
            if (one_in(2)) {
                who.locks.push_back(i);
            }
        }
        if (who.locks.empty()) {
            who.locks.push_back(0);
        }
        const std::array<std::int64_t, 4> limits{1, pick({2, 3, 3}),
                                                 pick({1, line_model::readers, line_model::readers}),
                                                 pick({1, 2, 3, line_model::readers})};
        who.limit = limits[kind_];
    }

    void lose(std::size_t which) {
        note("DEL " + names[which]);
        server_.run({"DEL", names[which]});
        locks_[which].erase_holders();
        for (auto& each : clients_) {
            if (each.holds() && std::ranges::count(each.locks, which) > 0) {
                each = {};
            }
        }
    }

    void set(client& who) {
        who.locks.resize(1);
        who.limit = 1;
        const auto ttl = pick({50, 2000});
        auto& lock = locks_[who.locks[0]];
        const bool free = lock.is_free();
        const auto got = server_.run({"SET", names[who.locks[0]], who.token, "NX", "PX", std::to_string(ttl)});
        note("SET NX by " + who.token + ": " + shown(got));
        expect("SET NX", shown(got), free ? "OK" : "nil");
        if (free) {
            lock.overtake(who.token, ttl);
            who.ends = now_ + ttl * 1000;
        } else {
            who = {};
        }
    }

    reply run_script(const client& who, std::string_view op, std::initializer_list<std::int64_t> args,
                     bool fenced = false) {
        std::vector<std::string> words;
        std::vector<std::string> undeclared;
        for (const auto i : who.locks) {
            words.push_back(names[i]);
            auto& side_keys = op == "ask" ? words : undeclared;
            side_keys.insert(side_keys.end(), {side(i, "waiting"), side(i, "asked")});
            if (fenced) {
                words.push_back(names[i] + ".counter");
            }
        }
        words.insert(words.begin(), {"EVAL", script_, std::to_string(words.size())});
        words.insert(words.end(), {std::string{op}, who.token});
        std::string text = std::string{op} + ' ' + who.token + " locks " + std::to_string(who.locks.size());
        for (const auto each : args) {
            words.push_back(std::to_string(each));
            text += ' ' + words.back();
        }
        if (op == "release") {
            words.insert(words.end(), undeclared.begin(), undeclared.end());
        }
        if (fenced) {
            words.emplace_back("fenced");
        }
        const std::vector<std::string_view> argv{words.begin(), words.end()};
        auto got = server_.execute(argv);
        note(text + ": " + shown(got));
        return got;
    }

    void ask(client& who, bool waits) {
        // As in queue.hpp: a reader or permit that has waited behind other threads says for how long, under a token that has no place.
        const bool tells_age = !waits && who.limit > 1 && who.asked == 0;
        who.since -= tells_age ? pick({0, 300'000, 3'000'000}) : 0;
        const auto waited = now_ - who.since;
        const auto without_place = tells_age ? -1 - waited : -1;
        line_model::question q{who.token,       pick({30, 400, 4000}), who.limit, waits ? waited : without_place,
                               pick({50, 350}), who.locks.size() > 1};
        const bool fenced = one_in(3);
        const auto got = run_script(who, "ask", {q.ttl, q.limit, q.waited_us, q.responds}, fenced);
        for (std::size_t i = 0; i < who.locks.size(); ++i) {
            auto& lock = locks_[who.locks[i]];
            q.has_some = i > 0;
            if (auto pause = lock.ask(q)) {
                if (lock.is_overtaken() && got.is_array()) {
                    pause = std::min(*pause, std::max<std::int64_t>(got.elements().at(1).as_integer(), 10));
                }
                const auto hash = lock.is_next(q) ? ' ' + std::to_string(protocol::queued::holders_ahead(got)) : "";
                expect("ask", shown(got),
                       "[0 " + std::to_string(*pause) + ' ' + std::to_string(i + 1) +
                           (lock.gives_way() ? " gap" : hash) + " ]");
                who.asked = step_;
                who.called = 0;
                who.alive = now_ / 1000 + *pause + q.responds;
                if (!waits) {
                    release(who, 0); // it may have got some of several locks
                    who = {};
                }
                return;
            }
            if (who.locks.size() > 1 && waits) {
                lock.take(who.token, who.limit, 1250 + q.responds);
            }
        }
        for (const auto i : who.locks) {
            locks_[i].take(who.token, who.limit, q.ttl);
        }
        expect("ask", shown(got).substr(0, 3), "[1 ");
        check_fence(who, got.elements()[1].as_integer(), fenced);
        check_order(who);
        who.ends = now_ + q.ttl * 1000;
        who.fence = got.elements()[1].as_integer();
        who.asked = 0;
    }

    void extend(client& who) {
        const bool adopts = one_in(4);
        auto ttl = pick({1, 300, 5000});
        int found = 1;
        for (const auto i : who.locks) {
            found = found == 1 ? locks_[i].find(who.token) : found;
        }
        const auto got = run_script(who, adopts ? "adopt" : "extend", {ttl}, who.fence > 0);
        if (adopts && found == 1) {
            for (const auto i : who.locks) {
                ttl = std::max(ttl, locks_[i].left(who.token));
            }
            const bool has_number = who.fence > 0 && who.limit == 1;
            expect("adopt", shown(got),
                   "[" + std::to_string(ttl) + ' ' + std::to_string(has_number ? who.fence : 0) + " ]");
        } else {
            expect(adopts ? "adopt" : "extend", shown(got), std::to_string(found));
        }
        if (found != 1) {
            who = {};
            return;
        }
        for (const auto i : who.locks) {
            locks_[i].take(who.token, who.limit, ttl);
        }
        who.ends = now_ + ttl * 1000;
    }

    void release(const client& who, std::int64_t min_hold) {
        int found = 1;
        if (who.limit == 1 && who.locks.size() == 1 && one_in(2)) {
            const auto& name = names[who.locks[0]];
            const protocol::queued its{name, {}};
            protocol::command out;
            its.release(out, name, who.token, std::chrono::milliseconds{min_hold});
            if (out.is(protocol::hand_over_script)) {
                out.replace_script(hand_over_);
            }
            out.send_whole_text();
            const auto got = server_.execute(out.argv());
            note("release " + who.token + " exclusively: " + shown(got));
            found = locks_[who.locks[0]].release_exclusive(who.token, min_hold);
            expect("release", shown(got).substr(0, 9), found == -2 ? "WRONGTYPE" : std::to_string(found));
            return;
        }
        for (const auto i : who.locks) {
            found = std::min(found, locks_[i].release(who.token, min_hold));
        }
        expect("release", shown(run_script(who, "release", {min_hold})), std::to_string(found));
    }

    // ---- what has to be true

    void note_calls() {
        for (auto& each : clients_) {
            const auto called = [&](std::size_t i) { return locks_[i].was_called(each.token); };
            if (each.asked > 0 && each.called == 0 && std::ranges::any_of(each.locks, called)) {
                each.called = step_;
            }
        }
    }

    void check_exclusion() {
        for (std::size_t i = 0; i < locks_.size(); ++i) {
            std::size_t inside = 0;
            std::int64_t least = line_model::readers;
            for (const auto& each : clients_) {
                if (each.ends > now_ && std::ranges::count(each.locks, i) > 0) {
                    ++inside;
                    least = std::min(least, each.limit);
                }
            }
            if (inside > 1 && least == 1) {
                throw std::runtime_error{"two hold lock " + names[i]};
            }
        }
    }

    void check_order(const client& who) {
        note_calls();
        const int since = who.called > 0 ? who.called : step_;
        for (const auto& each : clients_) {
            if (locks_.size() == 1 && each.asked > 0 && each.called == 0 && each.since < who.since &&
                each.asked < since && now_ / 1000 <= each.alive) {
                throw std::runtime_error{each.token + " was passed over"};
            }
        }
    }

    void check_fence(const client& who, std::int64_t fence, bool fenced) {
        for (const auto i : who.locks) {
            if (fenced ? fence <= last_fences_[i] : fence != 0) {
                throw std::runtime_error{"a fencing number that is not above the last one"};
            }
            last_fences_[i] = std::max(last_fences_[i], fence);
        }
    }

    // ---- what the server has

    std::string side(std::size_t i, std::string_view what) const { return detail::own_side_key(names[i], what); }

    /// In the format of line_model::text().
    std::string observed(std::size_t i) {
        const auto& name = names[i];
        const auto now = now_ / 1000;
        auto type = std::string{server_.run({"TYPE", name}).text()};
        const auto left = server_.run({"PTTL", name}).as_integer();
        std::string out = type == "none" ? "free" : type == "string" ? "held alone" : "held";
        if (type == "string") {
            out += ' ' + std::string{server_.run({"GET", name}).text()} + " until " + std::to_string(now + left);
        } else if (type == "zset") {
            std::map<std::string, std::string> holders;
            const auto found = server_.run({"ZRANGE", name, "0", "-1", "WITHSCORES"});
            for (std::size_t at = 0; at < found.elements().size(); at += 2) {
                if (std::stoll(std::string{found.elements()[at + 1].text()}) >= now) {
                    holders.emplace(found.elements()[at].text(), found.elements()[at + 1].text());
                }
            }
            for (const auto& [token, ends] : holders) {
                out.append(" ").append(token).append(" until ").append(ends);
            }
        }
        out += type == "none" ? "; line" : "; expires in " + std::to_string(left) + "; line";
        const auto waiting = server_.run({"ZRANGE", side(i, "waiting"), "0", "-1"});
        for (const auto& each : waiting.elements()) {
            const std::string asked{server_.run({"HGET", side(i, "asked"), each.text()}).text()};
            if (!asked.empty() && std::stoll(asked) > now) {
                out += ' ' + std::string{each.text()} + '(' + asked + ')';
            }
        }
        for (const auto& key : server_.keys()) {
            if (const auto bell = side(i, "waiting") + '.'; key.starts_with(bell)) {
                out += "; bell " + key.substr(bell.size());
                for (const auto& each : server_.run({"LRANGE", key, "0", "-1"}).elements()) {
                    out += ' ' + std::string{each.text()};
                }
            }
        }
        const auto free = server_.run({"HGET", side(i, "asked"), "free"});
        return free.is_nil() ? out : out + "; free " + std::string{free.text()};
    }

    std::mt19937_64 random_;
    const line_server& server_;
    std::string script_;
    protocol::script hand_over_;
    std::vector<line_model> locks_;
    std::size_t kind_;
    std::array<client, 4> clients_{};
    std::int64_t now_ = 1'792'358'584'000'000;
    std::array<std::int64_t, 3> last_fences_{};
    int step_ = 0;
    int tokens_ = 0;
    std::vector<std::string> log_;
};

} // namespace

std::string run_random_clients(std::uint64_t seed, const line_server& server, std::string_view line,
                               std::string_view hand_over) {
    sequence all{seed, server, line, hand_over};
    try {
        all.run();
        return {};
    } catch (const std::exception& wrong) {
        return "seed " + std::to_string(seed) + ": " + wrong.what() + "\n" + all.log();
    }
}

} // namespace distlock::simulation
