// SPDX-License-Identifier: MIT
#include "support/sentinel.hpp"

#include "support/eventually.hpp"
#include "support/net.hpp"

#include <chrono>
#include <fstream>
#include <iterator>
#include <stdexcept>

namespace distlock::test {

sentinel::sentinel(int master_port, int quorum, const std::vector<std::string>& more)
    : reserved_{reserve_port()}
    , port_{port_of(reserved_)} {
    const auto file = dir_.path() / "sentinel.conf"; // the sentinel writes to it
    {
        std::ofstream out{file};
        out << "port " << port_ << "\nbind 127.0.0.1\ndir " << dir_.path().string()
            << "\nsentinel monitor mymaster 127.0.0.1 " << master_port << ' ' << quorum
            << "\nsentinel down-after-milliseconds mymaster 400\nsentinel failover-timeout mymaster 1000\n";
        for (const auto& line : more) {
            out << line << '\n';
        }
    }
    process_ = process{{"redis-server", file.string(), "--sentinel"}, dir_.path() / "log"};
    const auto answers = [this] {
        try {
            const auto answer = admin{port_, std::chrono::seconds{1}}.command({"PING"});
            return answer.is_status("PONG") || answer.is_error(); // NOAUTH also shows that the sentinel is up
        } catch (const std::runtime_error&) {
            return false;
        }
    };
    if (!eventually([&] { return !process_.is_running() || answers(); }) || !process_.is_running()) {
        std::ifstream in{dir_.path() / "log"};
        throw std::runtime_error{"the sentinel does not come up:\n" +
                                 std::string{std::istreambuf_iterator<char>{in}, {}}};
    }
}

} // namespace distlock::test
