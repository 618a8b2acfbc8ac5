// SPDX-License-Identifier: MIT
#pragma once

#include <system_error>

/// Locks `key`, calls `inside` unless that is null, and unlocks. Returns true if all of that has worked.
using plugin_entry = bool(const char* url, const char* key, bool (*inside)(const char* url), std::error_code& ec);

extern "C" plugin_entry with_this_version;
extern "C" plugin_entry with_next_version;
