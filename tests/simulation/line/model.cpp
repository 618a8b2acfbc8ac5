// SPDX-License-Identifier: MIT
#include "simulation/line/model.hpp"

#include <algorithm>

namespace distlock::simulation {

void line_model::set_clock(std::int64_t us) {
    now_us_ = us;
    now_ = us / 1000;
    std::erase_if(holders_, [&](const auto& each) { return each.second < now_; });
    std::erase_if(line_, [&](const auto& each) { return each.alive_until <= now_; });
    std::erase_if(bells_, [&](const auto& each) { return each.second.ends < now_; });
    if (free_ends_ < now_) {
        free_.reset();
    }
}

int line_model::find(const std::string& token) const {
    return holders_.contains(token) ? 1 : alone_ && !holders_.empty() ? -1 : 0;
}

std::int64_t line_model::left() const {
    std::int64_t last = now_;
    for (const auto& [token, ends] : holders_) {
        last = std::max(last, ends);
    }
    return last - now_;
}

void line_model::take(const std::string& token, std::int64_t limit, std::int64_t ttl) {
    alone_ = limit == 1;
    if (alone_) {
        holders_.clear();
    }
    holders_[token] = now_ + ttl;
}

void line_model::overtake(const std::string& token, std::int64_t ttl) {
    take(token, 1, ttl);
    is_overtaken_ = true;
}

void line_model::leave(const std::string& token) {
    std::erase_if(line_, [&](const auto& each) { return each.token == token; });
}

void line_model::ring(const std::string& token, std::int64_t pause) {
    auto& its = bells_[token];
    its.pauses += ' ' + std::to_string(pause);
    its.ends = now_ + pause + 1000;
}

void line_model::admit(const std::string& asking) {
    while (!line_.empty()) {
        const auto first = line_.front();
        if (!holders_.empty() && (alone_ || static_cast<std::int64_t>(holders_.size()) >= first.limit)) {
            return;
        }
        line_.erase(line_.begin());
        is_overtaken_ = false;
        take(first.token, first.limit, first.responds);
        if (first.token != asking) {
            ring(first.token, 0);
        }
    }
}

std::optional<std::int64_t> line_model::ask(const question& q) {
    const bool is_alone = alone_ && find(q.token) == 1;
    gives_way_ = false;
    const bool is_its_turn = (is_alone && left() <= 1000) ||
                             (holders_.empty() && q.limit == 1 && !line_.empty() && line_.front().token == q.token);
    if (is_its_turn && q.waits() && !q.several && (free_.value_or(-1) < 0 || now_ - *free_ > 1000)) {
        gives_way_ = free_.value_or(-1) >= 0;
        free_ = gives_way_ ? -now_ : now_;
        free_ends_ = now_ + 2500;
    }
    const auto may_enter = [&] {
        const bool is_full = !holders_.empty() && (alone_ || static_cast<std::int64_t>(holders_.size()) >= q.limit);
        const bool is_first = line_.empty() || (q.waited_us < -1 && now_us_ + q.waited_us < line_.front().since_us);
        return find(q.token) == 1 || (!is_full && is_first);
    };
    if (gives_way_) {
        holders_.clear();
    } else if (may_enter()) {
        if (find(q.token) == 1 && q.limit > 1) { // it was called, and others may join it
            if (is_alone) {
                take(q.token, q.limit, 1000);
            }
            admit(q.token);
        }
        return {};
    }
    std::int64_t pause = 1000;
    if (q.waits()) {
        leave(q.token);
        line_.push_back({now_us_ - q.waited_us, q.token, 0, q.limit, q.responds});
        std::ranges::sort(line_);
        const auto mine = std::ranges::find(line_, q.token, &place::token);
        pause = gives_way_ || mine + 1 == line_.end() ? 200 : 1000;
        mine->alive_until = now_ + pause + q.responds + 250;
        free_ends_ = now_ + 2500;
    }
    if (gives_way_) {
        return 25;
    }
    const bool is_last = pause == 200;
    const auto take_care = [&] {
        std::ranges::find(line_, q.token, &place::token)->alive_until = now_ + 1000 + q.responds + 250;
        pause = std::min<std::int64_t>(pause, 600);
    };
    const bool is_gap = holders_.empty() && free_ && now_ + *free_ < 25;
    if (is_gap && line_.front().token != q.token) {
        if (q.waits()) {
            bells_.erase(q.token);
            if (q.has_some) {
                take_care();
            }
        } else {
            leave(q.token);
        }
        return pause;
    }
    admit(q.token);
    if (may_enter()) {
        return {};
    }
    if (!q.waits()) {
        leave(q.token);
        admit(q.token);
        return pause;
    }
    bells_.erase(q.token);
    if (q.has_some || (!alone_ && line_.front().token == q.token)) {
        take_care();
    }
    if (is_last || line_.front().token == q.token) {
        for (const auto& [token, ends] : holders_) {
            pause = std::min(pause, std::max<std::int64_t>(ends - now_ + 1, std::ssize(holders_) > q.limit ? 25 : 0));
        }
    }
    // (Of members with the same score, a zset lists the first by name first, as this map does.)
    const auto soonest = std::ranges::min_element(holders_, {}, [](const auto& each) { return each.second; });
    if (soonest != holders_.end() && soonest->first.starts_with("released.") && line_.front().token == q.token) {
        pause = std::min(pause, std::max<std::int64_t>(soonest->second - now_ - 100, 25));
    }
    if (alone_ && holders_.contains("released") && line_.front().token == q.token) {
        ring(q.token, pause);
    }
    return pause;
}

int line_model::release(const std::string& token, std::int64_t min_hold) {
    const int found = find(token);
    std::int64_t keep = 0;
    if (found == 1) {
        keep = std::min(min_hold, left());
        holders_.erase(token);
        if (keep == 0 && left() == 0) { // their leases end in this ms, and PEXPIREAT deletes the key
            holders_.clear();
        }
    } else {
        leave(token);
    }
    if (keep == 0) {
        admit({});
    } else {
        take(alone_ ? "released" : "released." + token, alone_ ? 1 : 2, keep);
        if (!line_.empty()) {
            ring(line_.front().token, alone_ ? std::min<std::int64_t>(keep + 1, 1000) : 1);
        }
    }
    return found;
}

int line_model::release_exclusive(const std::string& token, std::int64_t min_hold) {
    const bool is_shared = !alone_ && !holders_.empty();
    const int found = is_shared ? -2 : find(token);
    if (min_hold > 0) {
        if (found == 1) {
            const auto keep = std::max<std::int64_t>(1, std::min(min_hold, left()));
            take("released", 1, keep);
            if (!line_.empty()) {
                ring(line_.front().token, std::min<std::int64_t>(keep + 1, 1000));
            }
        }
        return found;
    }
    if (found == 1) {
        holders_.clear();
    } else {
        leave(token);
    }
    if (found == -1 || line_.empty()) {
        return found;
    }
    const auto first = line_.front();
    ring(first.token, is_shared ? 1 : 0);
    if (!is_shared) {
        line_.erase(line_.begin());
        is_overtaken_ = false;
        take(first.token, 1, first.responds);
    }
    return found;
}

std::string line_model::text() const {
    std::string out = holders_.empty() ? "free" : alone_ ? "held alone" : "held";
    for (const auto& [token, ends] : holders_) {
        out += ' ' + token + " until " + std::to_string(ends);
    }
    out += holders_.empty() ? "; line" : "; expires in " + std::to_string(left()) + "; line";
    for (const auto& each : line_) {
        out += ' ' + each.token + '(' + std::to_string(each.alive_until) + ' ' + std::to_string(each.limit) + ' ' +
               std::to_string(each.responds) + ')';
    }
    for (const auto& [token, its] : bells_) {
        out += "; bell " + token + its.pauses;
    }
    return free_ ? out + "; free " + std::to_string(*free_) : out;
}

} // namespace distlock::simulation
