# SPDX-License-Identifier: MIT
#
# A user's project that is only configured. GETS_IT is the command with which it gets distlock.
cmake_minimum_required(VERSION 3.5) # the oldest policies that CMake 4 has
project(old LANGUAGES CXX)

set(BUILD_SHARED_LIBS ON)
file(WRITE ${PROJECT_BINARY_DIR}/modules/Findhiredis.cmake "message(FATAL_ERROR \"distlock uses the project's module\")")
list(APPEND CMAKE_MODULE_PATH ${PROJECT_BINARY_DIR}/modules)
add_library(options INTERFACE)
target_compile_options(options INTERFACE -std=c++11)
link_libraries($<BUILD_INTERFACE:options>)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON) # check.cmake looks at the standard for mutex.cpp

get_cmake_property(before VARIABLES)
cmake_language(EVAL CODE "${GETS_IT}")
get_cmake_property(new VARIABLES)
list(REMOVE_ITEM new before ${before})
list(FILTER new INCLUDE REGEX "^[a-z]+$")
if(new)
    message(FATAL_ERROR "these may be the project's own variables: ${new}")
endif()

get_target_property(type distlock::mutex TYPE)
if(NOT type STREQUAL "STATIC_LIBRARY")
    message(FATAL_ERROR "distlock::mutex is a ${type}, which nothing installs")
endif()

add_library(mine ../mutex.cpp)
target_link_libraries(mine PRIVATE distlock::mutex)
install(TARGETS mine EXPORT mine DESTINATION lib)
install(EXPORT mine DESTINATION lib/cmake/mine)
