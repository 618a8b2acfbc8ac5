// SPDX-License-Identifier: MIT
//
// Makes a lock over a redisContext that the program already has, and goes on using the context for the program's own
// commands. Usage: borrowed_context [socket path]; without it the server at 127.0.0.1:6379.
#include <distlock/hiredis_ref.hpp>
#include <distlock/redis_lock.hpp>

#include <hiredis/hiredis.h>

#include <chrono>
#include <iostream>
#include <memory>
#include <mutex>
#include <system_error>

namespace {

struct freed {
    void operator()(redisContext* context) const { redisFree(context); }
    void operator()(void* answer) const { freeReplyObject(answer); }
};

/// Sends one of the program's own commands and returns its integer reply.
long long integer(redisContext& context, const char* command) {
    const std::unique_ptr<redisReply, freed> answer{static_cast<redisReply*>(redisCommand(&context, command))};
    return answer && answer->type == REDIS_REPLY_INTEGER ? answer->integer : -1;
}

} // namespace

int main(int argc, char** argv) try {
    const std::unique_ptr<redisContext, freed> context{argc > 1 ? redisConnectUnix(argv[1])
                                                                : redisConnect("127.0.0.1", 6379)};
    if (!context || context->err != 0) {
        std::cerr << "no connection: " << (context ? context->errstr : "out of memory") << '\n';
        return 1;
    }
    distlock::hiredis_ref borrowed{context.get()};    // does not close the context
    distlock::redis_lock lock{borrowed, "orders:42"}; // a lease of 30 s: without a watchdog nothing renews it

    try {
        const std::lock_guard guard{lock};
        std::cout << "locked; keys there: " << integer(*context, "EXISTS orders:42") << '\n';
    } catch (const std::system_error& trouble) {
        std::cerr << trouble.what() << '\n';
        if (context->err == 0) {
            return 1;
        }
    }
    // An attempt or a release without an answer breaks the context, and may leave the key taken.
    if (context->err != 0) {
        std::cerr << "connecting again after: " << context->errstr << '\n';
        if (redisReconnect(context.get()) == REDIS_OK) {
            borrowed.reset(context.get());
            borrowed.flush(std::chrono::seconds{5});
        }
        return 1;
    }
    std::cout << "unlocked; keys there: " << integer(*context, "EXISTS orders:42") << '\n';
} catch (const std::exception& trouble) {
    std::cerr << trouble.what() << '\n';
    return 1;
}
