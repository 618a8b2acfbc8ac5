# SPDX-License-Identifier: MIT
#
# In C++17 a header under INCLUDE/distlock compiles, or its first error says what to do, and another one ends it there.
cmake_minimum_required(VERSION 4.4)
set(ENV{LC_ALL} C) # the compiler's own words

file(GLOB headers RELATIVE ${INCLUDE} ${INCLUDE}/distlock/*.hpp)
foreach(header IN LISTS headers)
    execute_process(COMMAND ${CXX} -std=c++17 -I ${INCLUDE} -include ${header} -x c++ -fsyntax-only /dev/null ERROR_VARIABLE output)
    string(REGEX MATCHALL " error: [^\n]*" errors "${output}")
    if(header MATCHES "/(mutex|error|outcome)[.]hpp$")
        set(expected "^$")
    else()
        set(expected "^[^;]*-std=c[+][+]23, or use <distlock/mutex.hpp>[^;]*;[^;]*distlock_needs_cxx23[^;]*$")
    endif()
    if(NOT errors MATCHES "${expected}")
        message(SEND_ERROR "${header}:\n${output}")
    endif()
endforeach()
