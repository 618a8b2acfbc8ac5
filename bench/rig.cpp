// SPDX-License-Identifier: MIT
#include "rig.hpp"

#include <malloc.h>
#include <poll.h>
#include <sys/prctl.h>

#include <algorithm>
#include <ctime>
#include <deque>
#include <stdexcept>

namespace distlock::bench {
namespace {

[[noreturn]] void delay_all(const test::unique_fd& door, const test::redis_server& server) {
    struct side {
        test::unique_fd socket;
        test::outbox to_it{};
        bool is_open = true;
    };
    ::prctl(PR_SET_TIMERSLACK, 1);
    std::deque<side> sides; // in pairs: a client, and its way to the server
    for (std::vector<pollfd> watched;; watched.clear()) {
        auto next = steady::now() + 1s;
        for (auto& each : sides) {
            if (each.to_it.flush(each.socket, steady::now()) == test::outbox::then::cut) {
                each = {.socket = {}, .is_open = false};
            }
            next = std::min(next, each.to_it.next_due());
            watched.push_back({each.is_open ? each.socket.get() : -1, POLLIN, 0});
        }
        watched.push_back({door.get(), POLLIN, 0});
        const timespec wait{0, std::clamp<steady::duration>(next - steady::now(), 0s, 999ms) / 1ns};
        ::ppoll(watched.data(), watched.size(), &wait, nullptr);

        for (std::size_t i = 0; i < sides.size(); ++i) {
            if (watched[i].revents != 0) {
                std::string data;
                sides[i].is_open = test::receive_into(data, sides[i].socket);
                sides[i ^ 1U].to_it.push(std::move(data), steady::now() + 1ms,
                                         sides[i].is_open ? test::outbox::then::nothing : test::outbox::then::cut);
            }
        }
        if (auto client = watched.back().revents != 0 ? test::accept_from(door) : test::unique_fd{}) {
            sides.push_back({std::move(client)});
            sides.push_back({test::connect_unix(server.socket_path())});
        }
    }
}

} // namespace

double median(std::vector<double> values) {
    std::ranges::sort(values);
    return values.empty() ? 0 : values[values.size() / 2];
}

double value_of(const figures& all, std::string_view column) {
    const auto found = std::ranges::find(all, column, &figure::column);
    if (found == all.end()) {
        throw std::logic_error{"no figure is called " + std::string{column}};
    }
    return found->value;
}

figures medians(int batches, const measurement& measure) {
    std::vector<figures> all(static_cast<std::size_t>(batches));
    std::ranges::generate(all, std::cref(measure));
    figures found = all.front();
    for (auto& [column, value] : found) {
        std::vector<double> values;
        for (const auto& batch : all) {
            values.push_back(value_of(batch, column));
        }
        value = median(values);
    }
    return found;
}

figures compare(int batches, const measurement& base, const measurement& subject, const std::vector<ratio>& ratios) {
    return medians(batches, [&] {
        const figures below = base();
        figures found = subject();
        for (const auto& [column, of] : ratios) {
            const double quotient = value_of(found, of) / value_of(below, of);
            found.insert(std::ranges::find(found, of, &figure::column) + 1, {column, quotient});
        }
        return found;
    });
}

servers masters() {
    static const std::array<test::redis_server, 3> all{test::redis_server{}, test::redis_server{},
                                                       test::redis_server{}};
    return all;
}

usage usage::of(servers these) {
    usage sum{.client_us = 1e6 * static_cast<double>(std::clock()) / CLOCKS_PER_SEC};
    for (const auto& each : these) {
        const std::string info = each.connect_admin().command({"INFO"}).text();
        const auto field = [&](const std::string& name) {
            return std::stod(info.substr(info.find('\n' + name + ':') + name.size() + 2));
        };
        sum.reads += field("total_reads_processed");
        sum.octets += field("total_net_input_bytes");
        sum.server_us += 1e6 * (field("used_cpu_sys") + field("used_cpu_user"));
    }
    return sum;
}

usage usage::operator-(const usage& earlier) const {
    return {reads - earlier.reads, octets - earlier.octets, server_us - earlier.server_us,
            client_us - earlier.client_us};
}

double heap_in_use() {
    const auto heap = ::mallinfo2();
    return static_cast<double>(heap.uordblks + heap.hblkhd);
}

far_away::far_away(const test::redis_server& server)
    : proxy_{[&](test::message_channel&) -> int { delay_all(door_, server); }} {}

double far_away::round_trip_ms() const {
    test::admin client{port()};
    std::vector<double> trips(31);
    std::ranges::generate(trips, [&] { return in_ms(time_of([&] { client.command({"PING"}); })); });
    return median(trips);
}

} // namespace distlock::bench
