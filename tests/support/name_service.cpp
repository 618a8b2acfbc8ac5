// SPDX-License-Identifier: MIT
#include "support/name_service.hpp"

#include <dlfcn.h>
#include <netdb.h>

#include <condition_variable>
#include <initializer_list>
#include <mutex>
#include <string_view>

namespace {

std::mutex mutex;
std::condition_variable changed;
bool is_silent = false;

} // namespace

/// Replaces the system's getaddrinfo(), because a program's own symbols take precedence.
// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): those of netdb.h are reserved
extern "C" int getaddrinfo(const char* name, const char* service, const addrinfo* hints, addrinfo** found) {
    using function = int (*)(const char*, const char*, const addrinfo*, addrinfo**);
    static const auto real = reinterpret_cast<function>(::dlsym(RTLD_NEXT, "getaddrinfo"));
    if (hints == nullptr || (hints->ai_flags & AI_NUMERICHOST) == 0) {
        std::unique_lock lock{mutex};
        changed.wait(lock, [] { return !is_silent; });
        const auto find_all = [&](std::initializer_list<const char*> addresses) {
            for (const auto* const each : addresses) {
                if (const int code = real(each, service, hints, found); code != 0) {
                    return code;
                }
                found = &(*found)->ai_next;
            }
            return 0;
        };
        const std::string_view host = name != nullptr ? name : "";
        if (host == distlock::test::host_with_ordered_addresses) {
            return find_all({"127.0.0.2", "127.0.0.1"});
        }
    }
    return real(name, service, hints, found);
}

namespace distlock::test {

const char* const host_with_ordered_addresses = "ordered.test";

silent_name_service::silent_name_service() {
    const std::lock_guard lock{mutex};
    is_silent = true;
}

silent_name_service::~silent_name_service() {
    const std::lock_guard lock{mutex};
    is_silent = false;
    changed.notify_all();
}

} // namespace distlock::test
