// SPDX-License-Identifier: MIT
//
// What is written is read back, and what is damaged does no harm. The seed is fixed, so each run has the same cases.
#include "any_input.hpp"

#include <gtest/gtest.h>

#include <random>

namespace distlock {
namespace {

class Parsers : public ::testing::Test {
protected:
    static constexpr int cases = 2000;

    std::size_t below(std::size_t limit) { return random() % limit; }
    std::uint16_t any_port() { return static_cast<std::uint16_t>(1 + below(65535)); }
    std::string any_host() {
        return std::array{"cache", "10.0.0.1", "a-b.example.net", "::1", "fe80::1:2"}.at(below(5));
    }
    std::string any_text() {
        std::string text(1 + below(12), ' ');
        for (char& each : text) {
            each = below(2) == 0 ? "@:/?#%&=,+ {}|"[below(14)] : static_cast<char>(random());
        }
        return text;
    }
    static std::string encoded(std::string_view text) {
        std::string out;
        for (const char each : text) {
            out += each >= 'a' && each <= 'z' ? std::string{each} : std::format("%{:02X}", each & 0xff);
        }
        return out;
    }

    std::mt19937_64 random{2027}; // NOLINT(cert-msc51-cpp,bugprone-random-generator-seed): to be repeatable
};

TEST_F(Parsers, DamagedInputDoesNoHarm) {
    for (const auto& [name, check, samples] : any_input::parsers()) {
        for (int i = 0; i < 5 * cases; ++i) {
            std::string text{samples[below(samples.size())]};
            for (auto changes = below(4); changes > 0; --changes) {
                const auto other = samples[below(samples.size())];
                const std::string piece{below(2) == 0 ? any_text() : other.substr(below(other.size()))};
                text.replace(below(text.size() + 1), below(5), piece.substr(0, below(6)));
            }
            ASSERT_NO_THROW(check(text)) << name << ": " << ::testing::PrintToString(text);
        }
    }
}

TEST_F(Parsers, AUrlGivesBackItsParts) {
    for (int i = 0; i < cases; ++i) {
        const auto kind = static_cast<transport::topology>(below(3));
        const bool has_sentinels = kind == transport::topology::sentinels;
        const auto user = any_text();
        const auto password = any_text();
        const auto master = any_text();
        const auto database = static_cast<int>(below(16));
        std::vector<std::pair<std::string, std::uint16_t>> hosts(kind == transport::topology::one_server ? 1 : 3);
        std::string text = std::format("{}{}{}://{}:{}@", below(2) == 0 ? " " : "", below(2) == 0 ? "redis" : "Valkey",
                                       std::array{"", "+sentinel", "+cluster"}.at(static_cast<std::size_t>(kind)),
                                       encoded(user), encoded(password));
        for (auto& [host, port] : hosts) {
            host = any_host();
            port = any_port();
            text += std::format("{}:{},", host.contains(':') ? '[' + host + ']' : host, port);
        }
        text.pop_back();
        text += std::format("{}/{}{}", has_sentinels ? '/' + encoded(master) : "", database, i % 2 == 0 ? "\r\n" : "");
        SCOPED_TRACE(text);

        const transport::url read{text};
        ASSERT_EQ(read.kind, kind);
        ASSERT_EQ(read.servers.size(), hosts.size());
        for (std::size_t at = 0; at < hosts.size(); ++at) {
            ASSERT_EQ(std::pair(read.servers[at].host, read.servers[at].port), hosts[at]);
        }
        const endpoint& login = has_sentinels ? read.master : read.servers.back();
        ASSERT_EQ(std::tie(login.user, login.password, login.database), std::tie(user, password, database));
        ASSERT_EQ(read.master_name, has_sentinels ? master : "");
        ASSERT_TRUE(!has_sentinels || read.servers.front().password.empty());
    }
}

TEST_F(Parsers, ACallAndATokenGiveBackTheirParts) {
    for (int i = 0; i < cases; ++i) {
        const auto owner = any_text();
        const std::chrono::sys_seconds since{std::chrono::seconds{1'000'000'000 + below(8'000'000'000)}};
        const auto token = detail::make_token(std::array<std::byte, 16>{std::byte{0xa5}}, owner, since);
        ASSERT_EQ(detail::label_of(token).owner, owner);
        ASSERT_EQ(detail::label_of(token).since, since);

        const auto fence = static_cast<std::int64_t>(random());
        const auto stamp = static_cast<std::int64_t>(random());
        const std::size_t seat = below(1000);
        const auto message = std::format("{} {}.{} {}", fence, seat, stamp, token);
        const auto read = protocol::call_in(message).value_or(protocol::call{});
        ASSERT_EQ(std::tie(read.fence, read.seat, read.stamp, read.token), std::tie(fence, seat, stamp, token));
    }
}

TEST_F(Parsers, InfoIsReadInAnyOrderAmongOtherFields) {
    for (int i = 0; i < cases; ++i) {
        const std::uint64_t evicted = random();
        const bool is_replica = below(2) == 0;
        std::array<std::string, 5> lines{std::format("evicted_keys:{}", evicted), "total_evicted_keys:1", "# Stats",
                                         is_replica ? "role:slave" : "role:master", "async_loading:1"};
        std::ranges::shuffle(lines, random);
        std::string text;
        for (const auto& each : lines) {
            text.append(each).append(below(2) == 0 ? "\r\n" : "\n");
        }
        transport::server_info read;
        read.read(reply::string(text));
        ASSERT_EQ(read.evicted_keys, evicted) << text;
        ASSERT_EQ(read.unfit().has_value(), is_replica) << text;
    }
}

TEST_F(Parsers, ClustersAndSentinelsNameTheirMasters) {
    for (int i = 0; i < cases; ++i) {
        const auto host = any_host();
        const auto port = any_port();
        const auto first = static_cast<std::int64_t>(below(20'000));
        const auto last = static_cast<std::int64_t>(below(20'000));
        const std::uint64_t epoch = random();

        const auto moved = std::format("MOVED {} {}:{}", first, host, port);
        const reply node = reply::array({reply::string(host), reply::integer(port)});
        for (const auto& read : {transport::redirection_in(moved), transport::node_in(node)}) {
            ASSERT_TRUE(read && read->host == host && read->port == port) << moved;
        }
        ASSERT_EQ(transport::is_slot_range(reply::array({reply::integer(first), reply::integer(last), node})),
                  first <= last && last < 16384);
        ASSERT_EQ(transport::highest_epoch_in(std::format("a b c - 0 0 {} up\nd e f - 0 0 {} up\n", epoch, epoch / 2)),
                  epoch);

        const auto word =
            transport::word_in(reply::array({reply::string("name"), reply::string("config-epoch"),
                                             reply::string("config-epoch"), reply::string(std::to_string(epoch))}),
                               reply::array({reply::string(host), reply::string(std::to_string(port))}));
        ASSERT_EQ(std::tie(word.host, word.port, word.epoch), std::tie(host, port, epoch));
    }
}

TEST_F(Parsers, SideKeysAreInTheSlotOfTheirLock) {
    for (int i = 0; i < 10 * cases; ++i) {
        const protocol::key_names key{any_text(), true};
        for (const auto& side : {key.sharers, key.line, key.places, key.counter}) {
            ASSERT_TRUE(side.empty() || transport::slot_of(side) == transport::slot_of(key.lock)) << side;
        }
    }
}

TEST_F(Parsers, ADurationIsItsNumberTimesItsUnit) {
    for (int i = 0; i < cases; ++i) {
        const auto [unit, length] = duration_option::units.at(below(4));
        const auto number = static_cast<std::int64_t>(below(100'000));
        ASSERT_EQ(duration_option::read(std::format("{}{}", number, unit)), std::chrono::milliseconds{number * length});
        ASSERT_EQ(duration_option::read(std::format("{}.{:03}", number / 1000, number % 1000)),
                  std::chrono::milliseconds{number});
    }
}

} // namespace
} // namespace distlock
