# SPDX-License-Identifier: MIT
#
# Properties of our own parsers. tests/fuzz builds and runs the fuzzer.
find_package(CLI11 REQUIRED)

add_executable(parsers_tests parsers.test.cpp)
target_link_libraries(parsers_tests PRIVATE distlock::distlock CLI11::CLI11 GTest::gtest_main distlock_developer)
add_test(NAME parsers COMMAND parsers_tests)
set_tests_properties(parsers PROPERTIES LABELS parsers TIMEOUT 300)

# So that it is linted.
add_library(parsers_fuzzer OBJECT EXCLUDE_FROM_ALL fuzzer.cpp)
target_link_libraries(parsers_fuzzer PRIVATE distlock::distlock CLI11::CLI11 distlock_developer)
