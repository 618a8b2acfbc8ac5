# SPDX-License-Identifier: MIT
#
# A user's project. It sets no flag and no standard: what it needs comes from distlock's targets.
#   PROGRAM              README's first program
#   DISTLOCK_SOURCE_DIR  use the sources there
#   DISTLOCK_REPOSITORY  fetch it from there; if neither is set, look for an installed distlock
#   HIREDIS_SOURCE_DIR   use the target hiredis of the project there
#   WANTED_VERSION       the version asked for
cmake_minimum_required(VERSION 4.4)
project(consumer LANGUAGES CXX)

if(HIREDIS_SOURCE_DIR)
    add_subdirectory(${HIREDIS_SOURCE_DIR} hiredis)
endif()
if(DISTLOCK_SOURCE_DIR)
    add_subdirectory(${DISTLOCK_SOURCE_DIR} distlock)
elseif(DISTLOCK_REPOSITORY)
    include(FetchContent)
    FetchContent_Declare(distlock GIT_REPOSITORY ${DISTLOCK_REPOSITORY} GIT_TAG HEAD)
    FetchContent_MakeAvailable(distlock)
else()
    find_package(distlock ${WANTED_VERSION} REQUIRED COMPONENTS hiredis OPTIONAL_COMPONENTS openssl)
endif()

add_executable(consumer ${PROGRAM})
target_link_libraries(consumer PRIVATE distlock::hiredis)

# The same with distlock::compiled.
file(READ ${PROGRAM} text)
string(REGEX REPLACE "distlock/(pool|redis_lock)" "distlock/compiled" text "${text}")
file(WRITE ${PROJECT_BINARY_DIR}/compiled.cpp "${text}")
add_executable(consumer_compiled ${PROJECT_BINARY_DIR}/compiled.cpp)
target_link_libraries(consumer_compiled PRIVATE distlock::compiled)

# A program that uses none of our transports does not need hiredis.
add_executable(consumer_alone alone.cpp)
target_link_libraries(consumer_alone PRIVATE distlock::distlock)

# Linking distlock::mutex must not raise the C++ standard of the rest of the program.
if(TARGET distlock::mutex)
    add_executable(consumer_mutex EXCLUDE_FROM_ALL mutex.cpp)
    set_target_properties(consumer_mutex PROPERTIES CXX_STANDARD 11)
    target_link_libraries(consumer_mutex PRIVATE distlock::mutex)
endif()

if(TARGET OpenSSL::SSL)
    add_executable(consumer_tls tls.cpp)
    target_link_libraries(consumer_tls PRIVATE distlock::hiredis distlock::openssl)
endif()
