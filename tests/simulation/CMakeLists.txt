# SPDX-License-Identifier: MIT
#
# The real claims and scripts in virtual time, on one thread. A seed decides everything, so each failure can be repeated
# with its trace. Scripts run in liblua 5.1 (Debian: liblua5.1-0-dev).
#
#   redis/                      the commands of a server, and a test that compares them with a real one
#   world, site, process, link  time, servers, clients, and the network between them
#   workloads, user, run        what clients do, and the faults that they meet
#   ledger, referee             what has really happened, and what has to be true
#   breaches.cmake              mistakes that the simulation has to find
find_package(Lua51 REQUIRED)

# Sanitizers make it twenty times slower. Five seeds have each kind of weather.
set(runs 50)
if(DISTLOCK_SANITIZE)
    set(runs 5)
endif()
set(DISTLOCK_SIMULATION_RUNS ${runs} CACHE STRING "How many seeds of each workload the tests run")

add_library(distlock_simulated_redis STATIC redis/database.cpp redis/scripting.cpp)
target_include_directories(distlock_simulated_redis PUBLIC ${PROJECT_SOURCE_DIR}/tests)
target_include_directories(distlock_simulated_redis SYSTEM PRIVATE ${LUA_INCLUDE_DIR})
target_link_libraries(distlock_simulated_redis PUBLIC distlock::distlock PRIVATE ${LUA_LIBRARIES} distlock_developer)
target_compile_options(distlock_simulated_redis PRIVATE -O1)

add_executable(simulated_redis_tests redis/differential.test.cpp)
target_link_libraries(simulated_redis_tests PRIVATE distlock_simulated_redis distlock_test_support GTest::gtest_main
                                                    distlock_developer)
add_test(NAME simulation.redis COMMAND simulated_redis_tests)

set(copy ${CMAKE_CURRENT_BINARY_DIR}/with_breaches)
set(include ${PROJECT_SOURCE_DIR}/include)
file(GLOB headers CONFIGURE_DEPENDS RELATIVE ${include} ${include}/distlock/engine/* ${include}/distlock/protocol/*)
list(TRANSFORM headers PREPEND ${copy}/ OUTPUT_VARIABLE copies)
list(TRANSFORM headers PREPEND ${include}/)
add_custom_command(OUTPUT ${copies} DEPENDS ${headers} breaches.cmake COMMENT "Planting breaches"
                   COMMAND ${CMAKE_COMMAND} -D FROM=${include} -D TO=${copy}
                                            -P ${CMAKE_CURRENT_SOURCE_DIR}/breaches.cmake)

add_executable(simulation main.cpp ${copies})
target_include_directories(simulation BEFORE PRIVATE ${copy})
target_link_libraries(simulation PRIVATE distlock_simulated_redis distlock_developer)
target_compile_options(simulation PRIVATE -O1 -include ${CMAKE_CURRENT_SOURCE_DIR}/planted.hpp)
add_test(NAME simulation COMMAND simulation --runs ${DISTLOCK_SIMULATION_RUNS})

# A search ends at the first seed that shows the breach.
if(NOT DISTLOCK_SANITIZE)
    include(breaches.cmake)
    foreach(name IN LISTS breaches)
        add_test(NAME simulation.finds.${name}
                 COMMAND simulation --breach ${name} --workload ${workload_of_${name}} --runs 3000)
    endforeach()
endif()

get_directory_property(tests TESTS)
set_tests_properties(${tests} PROPERTIES LABELS simulation TIMEOUT 1800)
