# SPDX-License-Identifier: MIT
#
# Processes share a lock on real servers, while processes and servers are killed, stopped and cut off. All these tests
# have the label "chaos".
find_package(CLI11 REQUIRED)

add_executable(chaos main.cpp run.cpp plan.cpp worker.cpp history.cpp checker.cpp)
target_link_libraries(chaos PRIVATE distlock_test_support distlock::openssl CLI11::CLI11 distlock_developer)
if(DISTLOCK_BUILD_COMPILED)
    target_link_libraries(chaos PRIVATE distlock::mutex)
    target_compile_definitions(chaos PRIVATE CHAOS_WITH_MUTEX)
endif()
if(DISTLOCK_TEST_ASIO AND distlock_has_asio)
    target_link_libraries(chaos PRIVATE distlock_asio)
    target_compile_definitions(chaos PRIVATE CHAOS_WITH_ASIO)
endif()

# Runs all locks side by side. With sanitizers, half the time is enough to see everything.
set(seconds 60)
if(DISTLOCK_SANITIZE)
    set(seconds 30)
endif()
add_test(NAME chaos COMMAND chaos --duration ${seconds}s)
set_tests_properties(chaos PROPERTIES LABELS chaos TIMEOUT 300 PROCESSORS 3)

# Shows that the run finds violations.
add_test(NAME chaos.finds.no_lock COMMAND chaos --lock no_lock --duration 6s)
set_tests_properties(chaos.finds.no_lock PROPERTIES PASS_REGULAR_EXPRESSION "two own the lock" LABELS chaos TIMEOUT 120)
add_executable(chaos_checker_tests checker.test.cpp checker.cpp history.cpp)
target_link_libraries(chaos_checker_tests PRIVATE distlock_test_support GTest::gtest_main distlock_developer)
add_test(NAME chaos.checker COMMAND chaos_checker_tests)
set_tests_properties(chaos.checker PROPERTIES LABELS chaos TIMEOUT 60)
