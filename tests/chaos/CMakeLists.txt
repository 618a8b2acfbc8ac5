# SPDX-License-Identifier: MIT
#
# Processes share a lock on real servers, while processes and servers are killed, stopped and cut off. A checker that
# knows nothing of the locks reads what they have recorded.
find_package(CLI11 REQUIRED)

set(DISTLOCK_CHAOS_SECONDS 20 CACHE STRING "How long the chaos runs")

add_library(distlock_chaos_checker STATIC checker.cpp history.cpp)
target_link_libraries(distlock_chaos_checker PUBLIC distlock_test_support PRIVATE distlock_developer)

add_executable(chaos main.cpp plan.cpp run.cpp worker.cpp)
target_link_libraries(chaos PRIVATE distlock_chaos_checker CLI11::CLI11 distlock_developer)
add_test(NAME chaos COMMAND chaos --duration ${DISTLOCK_CHAOS_SECONDS}s)

# Shows that a run finds violations.
add_test(NAME chaos.finds.no_lock COMMAND chaos --lock no_lock --duration 2s)
set_tests_properties(chaos.finds.no_lock PROPERTIES PASS_REGULAR_EXPRESSION "two own the lock")

add_executable(chaos_checker_tests checker.test.cpp)
target_link_libraries(chaos_checker_tests PRIVATE distlock_chaos_checker GTest::gtest_main distlock_developer)
add_test(NAME chaos.checker COMMAND chaos_checker_tests)

math(EXPR patience "2 * ${DISTLOCK_CHAOS_SECONDS} + 240")
set_tests_properties(chaos chaos.finds.no_lock chaos.checker PROPERTIES LABELS chaos TIMEOUT ${patience})
