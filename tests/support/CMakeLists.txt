# SPDX-License-Identifier: MIT
#
# What tests share. Include it as "support/<name>.hpp".

file(GLOB sources CONFIGURE_DEPENDS *.cpp)
add_library(distlock_test_support STATIC ${sources})
set_target_properties(distlock_test_support PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0)
# It replaces getaddrinfo(), so only programs that use it should get it.
set_source_files_properties(name_service.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_include_directories(distlock_test_support PUBLIC ${PROJECT_SOURCE_DIR}/tests)
target_link_libraries(distlock_test_support PUBLIC distlock::hiredis distlock::openssl GTest::gtest ${CMAKE_DL_LIBS}
                                            PRIVATE distlock_developer)

# Preloaded into a redis-server so that a test can move its clock. The server has no sanitizers, so this is built
# without them too.
enable_language(C)
add_library(distlock_clock_shim MODULE clock_shim.c)
target_compile_definitions(distlock_test_support PRIVATE DISTLOCK_CLOCK_SHIM="$<TARGET_FILE:distlock_clock_shim>")
add_dependencies(distlock_test_support distlock_clock_shim)

# redis-plus-plus where it is installed, else a small stand-in.
find_package(redis++ QUIET GLOBAL)
add_library(distlock_redis_plus_plus INTERFACE)
if(TARGET redis++::redis++)
    target_link_libraries(distlock_redis_plus_plus INTERFACE redis++::redis++)
elseif(TARGET redis++::redis++_static)
    target_link_libraries(distlock_redis_plus_plus INTERFACE redis++::redis++_static)
else()
    target_include_directories(distlock_redis_plus_plus SYSTEM INTERFACE redis_plus_plus)
endif()
