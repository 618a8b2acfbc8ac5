// SPDX-License-Identifier: MIT
//
// For libFuzzer. The first octet of an input chooses the parser.
#include "any_input.hpp"

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <fstream>

// NOLINTBEGIN(readability-identifier-naming): libFuzzer's names

/// Puts our samples into the corpus, which is the last argument.
extern "C" int LLVMFuzzerInitialize(const int* argc, char*** argv) {
    const std::filesystem::path corpus = (*argv)[*argc - 1];
    int number = 0;
    for (char which = 0; const auto& parser : distlock::any_input::parsers()) {
        for (const auto sample : parser.samples) {
            std::ofstream{corpus / std::to_string(number++)} << which << sample;
        }
        ++which;
    }
    return 0;
}

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
    const auto& parsers = distlock::any_input::parsers();
    if (size > 0) {
        parsers[data[0] % parsers.size()].check({reinterpret_cast<const char*>(data + 1), size - 1});
    }
    return 0;
}

// NOLINTEND(readability-identifier-naming)
