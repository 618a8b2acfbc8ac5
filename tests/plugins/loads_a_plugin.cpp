// SPDX-License-Identifier: MIT
//
// loads_a_plugin <file> <entry> <URL that the server refuses>
#include "plugin.hpp"

#include <distlock/error.hpp>

#include <cstdio>

#include <dlfcn.h>

int main(int /*argc*/, char** argv) {
    void* const plugin = dlopen(argv[1], RTLD_NOW | RTLD_LOCAL);
    void* const entry = plugin != nullptr ? dlsym(plugin, argv[2]) : nullptr;
    if (entry == nullptr) {
        std::puts(dlerror());
        return 1;
    }
    std::error_code ec; // NOLINT(misc-const-correctness): the plugin sets it
    reinterpret_cast<plugin_entry*>(entry)(argv[3], "k", nullptr, ec);
    if (ec.category() == distlock::error_category()) {
        std::puts("the plugin has the program's category, so this proves nothing");
        return 1;
    }
    std::puts(ec.message().c_str());
    return ec == distlock::errc::refused && ec != distlock::errc::unreachable ? 0 : 1;
}
