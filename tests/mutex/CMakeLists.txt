# SPDX-License-Identifier: MIT
#
# One program, built once for each C++ standard. One build is without RTTI, and one has the std::string from before C++11.
#
# mutex.cpp is compiled only once: the object file of the static library distlock_mutex also makes a shared library here.
target_compile_options(distlock_mutex PRIVATE $<TARGET_PROPERTY:distlock_developer,INTERFACE_COMPILE_OPTIONS>)
add_library(distlock_shared_mutex SHARED $<TARGET_OBJECTS:distlock_mutex>)
target_link_libraries(distlock_shared_mutex PRIVATE distlock::hiredis distlock_developer $<TARGET_NAME_IF_EXISTS:OpenSSL::SSL>)
target_include_directories(distlock_shared_mutex INTERFACE ${PROJECT_SOURCE_DIR}/include)

set(options_14 -fno-rtti)
set(options_17 -D_GLIBCXX_USE_CXX11_ABI=0)
set(library distlock::mutex)
foreach(standard IN ITEMS 11 14 17 20 23)
    add_executable(mutex_${standard} program.cpp)
    set_target_properties(mutex_${standard} PROPERTIES CXX_STANDARD ${standard} CXX_STANDARD_REQUIRED ON)
    target_compile_options(mutex_${standard} PRIVATE ${options_${standard}})
    target_link_libraries(mutex_${standard} PRIVATE ${library} distlock_developer distlock::libhiredis Threads::Threads)
    add_test(NAME mutex.${standard} COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/run.sh $<TARGET_FILE:mutex_${standard}> ${standard})
    set_tests_properties(mutex.${standard} PROPERTIES LABELS server TIMEOUT 300)
    set(library distlock_shared_mutex)
endforeach()

add_library(users_library SHARED error_from_a_library.cpp)
target_link_libraries(users_library PRIVATE distlock::mutex distlock_developer)
add_executable(error_from_a_library error_from_a_library.cpp)
target_link_libraries(error_from_a_library PRIVATE users_library distlock::distlock distlock_developer)
add_test(NAME mutex.error_from_a_library COMMAND error_from_a_library)
set_tests_properties(mutex.error_from_a_library PROPERTIES LABELS unit TIMEOUT 60)
