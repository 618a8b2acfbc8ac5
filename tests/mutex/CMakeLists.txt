# SPDX-License-Identifier: MIT
#
# One program, built as C++11 with the static library, and as C++20 with a shared one, without RTTI and with the
# std::string from before C++11. mutex.cpp is compiled only once: its object file makes both libraries.
target_compile_options(distlock_mutex PRIVATE $<TARGET_PROPERTY:distlock_developer,INTERFACE_COMPILE_OPTIONS>)
add_library(distlock_shared_mutex SHARED $<TARGET_OBJECTS:distlock_mutex>)
target_link_libraries(distlock_shared_mutex PRIVATE distlock::hiredis distlock::openssl distlock_developer)
target_include_directories(distlock_shared_mutex INTERFACE ${PROJECT_SOURCE_DIR}/include)

set(library_11 distlock::mutex)
set(library_20 distlock_shared_mutex)
set(options_20 -fno-rtti -D_GLIBCXX_USE_CXX11_ABI=0)
foreach(standard IN ITEMS 11 20)
    add_executable(mutex_${standard} program.cpp)
    set_target_properties(mutex_${standard} PROPERTIES CXX_STANDARD ${standard})
    target_compile_options(mutex_${standard} PRIVATE ${options_${standard}})
    target_link_libraries(mutex_${standard} PRIVATE ${library_${standard}} distlock_developer distlock::libhiredis
                                                    Threads::Threads)
    add_test(NAME mutex.${standard}
             COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/run.sh $<TARGET_FILE:mutex_${standard}> ${standard})
endforeach()

add_library(users_library SHARED error_from_a_library.cpp)
target_link_libraries(users_library PRIVATE distlock::mutex distlock_developer)
add_executable(error_from_a_library error_from_a_library.cpp)
target_link_libraries(error_from_a_library PRIVATE users_library distlock::distlock distlock_developer)
add_test(NAME mutex.error_from_a_library COMMAND error_from_a_library)

add_executable(mutex_tests servers.test.cpp)
target_link_libraries(mutex_tests PRIVATE distlock::mutex distlock_test_support GTest::gtest_main distlock_developer)
add_test(NAME mutex.servers COMMAND mutex_tests)

set_tests_properties(mutex.11 mutex.20 mutex.error_from_a_library mutex.servers PROPERTIES LABELS mutex TIMEOUT 300)
