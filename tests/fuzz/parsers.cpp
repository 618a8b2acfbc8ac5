// SPDX-License-Identifier: MIT
//
// Everything that reads what others have written, for libFuzzer: replies and what locks make of them, slot maps, redirections, logins,
// sentinels' answers, URLs, durations, tokens. An input is a stream of replies, and each of its lines is also a text of the other kinds.
#include "duration_option.hpp"

#include <distlock/detail/message.hpp>
#include <distlock/detail/token.hpp>
#include <distlock/endpoint.hpp>
#include <distlock/protocol/holder.hpp>
#include <distlock/protocol/queued.hpp>
#include <distlock/protocol/server_errors.hpp>
#include <distlock/sentinel.hpp>
#include <distlock/transport/client_identity.hpp>
#include <distlock/transport/hiredis_reader.hpp>
#include <distlock/transport/session.hpp>
#include <distlock/transport/slot_map.hpp>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <iostream>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace distlock {
namespace {

void expect(bool holds, const char* what) {
    if (!holds) {
        std::cerr << "not so: " << what << '\n';
        std::abort();
    }
}

std::vector<reply> replies_in(std::string_view octets, std::size_t at_once) {
    detail::hiredis_reader reader{detail::largest_reply};
    std::vector<reply> all;
    while (!octets.empty() && !reader.failed()) {
        reader.feed(octets.substr(0, at_once));
        octets.remove_prefix(std::min(at_once, octets.size()));
        while (auto next = reader.next()) {
            all.push_back(*std::move(next));
        }
    }
    return all;
}

void ask_all(const reply& answer) {
    for (const auto& range : detail::slot_ranges_in(answer, "asked")) {
        expect(range.first <= range.last && range.last < detail::slots_of_a_cluster, "a range is one of slots");
        expect(!range.master.host.empty(), "a master has a host");
    }
    detail::epoch_in(answer);
    expect(!detail::is_promoting(answer) || answer.elements().size() > 1, "a state is a name and a value");
    if (const auto master = detail::master_in(answer)) {
        expect(answer.elements()[1].text().ends_with(std::to_string(master->port)),
               "the port is the one that the sentinel named");
    }
    for (const bool fenced : {false, true}) {
        protocol::queued lock{"k", {.fenced = fenced}};
        const auto found = lock.acquired(answer);
        if (found == protocol::verdict::busy && !answer.is_nil()) { // nil: the answer to SET NX
            expect(protocol::queued::ask_again_in(answer) >= std::chrono::milliseconds{0}, "a pause is no debt");
            expect(protocol::queued::busy_one(answer) == 0, "the only lock is the busy one");
        } else if (found == protocol::verdict::yes) {
            expect((lock.fence(answer) != 0) == fenced, "a fenced lock has a number");
        }
        lock.adopted(answer);
    }
    std::chrono::milliseconds pause{0};
    const bool is_called = protocol::queued::called(answer, pause) == protocol::verdict::yes;
    expect(!is_called || pause >= std::chrono::milliseconds{0}, "a call comes with a pause");
    protocol::holder::in(answer);

    detail::session login{{}, {}, nullptr};
    login.login();
    std::optional<errc> failure;
    std::string why;
    while (!login.is_logged_in()) {
        login.hear(answer, failure, why);
    }
}

void read_all(std::string_view line) {
    if (const auto to = detail::slot_redirection_in(line, "asked")) {
        expect(to->slot < detail::slots_of_a_cluster && !to->to.host.empty(), "a redirection leads to a node");
    }
    detail::client_identity::in(line);
    expect(!detail::is_blocked(line) || line.find(" flags=") != line.npos, "only flags say who is blocked");
    if (const auto owner = detail::owner_of(line); !owner.empty()) {
        expect(std::string{detail::secret_of(line)}.append("|").append(owner) == line,
               "a token is its secret and its label");
    }
    protocol::forbids_scripts(line);
    expect(detail::redacted(line, "ab").find("ab") == std::string::npos, "no secret stays");
    if (const auto time = duration_option::read(line)) {
        expect(duration_option::read(duration_option::write(*time)) == time, "a duration that was written is read");
    }
    try {
        const auto place = parse_url(line);
        expect(!(place.path.empty() && place.host.empty()) && place.database >= 0, "a URL has a host or a path");
    } catch (const std::system_error& error) {
        expect(error.code() == errc::invalid_argument, "what is no URL is refused as that");
    }
}

} // namespace
} // namespace distlock

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
    const std::string_view octets{reinterpret_cast<const char*>(data), size};
    const auto whole = distlock::replies_in(octets, octets.size());
    distlock::expect(whole == distlock::replies_in(octets, 3), "replies are the same in pieces");
    for (const auto& each : whole) {
        distlock::ask_all(each);
    }
    distlock::detail::highest_epoch_in(octets);
    distlock::detail::own_epoch_in(octets);
    for (auto rest = octets; !rest.empty();) {
        distlock::read_all(distlock::detail::split_off(rest, '\n'));
    }
    return 0;
}
