// SPDX-License-Identifier: MIT
#pragma once

#include "distlock/detail/definition.hpp"
#include "distlock/engine/client.hpp"
#include "distlock/error.hpp"
#include "distlock/transport/cluster_link.hpp"
#include "distlock/transport/hiredis_reader.hpp"
#include "distlock/transport/plan.hpp"
#include "distlock/transport/sentinel_link.hpp"
#include "distlock/transport/server_link.hpp"
#include "distlock/transport/timeout.hpp"
#include "distlock/transport/url.hpp"

#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

namespace distlock::inline v0_2::transport {

inline void refuse_if(bool is_wrong, const char* why) {
    if (is_wrong) {
        throw std::system_error{errc::invalid_argument, why};
    }
}

inline void provide_tls(hiredis_options& options, const endpoint& server, const tls_files& files) {
    if (server.tls && !options.tls) {
        refuse_if(tls_from_files == nullptr,
                  "rediss:// needs OpenSSL: include <distlock/openssl.hpp> in any file of the program");
        options.tls = tls_from_files(files);
    }
}

/// Reads a URL, and adds to `options` what they leave to it.
inline url read_url(std::string_view text, hiredis_options& options) {
    url read{text};
    if (options.connections == hiredis_options{}.connections) {
        options.connections = read.connections.value_or(options.connections);
    }
    provide_tls(options, read.servers.front(), read.files);
    return read;
}

/// Lets the options override the server's login, and checks both.
inline void settle(endpoint& server, const hiredis_options& options) {
    server.user = options.user.empty() ? server.user : options.user;
    server.password = options.password.empty() ? server.password : options.password;
    server.database = options.database.value_or(server.database);
    check_timeout(options.connect_timeout);
    check_timeout(options.command_timeout);
    refuse_if(options.tls && !server.path.empty(), "there is no TLS over Unix sockets");
    refuse_if(server.database < 0, "the database is negative");
    refuse_if(options.connections == 0, "no connections are allowed");
    refuse_if(options.largest_reply == 0, "largest_reply is 0, so no reply would fit");
    const hiredis_reader checks_the_version;
}

inline std::vector<endpoint> servers_in(const std::vector<std::string>& urls, hiredis_options& options) {
    std::vector<endpoint> servers;
    for (const auto& each : urls) {
        url read = read_url(each, options);
        refuse_if(read.kind != topology::one_server, "a URL in a list names one server, so it has no + in its scheme");
        servers.push_back(std::move(read.servers.front()));
    }
    return servers;
}

inline engine::blueprint sentinel_plan(std::vector<endpoint> sentinels, std::string name, endpoint master,
                                       sentinel_options options) {
    refuse_if(sentinels.empty(), "there are no sentinels");
    refuse_if(name.empty(), "the master has no name");
    settle(master, options.master);
    for (endpoint& each : sentinels) {
        settle(each, options.sentinels);
    }
    std::string address = "master " + name;
    auto make = [sentinels = std::move(sentinels), name = std::move(name), master = std::move(master),
                 options = std::move(options)](engine::loop& events, engine::link::listener& above) {
        auto made = std::make_unique<sentinel_link>(events, above, name, master, options.master);
        for (const endpoint& each : sentinels) {
            made->add_sentinel(each, options.sentinels);
        }
        return made;
    };
    return {.links = {std::move(make)}, .address = std::move(address), .can_wait_for_replicas = true};
}

inline engine::blueprint cluster_plan(std::vector<endpoint> seeds, hiredis_options options) {
    refuse_if(seeds.empty(), "the cluster has no nodes");
    for (endpoint& each : seeds) {
        settle(each, options);
        refuse_if(!each.path.empty(), "the nodes of a cluster are not reached over Unix sockets");
        refuse_if(each.database != seeds.front().database, "the URLs of the nodes name different databases");
    }
    std::string address = "the cluster of " + seeds.front().address();
    auto make = [seeds = std::move(seeds), options = std::move(options)](engine::loop& events,
                                                                         engine::link::listener& above) {
        return std::make_unique<cluster_link>(events, above, seeds, options);
    };
    return {.links = {std::move(make)}, .address = std::move(address), .can_wait_for_replicas = true};
}

DISTLOCK_DEFINITION engine::blueprint plan_for(endpoint server, hiredis_options options) {
    provide_tls(options, server, {});
    settle(server, options);
    auto make = [server, options = std::move(options)](engine::loop& events, engine::link::listener& above) {
        return std::make_unique<server_link>(events, above, server, options);
    };
    return {.links = {std::move(make)}, .address = server.address(), .can_wait_for_replicas = true};
}

DISTLOCK_DEFINITION engine::blueprint plan_for(std::string_view any_url, hiredis_options options) {
    url read = read_url(any_url, options);
    if (read.kind == topology::one_server) {
        return plan_for(std::move(read.servers.front()), std::move(options));
    }
    if (read.kind == topology::cluster) {
        return cluster_plan(std::move(read.servers), std::move(options));
    }
    hiredis_options for_sentinels{
        .connect_timeout = options.connect_timeout, .command_timeout = options.command_timeout, .tls = options.tls};
    return sentinel_plan(std::move(read.servers), std::move(read.master_name), std::move(read.master),
                         {std::move(options), std::move(for_sentinels)});
}

DISTLOCK_DEFINITION engine::blueprint plan_for_sentinels(const std::vector<std::string>& urls, std::string master,
                                                         sentinel_options options) {
    for (const auto& each : urls) {
        if (!options.sentinels.tls && url{each}.servers.front().tls) {
            options.sentinels.tls = options.master.tls;
        }
    }
    auto sentinels = servers_in(urls, options.sentinels);
    options.master.tls = options.master.tls ? options.master.tls : options.sentinels.tls;
    return sentinel_plan(std::move(sentinels), std::move(master), {}, std::move(options));
}

DISTLOCK_DEFINITION engine::blueprint plan_for_cluster(const std::vector<std::string>& urls, hiredis_options options) {
    auto seeds = servers_in(urls, options);
    return cluster_plan(std::move(seeds), std::move(options));
}

} // namespace distlock::inline v0_2::transport
