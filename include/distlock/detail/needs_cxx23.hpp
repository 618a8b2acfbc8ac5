// SPDX-License-Identifier: MIT
#pragma once

#if __cplusplus < 202302L
#error "this header needs C++23: compile with -std=c++23, or use <distlock/mutex.hpp>, which needs C++11 only"
#include <distlock_needs_cxx23> // does not exist: the compiler stops here, before a thousand other errors
#endif
