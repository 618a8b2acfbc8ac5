# SPDX-License-Identifier: MIT
#
# How our own tests, benchmarks and examples are compiled. Nothing here affects users of the library.

option(DISTLOCK_WERROR "Treat warnings in our own targets as errors" ${PROJECT_IS_TOP_LEVEL})
set(DISTLOCK_SANITIZE "" CACHE STRING "Sanitizers for our own targets: address,undefined or thread")

if(PROJECT_IS_TOP_LEVEL AND NOT CMAKE_BUILD_TYPE AND NOT CMAKE_CONFIGURATION_TYPES)
    set(CMAKE_BUILD_TYPE RelWithDebInfo CACHE STRING "" FORCE)
endif()

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_C_STANDARD 23)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF) # we have none, and files that are scanned are left out of unity builds
set(distlock_warnings -Wall -Wextra -Wpedantic -Wconversion -Wshadow $<$<BOOL:${DISTLOCK_WERROR}>:-Werror>)

# target_link_libraries(<own target> PRIVATE distlock_developer)
add_library(distlock_developer INTERFACE)
target_compile_options(distlock_developer INTERFACE ${distlock_warnings})
if(DISTLOCK_SANITIZE)
    target_compile_options(distlock_developer INTERFACE -fsanitize=${DISTLOCK_SANITIZE} -fno-sanitize-recover=all
                                                        -fno-omit-frame-pointer -g1)
    target_link_options(distlock_developer INTERFACE -fsanitize=${DISTLOCK_SANITIZE})
endif()

# target_link_libraries(<own target> PRIVATE distlock_developer distlock_asio) where it uses <distlock/asio.hpp>
find_path(DISTLOCK_ASIO asio.hpp)
set(distlock_has_asio ${DISTLOCK_ASIO})
if(NOT distlock_has_asio)
    message(STATUS "distlock: left out what is for Asio (install libasio-dev)")
endif()
add_library(distlock_asio INTERFACE)
if(CMAKE_CXX_COMPILER_ID MATCHES "Clang") # Asio 1.22 does not detect Clang's coroutine support
    target_compile_definitions(distlock_asio INTERFACE ASIO_HAS_CO_AWAIT=1 ASIO_HAS_STD_COROUTINE=1)
endif()

# distlock_can_build(<result> <what> <option> [<package> <its Debian package>]...)
#
# Sets <result> to TRUE if the option is enabled and all packages are found. A missing package is an error if the option
# is ON. With AUTO, a message says what is left out.
function(distlock_can_build result what option)
    set(${result} FALSE PARENT_SCOPE)
    if(NOT ${option})
        return()
    endif()
    set(packages ${ARGN})
    while(packages)
        list(POP_FRONT packages package debian)
        if(NOT package STREQUAL "hiredis") # see hiredis.cmake
            find_package(${package} QUIET)
        endif()
        if(${package}_FOUND)
            continue()
        elseif(${option} STREQUAL "AUTO")
            message(STATUS "distlock: left out ${what}: no ${package} (install ${debian})")
            return()
        endif()
        message(FATAL_ERROR "distlock: no ${package} for ${what}: install ${debian}, or set ${option} to AUTO or OFF")
    endwhile()
    set(${result} TRUE PARENT_SCOPE)
endfunction()
