# SPDX-License-Identifier: MIT
#
# One program, with a file for each group. They are compiled as one, because each would compile the library again.

add_executable(benchmarks main.cpp rig.cpp contest.cpp free.cpp threads.cpp turns.cpp policies.cpp scale.cpp)
set_target_properties(benchmarks PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0)
target_link_libraries(benchmarks PRIVATE distlock_test_support benchmark::benchmark distlock::mutex distlock_developer)
if(distlock_has_asio)
    target_sources(benchmarks PRIVATE coroutines.cpp)
    target_link_libraries(benchmarks PRIVATE distlock_asio)
    target_compile_definitions(benchmarks PRIVATE DISTLOCK_HAS_ASIO)
endif()

# The module that the Python programs of `bench/run --peers` load.
add_library(distlock_peers MODULE peers/native.cpp)
target_link_libraries(distlock_peers PRIVATE distlock::hiredis distlock_developer)

# The tests' stand-in for redis-plus-plus has no RedMutex.
if(TARGET redis++::redis++ OR TARGET redis++::redis++_static)
    foreach(target IN ITEMS benchmarks distlock_peers)
        target_link_libraries(${target} PRIVATE distlock_redis_plus_plus)
        target_compile_definitions(${target} PRIVATE DISTLOCK_HAS_RED_MUTEX)
    endforeach()
endif()
