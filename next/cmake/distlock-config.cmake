# SPDX-License-Identifier: MIT
#
# find_package(distlock)                             distlock::distlock; distlock::hiredis, distlock::compiled, distlock::mutex and
#                                                    distlock::openssl can be linked where hiredis and OpenSSL are found
# find_package(distlock COMPONENTS hiredis openssl)  fails unless hiredis and OpenSSL are found

cmake_policy(VERSION 4.4) # only for this file: the project may have older policies

if(NOT CMAKE_CXX_COMPILER_LOADED) # the compiled targets need it, even if nothing links them
    enable_language(CXX)
endif()

include(CMakeFindDependencyMacro)
find_dependency(Threads)

set(hiredis_FIND_QUIETLY TRUE)
include(${CMAKE_CURRENT_LIST_DIR}/hiredis.cmake)
unset(hiredis_FIND_QUIETLY)
set(distlock_hiredis_FOUND ${hiredis_FOUND})

find_package(OpenSSL QUIET)
set(distlock_openssl_FOUND ${OPENSSL_FOUND})

include(${CMAKE_CURRENT_LIST_DIR}/distlock-targets.cmake)
include(${CMAKE_CURRENT_LIST_DIR}/distlock-mutex-targets.cmake OPTIONAL) # if it is installed as a library
if(NOT TARGET distlock::compiled)
    get_target_property(distlock_include distlock::distlock INTERFACE_INCLUDE_DIRECTORIES)
    include(${CMAKE_CURRENT_LIST_DIR}/compiled.cmake)
endif()
set(distlock_distlock_FOUND TRUE)
set(distlock_compiled_FOUND ${hiredis_FOUND})
set(distlock_mutex_FOUND ${hiredis_FOUND})
get_target_property(distlock_mutex_type distlock::mutex TYPE)
if(distlock_mutex_type STREQUAL SHARED_LIBRARY) # hiredis is linked into it already
    set(distlock_mutex_FOUND TRUE)
endif()
unset(distlock_mutex_type)

# find_package(Distlock) finds this file too, and then its variables have that spelling.
foreach(component IN LISTS ${CMAKE_FIND_PACKAGE_NAME}_FIND_COMPONENTS)
    if(${CMAKE_FIND_PACKAGE_NAME}_FIND_REQUIRED_${component} AND NOT distlock_${component}_FOUND)
        set(${CMAKE_FIND_PACKAGE_NAME}_FOUND FALSE)
        set(${CMAKE_FIND_PACKAGE_NAME}_NOT_FOUND_MESSAGE "distlock has no component ${component} here. The components hiredis, compiled and mutex \
need hiredis (on Debian, install libhiredis-dev), and openssl needs OpenSSL (libssl-dev).")
    endif()
endforeach()
