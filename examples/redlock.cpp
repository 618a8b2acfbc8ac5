// SPDX-License-Identifier: MIT
//
// A lock that survives the failure of a server: it uses three masters that are independent of each other, or as many as
// you name.
//
//     redlock redis://a:6379 redis://b:6379 redis://c:6379
#include <distlock/hiredis.hpp>
#include <distlock/redlock.hpp>

#include <iostream>
#include <mutex>
#include <string>
#include <vector>

int main(int argc, char** argv) try {
    using namespace std::chrono_literals;
    if (argc < 2) {
        std::cerr << "usage: redlock URL...\n";
        return 2;
    }
    const std::vector<std::string> urls{argv + 1, argv + argc};

    distlock::quorum<distlock::hiredis_connection> masters{urls};
    distlock::redlock lock{masters, "orders:42", {.fenced = true, .give_up_after = 2s}};

    const std::lock_guard guard{lock};
    std::cout << "order 42 is ours, by " << masters.needed() << " of " << masters.size() << " masters, under number "
              << lock.fence() << '\n';
} catch (const std::exception& trouble) { // what() contains what each of the masters said
    std::cerr << trouble.what() << '\n';
    return 1;
}
