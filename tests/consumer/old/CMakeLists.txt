# SPDX-License-Identifier: MIT
#
# A user's project that is only configured. GETS_IT is the command with which it gets distlock.
if(CMAKE_MAJOR_VERSION LESS 4)
    cmake_minimum_required(VERSION 3.1)
else()
    cmake_minimum_required(VERSION 3.5) # the oldest that it knows
endif()
project(old LANGUAGES CXX)

set(BUILD_SHARED_LIBS ON)
file(WRITE ${PROJECT_BINARY_DIR}/modules/Findhiredis.cmake "message(FATAL_ERROR \"distlock uses the project's module\")")
list(APPEND CMAKE_MODULE_PATH ${PROJECT_BINARY_DIR}/modules)
cmake_language(EVAL CODE "${GETS_IT}")

get_target_property(type distlock::mutex TYPE)
if(NOT type STREQUAL "STATIC_LIBRARY")
    message(FATAL_ERROR "distlock::mutex is a ${type}, which nothing installs")
endif()

# The project's own -std= may come behind the one that CMake adds.
get_target_property(options distlock::mutex COMPILE_OPTIONS)
if(NOT options MATCHES "-std=c[+][+]2")
    message(FATAL_ERROR "distlock::mutex does not ask for C++20 itself")
endif()

add_library(mine ../mutex.cpp)
target_link_libraries(mine PRIVATE distlock::mutex)
install(TARGETS mine EXPORT mine DESTINATION lib)
install(EXPORT mine DESTINATION lib/cmake/mine)
