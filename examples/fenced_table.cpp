// SPDX-License-Identifier: MIT
//
// A lease cannot stop a late write. A fencing number can, if the resource checks it. Here two owners use one table in
// SQLite: the first reads a balance, pauses until its lease is over, and writes after the second one has written.
//
//   fenced_table REDIS-URL DATABASE          checks reads and writes: the late write is refused, nothing is lost
//   fenced_table REDIS-URL DATABASE writes   checks writes only: an update is lost
#include <distlock/pool.hpp>
#include <distlock/redis_lock.hpp>

#include <sqlite3.h>

#include <chrono>
#include <cstdint>
#include <iostream>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <thread>

namespace {

using namespace std::chrono_literals;

/// A balance, and the highest fencing number that the table has seen. Each access is one transaction of the database.
class account {
public:
    explicit account(const std::string& file) {
        sqlite3* opened = nullptr;
        const int code = sqlite3_open(file.c_str(), &opened);
        database_.reset(opened);
        check(code);
        run("CREATE TABLE IF NOT EXISTS account (id INTEGER PRIMARY KEY, balance INTEGER, fence INTEGER)");
        run("INSERT OR REPLACE INTO account VALUES (1, 0, 0)");
    }

    /// Returns the balance, and from now on refuses lower numbers. Returns nothing if `fence` itself is refused.
    std::optional<std::int64_t> read(std::uint64_t fence) {
        run("UPDATE account SET fence = " + std::to_string(fence) + " WHERE fence <= " + std::to_string(fence));
        return changed() ? std::optional{balance()} : std::nullopt;
    }
    /// Returns false if `fence` is refused.
    bool write(std::uint64_t fence, std::int64_t balance) {
        const auto number = std::to_string(fence);
        run("UPDATE account SET balance = " + std::to_string(balance) + ", fence = " + number +
            " WHERE fence <= " + number);
        return changed();
    }
    std::int64_t balance() {
        std::int64_t found = 0;
        const auto store = [](void* to, int, char** values, char**) {
            *static_cast<std::int64_t*>(to) = std::stoll(values[0]);
            return 0;
        };
        check(sqlite3_exec(database_.get(), "SELECT balance FROM account", store, &found, nullptr));
        return found;
    }

private:
    void run(const std::string& statement) {
        check(sqlite3_exec(database_.get(), statement.c_str(), nullptr, nullptr, nullptr));
    }
    bool changed() { return sqlite3_changes(database_.get()) > 0; }
    void check(int code) {
        if (code != SQLITE_OK) {
            throw std::runtime_error{database_ ? sqlite3_errmsg(database_.get()) : "no memory for a database"};
        }
    }

    struct closer {
        void operator()(sqlite3* open) const { sqlite3_close(open); }
    };
    std::unique_ptr<sqlite3, closer> database_;
};

} // namespace

int main(int argc, char** argv) try {
    if (argc < 3) {
        std::cerr << "fenced_table REDIS-URL DATABASE [writes]\n";
        return 2;
    }
    const bool reads_are_checked = argc < 4;
    account table{argv[2]};
    const auto read = [&](std::uint64_t fence) {
        return reads_are_checked ? table.read(fence) : std::optional{table.balance()};
    };

    distlock::pool redis{argv[1]};
    distlock::redis_lock first{redis, "account:1", {.ttl = 500ms, .fenced = true}}; // with a ttl it is not renewed
    distlock::redis_lock second{redis, "account:1", {.fenced = true}};

    first.lock();
    const auto old = read(first.fence());
    while (first.owns_lock()) { // like a process that was stopped, a machine that swaps, or a long garbage collection
        std::this_thread::sleep_for(10ms);
    }

    second.lock();
    std::cout << "the second owner's number is " << (second.fence() > first.fence() ? "higher" : "NOT higher") << '\n';
    const auto now = read(second.fence());
    if (!reads_are_checked) {
        // The table has not seen the second owner's number yet, so this late write looks like any other.
        std::cout << "late write: " << (table.write(first.fence(), *old + 100) ? "accepted" : "refused") << '\n';
    }
    std::cout << "write in time: " << (table.write(second.fence(), now.value() + 1) ? "accepted" : "refused") << '\n';
    if (reads_are_checked) {
        std::cout << "late write: " << (table.write(first.fence(), old.value() + 100) ? "accepted" : "refused") << '\n';
    }
    std::cout << "balance: " << table.balance() << '\n';
} catch (const std::exception& trouble) {
    std::cerr << trouble.what() << '\n';
    return 1;
}
