// SPDX-License-Identifier: MIT
//
// links_two_versions <URL>: while one version holds a lock, the other cannot have it, but takes another.
#include "plugin.hpp"

namespace {

template <plugin_entry& Other>
bool works_beside(const char* url) {
    std::error_code ec; // NOLINT(misc-const-correctness): Other sets it
    return !Other(url, "held", nullptr, ec) && !ec && Other(url, "other", nullptr, ec);
}

} // namespace

int main(int /*argc*/, char** argv) {
    std::error_code ec;
    const bool both_work = with_this_version(argv[1], "held", works_beside<with_next_version>, ec) &&
                           with_next_version(argv[1], "held", works_beside<with_this_version>, ec);
    return both_work ? 0 : 1;
}
