// SPDX-License-Identifier: MIT
#pragma once

#include "../../examples/duration_option.hpp"

#include <distlock/detail/token.hpp>
#include <distlock/protocol/call.hpp>
#include <distlock/transport/sentinel_word.hpp>
#include <distlock/transport/server_info.hpp>
#include <distlock/transport/slot_map.hpp>
#include <distlock/transport/url.hpp>

#include <array>
#include <format>
#include <source_location>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

/// What has to be true of each parser, whatever it is given. The tests and the fuzzer share it.
namespace distlock::any_input {

inline void require(bool is_true, std::source_location where = std::source_location::current()) {
    if (!is_true) {
        throw std::logic_error{std::format("{}:{}: this does not hold", where.file_name(), where.line())};
    }
}

/// Makes a reply of any text. Words end with a comma. ( and ) make an array, # an integer, and _ a nil.
inline reply reply_from(std::string_view& text, int depth = 0) {
    std::vector<reply> elements;
    while (!text.empty()) {
        const auto word = transport::split_off(text, ',');
        if (word == ")") {
            break;
        }
        elements.push_back(word == "(" && depth < 7 ? reply_from(text, depth + 1)
                           : word == "_"            ? reply::nil()
                           : word.starts_with('#')
                               ? reply::integer(detail::number_in<std::int64_t>(word.substr(1)).value_or(0))
                               : reply::string(std::string{word}));
    }
    return reply::array(std::move(elements));
}

inline void url(std::string_view text) try {
    const transport::url read{text};
    require(read.kind == transport::topology::one_server ? read.servers.size() == 1 : !read.servers.empty());
    require(read.master_name.empty() != (read.kind == transport::topology::sentinels));
    for (const endpoint& each : read.servers) {
        require(each.path.empty() ? !each.host.empty() && each.port != 0 : each.path.starts_with('/'));
        require(!(each.host + each.path).contains('\0') && each.database >= 0);
    }
} catch (const std::system_error& refusal) {
    require(refusal.code() == errc::invalid_argument && !std::string_view{refusal.what()}.contains("hunter2"));
}

inline void call(std::string_view text) {
    if (const auto read = protocol::call_in(text)) {
        const auto plain = std::format("{} {}.{} {}", read->fence, read->seat, read->stamp, read->token);
        const auto again = protocol::call_in(plain);
        require(text.ends_with(read->token) && plain.size() <= text.size());
        require(again && again->fence == read->fence && again->stamp == read->stamp && again->token == read->token);
    }
}

inline void token(std::string_view text) {
    const auto label = detail::label_of(text);
    require(label.owner.empty() || text.substr(detail::token_digits + 1).starts_with(label.owner));
}

inline void info(std::string_view text) {
    transport::server_info read;
    read.read(reply::string(std::string{text}));
    require(text.contains(read.run_id) && !read.run_id.contains('\n') && read.maxmemory_policy.size() <= 32);
    require(!read.unfit() || text.contains("role:") || text.contains("loading:1"));
}

inline void cluster(std::string_view text) {
    require(transport::slot_of(text) < transport::slot_count);
    const auto epoch = transport::highest_epoch_in(text);
    require(epoch == 0 || text.contains(std::to_string(epoch)));
    if (const auto target = transport::redirection_in(text)) {
        require((text.starts_with("MOVED ") || text.starts_with("ASK ")) && text.contains(target->host));
    }
    if (const reply range = reply_from(text); transport::is_slot_range(range)) {
        const auto& parts = range.elements();
        const auto master = transport::node_in(parts[2]);
        require(parts[0].as_integer() >= 0 && parts[1].as_integer() < transport::slot_count);
        require(master && master->port != 0 && !master->host.contains(','));
    }
}

inline void sentinel(std::string_view text) {
    const std::string_view whole = text;
    const reply address = reply_from(text);
    const auto word = transport::word_in(reply_from(text), address);
    require(word.port == 0 || (!word.host.empty() && whole.contains(std::to_string(word.port))));
    require(!word.is_promoting || whole.contains("failover-state"));
}

inline void duration(std::string_view text) {
    if (const auto read = duration_option::read(text)) {
        require(read->count() >= 0 && duration_option::read(duration_option::write(*read)) == read);
    }
}

struct parser {
    std::string_view name;
    void (*check)(std::string_view);
    std::vector<std::string_view> samples; ///< which are changed at random
};

inline const std::vector<parser>& parsers() {
    static const std::vector<parser> all{
        {"url",
         url,
         {"redis://user:hunter2@[::1]:6379/3?connections=2", "unix://:hunter2@/run/a%20b.sock?db=1", "cache:6379",
          "rediss+sentinel://:hunter2@a:1,b/main/2?sentinel_password=hunter2&ca_file=/ca",
          "valkey+cluster://a:1,:2?password=hunter2"}},
        {"call", call, {"-1 0.0 ab|c@1", "1799587344125320 12.9223372036854775807 a b"}},
        {"token", token, {"0123456789abcdef0123456789abcdef|web-3:4711@1799587344"}},
        {"info", info, {"# Server\r\nrun_id:ab\r\nrole:slave\r\nloading:1\r\nmaxmemory_policy:allkeys-lru\r\n"}},
        {"cluster",
         cluster,
         {"MOVED 3999 ::1:6381", "ASK 1 ?:7000", "#0,#16383,(,?,#7000,id,(,ip,10.0.0.1,),)", "#5,#5,(,_,#65535,)",
          "id a:1@2 master - 0 0 17 connected\nid b:1@2 slave id 0 0 3 connected\n", "a{b}c"}},
        {"sentinel", sentinel, {"10.0.0.1,6379,),config-epoch,7,failover-state,wait_promotion"}},
        {"duration", duration, {"1500ms", "0.5", "2min", "277777777h", "10s"}}};
    return all;
}

} // namespace distlock::any_input
