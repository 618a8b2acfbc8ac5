// SPDX-License-Identifier: MIT
#pragma once

// hiredis' headers do not compile under strict warnings, and pkg-config names their folder with -I.
#pragma GCC system_header

// A build may name only the folder of hiredis.h. The longer name would then find the system's header, whose structs
// may not fit the library.
#if __has_include(<hiredis.h>)
#include <hiredis.h>
#else
#include <hiredis/hiredis.h>
#endif
