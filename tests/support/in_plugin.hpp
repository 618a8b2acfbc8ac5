// SPDX-License-Identifier: MIT
#pragma once

#include <dlfcn.h>

#include <stdexcept>

namespace distlock::test {

/// Loads plugin/plugin.cpp, which has its own copies of the library's symbols, and returns one of its functions. Throws if that fails.
template <class Function>
Function* in_plugin(const char* name) {
    void* const plugin = ::dlopen(DISTLOCK_PLUGIN, RTLD_NOW);
    void* const found = plugin != nullptr ? ::dlsym(plugin, name) : nullptr;
    if (found == nullptr) {
        throw std::runtime_error{::dlerror()};
    }
    return reinterpret_cast<Function*>(found);
}

} // namespace distlock::test
