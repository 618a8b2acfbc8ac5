# SPDX-License-Identifier: MIT
cmake_minimum_required(VERSION 4.4)
project(distlock VERSION 0.2.0 DESCRIPTION "Locks that live in Redis, for C++23" LANGUAGES CXX)

set(oldest_GNU 16)
set(oldest_Clang 22)
if(CMAKE_CXX_COMPILER_VERSION VERSION_LESS "${oldest_${CMAKE_CXX_COMPILER_ID}}")
    message(FATAL_ERROR "distlock needs GCC ${oldest_GNU} or Clang ${oldest_Clang}, but ${CMAKE_CXX_COMPILER} has version "
                        "${CMAKE_CXX_COMPILER_VERSION}. Set CXX to a newer compiler, and configure in an empty folder.")
endif()

# AUTO builds a part if the packages that it needs are installed. With ON, a missing package is an error.
set(parts OFF)
if(PROJECT_IS_TOP_LEVEL)
    set(parts AUTO)
endif()
set(DISTLOCK_BUILD_TESTS ${parts} CACHE STRING "Build the tests (they run a redis-server): ON, OFF or AUTO")
set(DISTLOCK_BUILD_BENCH ${parts} CACHE STRING "Build the benchmarks: ON, OFF or AUTO")
set(DISTLOCK_BUILD_EXAMPLES ${parts} CACHE STRING "Build the examples: ON, OFF or AUTO")
option(DISTLOCK_INSTALL "Install the headers and the package files" ${PROJECT_IS_TOP_LEVEL})

find_package(Threads REQUIRED)
include(cmake/hiredis.cmake)
find_package(OpenSSL QUIET)
# Make the imported targets global, so that parent directories which link our targets can see them.
get_property(found DIRECTORY PROPERTY IMPORTED_TARGETS)
if(found)
    set_target_properties(${found} PROPERTIES IMPORTED_GLOBAL TRUE)
endif()

# distlock::distlock is everything but the transport.
add_library(distlock INTERFACE)
add_library(distlock::distlock ALIAS distlock)
target_compile_features(distlock INTERFACE cxx_std_23)
target_link_libraries(distlock INTERFACE Threads::Threads)
target_include_directories(distlock INTERFACE $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>)

set(distlock_include ${PROJECT_SOURCE_DIR}/include)
include(cmake/compiled.cmake)

# distlock::hiredis is distlock::distlock plus <distlock/hiredis.hpp>. Without hiredis the target still exists and is
# installed, but linking it is an error.
add_library(distlock_hiredis INTERFACE)
add_library(distlock::hiredis ALIAS distlock_hiredis)
set_target_properties(distlock_hiredis PROPERTIES EXPORT_NAME hiredis)
target_link_libraries(distlock_hiredis INTERFACE distlock::distlock
                                                 $<IF:$<TARGET_EXISTS:distlock::libhiredis>,distlock::libhiredis,${distlock_no_hiredis}>)

# distlock::openssl is <distlock/openssl.hpp>, TLS for any of the connections. As with hiredis, the target exists even
# without OpenSSL, but linking it is then an error.
add_library(distlock_openssl INTERFACE)
add_library(distlock::openssl ALIAS distlock_openssl)
set_target_properties(distlock_openssl PROPERTIES EXPORT_NAME openssl)
set(distlock_no_openssl distlock::OpenSSL_was_not_found__on_Debian_install_libssl-dev)
target_link_libraries(distlock_openssl INTERFACE distlock::distlock $<IF:$<TARGET_EXISTS:OpenSSL::SSL>,OpenSSL::SSL,${distlock_no_openssl}>)

if(DISTLOCK_INSTALL)
    include(cmake/install.cmake)
endif()

if(DISTLOCK_BUILD_TESTS OR DISTLOCK_BUILD_BENCH OR DISTLOCK_BUILD_EXAMPLES)
    include(cmake/developer.cmake)
    distlock_can_build(examples "the examples" DISTLOCK_BUILD_EXAMPLES hiredis libhiredis-dev)
    distlock_can_build(benchmarks "the benchmarks" DISTLOCK_BUILD_BENCH
                       hiredis libhiredis-dev GTest libgtest-dev OpenSSL libssl-dev benchmark libbenchmark-dev)
    distlock_can_build(tests "the tests" DISTLOCK_BUILD_TESTS hiredis libhiredis-dev GTest libgtest-dev OpenSSL libssl-dev)
    if(examples)
        add_subdirectory(examples)
    endif()
    if(benchmarks OR tests)
        add_subdirectory(tests/support)
    endif()
    if(benchmarks)
        add_subdirectory(bench)
    endif()
    if(tests)
        enable_testing()
        add_subdirectory(tests)
    endif()
endif()
