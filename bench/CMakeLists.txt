# SPDX-License-Identifier: MIT
#
# One program: every file registers its benchmarks, main.cpp runs them and prints one table.

file(GLOB sources CONFIGURE_DEPENDS *.cpp)
add_executable(benchmarks ${sources})
target_link_libraries(benchmarks PRIVATE distlock_test_support benchmark::benchmark distlock_developer distlock_asio distlock::mutex)

# The module that the Python programs of `bench/run --peers` load.
add_library(distlock_peers MODULE peers/native.cpp)
target_link_libraries(distlock_peers PRIVATE distlock::hiredis distlock_developer)
find_package(redis++ QUIET)
foreach(target redis++::redis++ redis++::redis++_static)
    if(TARGET ${target} AND NOT has_red_mutex)
        set(has_red_mutex TRUE)
        target_link_libraries(distlock_peers PRIVATE ${target})
        target_compile_definitions(distlock_peers PRIVATE DISTLOCK_HAS_RED_MUTEX)
    endif()
endforeach()
