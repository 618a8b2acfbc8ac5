# SPDX-License-Identifier: MIT
cmake_minimum_required(VERSION 4.4)
project(distlock VERSION 0.2.0 DESCRIPTION "Locks that live in Redis, for C++23" LANGUAGES CXX)

set(repository ${PROJECT_SOURCE_DIR}/..)

set(oldest_GNU 16)
set(oldest_Clang 22)
if(CMAKE_CXX_COMPILER_VERSION VERSION_LESS "${oldest_${CMAKE_CXX_COMPILER_ID}}")
    message(FATAL_ERROR "distlock needs GCC ${oldest_GNU} or Clang ${oldest_Clang}, but ${CMAKE_CXX_COMPILER} has "
                        "version ${CMAKE_CXX_COMPILER_VERSION}. Set CXX to a newer compiler, and configure in an empty "
                        "folder.")
endif()

# AUTO builds a part if the packages that it needs are installed. With ON, a missing package is an error.
set(parts OFF)
if(PROJECT_IS_TOP_LEVEL)
    set(parts AUTO)
endif()
set(DISTLOCK_BUILD_TESTS ${parts} CACHE STRING "Build the tests (they run a redis-server): ON, OFF or AUTO")
set(DISTLOCK_BUILD_EXAMPLES ${parts} CACHE STRING "Build the examples: ON, OFF or AUTO")

find_package(Threads REQUIRED)
include(${repository}/cmake/hiredis.cmake)
find_package(OpenSSL QUIET)
# Make the imported targets global, so that parent directories which link our targets can see them.
get_property(found DIRECTORY PROPERTY IMPORTED_TARGETS)
if(found)
    set_target_properties(${found} PROPERTIES IMPORTED_GLOBAL TRUE)
endif()

# distlock::distlock is the locks, without a connection.
add_library(distlock INTERFACE)
add_library(distlock::distlock ALIAS distlock)
target_compile_features(distlock INTERFACE cxx_std_23)
target_link_libraries(distlock INTERFACE Threads::Threads)
target_include_directories(distlock INTERFACE $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>)

# distlock::<name> is distlock::distlock plus another library. Without that library the target still exists, but linking
# it is an error that names the package to install.
function(distlock_target_with name library package)
    add_library(distlock_${name} INTERFACE)
    add_library(distlock::${name} ALIAS distlock_${name})
    set_target_properties(distlock_${name} PROPERTIES EXPORT_NAME ${name})
    set(missing distlock::${name}_was_not_found__on_Debian_install_${package})
    target_link_libraries(distlock_${name} INTERFACE distlock::distlock
                                                     $<IF:$<TARGET_EXISTS:${library}>,${library},${missing}>)
endfunction()
distlock_target_with(hiredis distlock::libhiredis libhiredis-dev)
distlock_target_with(openssl OpenSSL::SSL libssl-dev)

if(DISTLOCK_BUILD_TESTS OR DISTLOCK_BUILD_EXAMPLES)
    include(${repository}/cmake/developer.cmake)
    distlock_can_build(examples "the examples" DISTLOCK_BUILD_EXAMPLES hiredis libhiredis-dev)
    distlock_can_build(tests "the tests" DISTLOCK_BUILD_TESTS
                       hiredis libhiredis-dev GTest libgtest-dev OpenSSL libssl-dev)
    if(examples AND EXISTS ${PROJECT_SOURCE_DIR}/examples/CMakeLists.txt)
        add_subdirectory(examples)
    endif()
    if(tests)
        enable_testing()
        add_subdirectory(tests)
    endif()
endif()
