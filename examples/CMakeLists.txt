# SPDX-License-Identifier: MIT
#
# Every examples/*.cpp is a program, and so is every folder with *.cpp in it, each named after the file or the folder.
# They use the library as any program would.

# Extra dependencies of some examples: CMake packages (each with its Debian package) and targets.
set(asio_server_targets distlock_asio)
set(fenced_table_packages SQLite3 libsqlite3-dev)
set(fenced_table_targets SQLite3::SQLite3)
set(seckill_packages CLI11 libcli11-dev)
set(seckill_targets CLI11::CLI11)
set(with_lock_packages CLI11 libcli11-dev)
set(with_lock_targets CLI11::CLI11)

# These only use a pool and a redis_lock, so they share one build of those, which saves most of their compile time.
add_library(distlock_compiled_once INTERFACE)
target_compile_options(distlock_compiled_once INTERFACE "SHELL:-include distlock/compiled.hpp")
target_link_libraries(distlock_compiled_once INTERFACE distlock::compiled)
target_compile_options(distlock_compiled PRIVATE $<TARGET_PROPERTY:distlock_developer,INTERFACE_COMPILE_OPTIONS>)
foreach(name IN ITEMS cron fenced_table hello leader prometheus)
    list(APPEND ${name}_targets distlock_compiled_once)
endforeach()

set(DISTLOCK_EXAMPLES "." CACHE STRING "Which examples to build: a regular expression for their names")

function(distlock_example name)
    if(NOT name MATCHES "${DISTLOCK_EXAMPLES}")
        return()
    endif()
    distlock_can_build(example "the example ${name}" DISTLOCK_BUILD_EXAMPLES ${${name}_packages})
    if(example)
        add_executable(${name} ${ARGN})
        target_link_libraries(${name} PRIVATE distlock::hiredis distlock_developer ${${name}_targets})
    endif()
endfunction()

file(GLOB programs CONFIGURE_DEPENDS *.cpp)
if(NOT distlock_has_asio)
    list(FILTER programs EXCLUDE REGEX "/asio_[^/]*$")
endif()
foreach(program IN LISTS programs)
    cmake_path(GET program STEM name)
    distlock_example(${name} ${program})
endforeach()

file(GLOB parts CONFIGURE_DEPENDS */*.cpp)
set(folders ${parts})
list(TRANSFORM folders REPLACE "/[^/]*$" "")
list(REMOVE_DUPLICATES folders)
foreach(folder IN LISTS folders)
    cmake_path(GET folder FILENAME name)
    file(GLOB sources CONFIGURE_DEPENDS ${folder}/*.cpp)
    distlock_example(${name} ${sources})
endforeach()

if(TARGET with_lock)
    if(CMAKE_CURRENT_BINARY_DIR STREQUAL CMAKE_CURRENT_SOURCE_DIR)
        message(FATAL_ERROR "with_lock cannot be built in the source folder, where a folder has its name. "
                            "Delete CMakeCache.txt, and run: cmake -B build")
    endif()
    set_target_properties(with_lock PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0)
    # cmake --install build --component with_lock
    install(TARGETS with_lock RUNTIME DESTINATION bin COMPONENT with_lock EXCLUDE_FROM_ALL)
    target_compile_definitions(with_lock PRIVATE WITH_LOCK_VERSION="${PROJECT_VERSION}")
    if(OPENSSL_FOUND)
        target_link_libraries(with_lock PRIVATE distlock::openssl)
        target_compile_definitions(with_lock PRIVATE WITH_LOCK_HAS_TLS)
    endif()
endif()
