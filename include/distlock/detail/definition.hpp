// SPDX-License-Identifier: MIT
#pragma once

/// Marks the definitions that <distlock/compiled.hpp> leaves out. They are in the headers named *_definition.hpp, and
/// compiled.cpp makes the compiler emit them all.
#ifndef DISTLOCK_DEFINITION
#define DISTLOCK_DEFINITION inline
#endif
