# SPDX-License-Identifier: MIT
#
# The library in virtual time against a simulated Redis. Scripts run in liblua 5.1 (Debian: liblua5.1-0-dev).
#
#   redis/      a simulated server, and tests that compare it with a real one
#   world/      clients as fibers, their clocks, and the network between them and the servers
#   line/       random clients run the script that keeps the waiting line, and a model checks it
#   workloads/  what clients do with each lock, and what has to be true meanwhile
find_package(Lua51 REQUIRED)

file(GLOB redis_sources CONFIGURE_DEPENDS redis/*.cpp)
list(FILTER redis_sources EXCLUDE REGEX "[.]test[.]cpp$")
file(GLOB world_sources CONFIGURE_DEPENDS world/*.cpp)
list(FILTER world_sources EXCLUDE REGEX "[.]test[.]cpp$")
file(GLOB workload_sources CONFIGURE_DEPENDS workloads/*.cpp)

add_library(distlock_simulated_redis STATIC ${redis_sources})
target_include_directories(distlock_simulated_redis PUBLIC ${PROJECT_SOURCE_DIR}/tests)
target_include_directories(distlock_simulated_redis SYSTEM PRIVATE ${LUA_INCLUDE_DIR})
target_link_libraries(distlock_simulated_redis PUBLIC distlock::distlock PRIVATE ${LUA_LIBRARIES} distlock_developer)

add_library(distlock_simulation_world STATIC ${world_sources} ../support/resp.cpp)
target_link_libraries(distlock_simulation_world PUBLIC distlock_simulated_redis distlock::hiredis PRIVATE distlock_developer)
add_library(distlock_simulation_main OBJECT main.cpp)
target_link_libraries(distlock_simulation_main PRIVATE distlock_simulation_world CLI11::CLI11 distlock_developer)
add_executable(simulation ${workload_sources} $<TARGET_OBJECTS:distlock_simulation_main>)
target_link_libraries(simulation PRIVATE distlock_simulation_world distlock_developer)
set_target_properties(simulation PROPERTIES UNITY_BUILD_BATCH_SIZE 0) # each batch would compile most of the library again

set_source_files_properties(redis/scripting.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON) # its class has anonymous members

# The faster the simulation runs, the more it finds, so it is optimised even in a debug build. That has to include all
# its targets, because the linker may pick any copy of an inline function. Under sanitizers it runs few seeds,
# and -O2 would cost more time than it saves.
set(optimised -O2)
if(DISTLOCK_SANITIZE)
    set(optimised -O1)
endif()
foreach(target IN ITEMS distlock_simulated_redis distlock_simulation_world distlock_simulation_main simulation)
    target_compile_options(${target} PRIVATE ${optimised})
endforeach()

# Each random command goes to a redis-server too, and the replies are compared.
distlock_test_program(simulated_redis_tests simulated_redis 1 redis/server.test.cpp redis/differential.test.cpp)
target_link_libraries(simulated_redis_tests PRIVATE distlock_simulated_redis)

distlock_test_program(line_tests line 1 line/line.test.cpp line/refusals.test.cpp line/votes.test.cpp line/half_done.test.cpp
                      line/fencing.test.cpp line/model.cpp line/random_clients.cpp)
target_link_libraries(line_tests PRIVATE distlock_simulated_redis)

distlock_test_program(world_tests world 1 world/world.test.cpp)
target_link_libraries(world_tests PRIVATE distlock_simulation_world)

set(DISTLOCK_SIMULATION_RUNS 300 CACHE STRING "How many seeds of each workload the tests run")
foreach(workload IN ITEMS redis_lock redis_lock_over_a_cluster redis_lock_over_sentinels redis_lock_over_a_pool watched_lock process_lock event_loop
                          fair_lock fair_lock_over_a_cluster shared_locks replicated_lock redlock)
    set(runs ${DISTLOCK_SIMULATION_RUNS})
    if(workload MATCHES "pool|event_loop") # their many threads cause ten times as many events
        math(EXPR runs "(${runs} + 9) / 10")
    endif()
    add_test(NAME simulation.${workload} COMMAND simulation --workload ${workload} --runs ${runs})
    set_tests_properties(simulation.${workload} PROPERTIES LABELS simulation TIMEOUT 1800 PROCESSORS 2)
endforeach()

# The simulation must find these bugs: recipes from old articles, and mistakes planted in scripts or in copies of the
# headers.
set(finds "again, with its trace")
foreach(recipe IN ITEMS get_then_del setnx_then_expire getset_timestamp)
    add_test(NAME simulation.finds.${recipe} COMMAND simulation --workload ${recipe} --runs 1000)
    set_tests_properties(simulation.finds.${recipe} PROPERTIES PASS_REGULAR_EXPRESSION ${finds} LABELS simulation
                                                               TIMEOUT 300)
endforeach()
if(NOT DISTLOCK_SANITIZE)
    add_test(NAME simulation.finds.mistakes_in_scripts COMMAND simulation --planted)
    set_tests_properties(simulation.finds.mistakes_in_scripts PROPERTIES LABELS simulation TIMEOUT 900 PROCESSORS 2)
    option(DISTLOCK_MISTAKES_IN_HEADERS "Build the workloads once more, with mistakes to be found" OFF)
    if(DISTLOCK_MISTAKES_IN_HEADERS)
        include(mistakes_in_headers.cmake)
    endif()
endif()
