// SPDX-License-Identifier: MIT
//
// An HTTP server that handles one request at a time for each customer, even if several processes serve requests:
//
//     asio_server 8080 redis://127.0.0.1:6379 &
//     asio_server 8081 redis://127.0.0.1:6379 &
//     curl localhost:8080/customers/42    # counts the visits of customer 42
//
// The number is read from a file and written back a little later, so without the lock some visits would get lost. One
// thread serves all clients.
#include <distlock/asio.hpp>

#include <asio.hpp>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <chrono>
#include <cstdint>
#include <exception>
#include <filesystem>
#include <fstream>
#include <iostream>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace {

using namespace std::chrono_literals;
using asio::ip::tcp;

asio::awaitable<std::string> visit(distlock::asio_pool& redis, std::string customer) {
    distlock::asio_lock lock{redis, "customer:" + customer};
    std::error_code ec;
    const bool is_ours = co_await lock.async_try_lock_for(5s, asio::redirect_error(asio::use_awaitable, ec));
    if (ec) { // the code alone names neither the key nor the server
        throw std::runtime_error{lock.last_error()};
    }
    if (!is_ours) {
        co_return "503 Service Unavailable\r\nRetry-After: 1\r\n\r\n";
    }
    const auto file = "visits-" + customer;
    int visits = 0;
    if (std::filesystem::exists(file) && !(std::ifstream{file} >> visits)) {
        throw std::runtime_error{"cannot read " + file};
    }
    asio::steady_timer slow{redis.get_executor(), 5ms}; // a database, a payment service, ...
    co_await slow.async_wait(asio::use_awaitable);
    if (!lock.owns_lock()) { // the lease is lost, and another request may have the customer now
        co_return "500 Internal Server Error\r\n\r\n";
    }
    if (!(std::ofstream{file} << ++visits << std::flush)) {
        throw std::runtime_error{"cannot write " + file};
    }
    co_return "200 OK\r\n\r\n" + std::to_string(visits) + '\n';
} // the lock is released here, without waiting

asio::awaitable<void> serve(distlock::asio_pool& redis, tcp::socket client) {
    std::string request;
    co_await asio::async_read_until(client, asio::dynamic_buffer(request, 8192), "\r\n\r\n", asio::use_awaitable);
    const std::string path = "GET /customers/";
    const auto customer =
        request.starts_with(path) ? request.substr(path.size(), request.find(' ', path.size()) - path.size()) : "";
    std::string answer = "404 Not Found\r\n\r\n";
    if (!customer.empty() && std::ranges::all_of(customer, [](unsigned char c) { return std::isalnum(c) != 0; })) {
        try {
            answer = co_await visit(redis, customer);
        } catch (const std::exception& trouble) { // no Redis server, for instance
            std::cerr << customer << ": " << trouble.what() << '\n';
            answer = "503 Service Unavailable\r\n\r\n";
        }
    }
    answer = "HTTP/1.0 " + answer;
    co_await asio::async_write(client, asio::buffer(answer), asio::use_awaitable);
}

asio::awaitable<void> listen(distlock::asio_pool& redis, std::uint16_t port) {
    tcp::acceptor door{redis.get_executor(), {asio::ip::address_v4::loopback(), port}};
    for (;;) {
        asio::error_code error;
        auto client = co_await door.async_accept(asio::redirect_error(asio::use_awaitable, error));
        if (error) { // probably no descriptor is free: wait until some clients have left
            asio::steady_timer pause{redis.get_executor(), 100ms};
            co_await pause.async_wait(asio::use_awaitable);
        } else {
            asio::co_spawn(redis.get_executor(), serve(redis, std::move(client)), asio::detached);
        }
    }
}

} // namespace

int main(int argc, char** argv) try {
    const std::string_view given = argc == 3 ? argv[1] : "";
    std::uint16_t port = 0;
    if (*std::from_chars(given.data(), given.data() + given.size(), port).ptr != '\0' || port == 0) {
        std::cerr << "usage: asio_server PORT REDIS_URL, with a port from 1 to 65535\n";
        return 2;
    }
    asio::io_context io{1};
    distlock::asio_pool redis{io, argv[2]};
    asio::signal_set end{io, SIGINT, SIGTERM};
    end.async_wait([&io](std::error_code, int) { io.stop(); });
    asio::co_spawn(io, listen(redis, port), [](const std::exception_ptr& why) {
        std::rethrow_exception(why); // the port is taken
    });
    io.run();
} catch (const std::exception& trouble) {
    std::cerr << trouble.what() << '\n';
    return 1;
}
