# SPDX-License-Identifier: MIT
#
# Helpers that tests and benchmarks share. Include them as "support/<name>.hpp".

file(GLOB sources CONFIGURE_DEPENDS *.cpp)
list(FILTER sources EXCLUDE REGEX "[.]test[.]cpp$")
add_library(distlock_test_support STATIC ${sources})
target_include_directories(distlock_test_support PUBLIC ${PROJECT_SOURCE_DIR}/tests)
target_link_libraries(distlock_test_support PUBLIC distlock::hiredis GTest::gtest PRIVATE distlock_developer)

# Preloaded into a redis-server so that a test can move its clock. The server has no sanitizers, so this is built
# without them too.
enable_language(C)
add_library(distlock_clock_shim MODULE clock_shim.c)
target_compile_definitions(distlock_test_support PRIVATE DISTLOCK_CLOCK_SHIM="$<TARGET_FILE:distlock_clock_shim>")
add_dependencies(distlock_test_support distlock_clock_shim)

add_library(distlock_plugin MODULE plugin/plugin.cpp)
set_target_properties(distlock_plugin PROPERTIES CXX_VISIBILITY_PRESET hidden)
target_link_libraries(distlock_plugin PRIVATE distlock::hiredis)
target_compile_definitions(distlock_test_support PUBLIC DISTLOCK_PLUGIN="$<TARGET_FILE:distlock_plugin>")
target_link_libraries(distlock_test_support PUBLIC ${CMAKE_DL_LIBS})
add_dependencies(distlock_test_support distlock_plugin)
