# SPDX-License-Identifier: MIT
#
# Finds hiredis and defines distlock::libhiredis, however it was packaged:
# 1. a target hiredis that is part of this build (FetchContent or add_subdirectory),
# 2. upstream's own package (hiredis 1.0 and later), a target hiredis::hiredis,
# 3. pkg-config,
# 4. a plain search for the header and the library.
# The target's include directories are SYSTEM, as those of every imported target: hiredis' headers do not compile
# cleanly under strict warnings.
# This file runs in the scope of the user's project, so the names of its variables begin with hiredis_.
# It is included, because find_package() may skip a find module: for the project's own, with
# CMAKE_FIND_PACKAGE_PREFER_CONFIG, or if FetchContent overrides the package.

if(CMAKE_DISABLE_FIND_PACKAGE_hiredis)
    set(hiredis_FOUND FALSE)
    return()
endif()

# Use the lower-case name: Debian's HiredisConfig.cmake fails if no version is requested, and defines no target.
if(NOT TARGET hiredis)
    find_package(hiredis CONFIG QUIET)
endif()

if(TARGET hiredis)
    set(hiredis_LIBRARY hiredis)
    # The source folder can have any name. Link to it as hiredis, or a program's <hiredis/hiredis.h> would be the system's.
    get_target_property(hiredis_folder hiredis SOURCE_DIR)
    set(hiredis_INCLUDE_DIR ${CMAKE_CURRENT_BINARY_DIR}/hiredis_by_its_name)
    file(MAKE_DIRECTORY ${hiredis_INCLUDE_DIR})
    if(EXISTS ${hiredis_folder}/hiredis.h) # otherwise it may be the user's top folder, and the link would make a loop
        file(CREATE_LINK ${hiredis_folder} ${hiredis_INCLUDE_DIR}/hiredis SYMBOLIC)
    endif()
elseif(TARGET hiredis::hiredis)
    set(hiredis_LIBRARY hiredis::hiredis)
    get_target_property(hiredis_hint hiredis::hiredis INTERFACE_INCLUDE_DIRECTORIES)
else()
    find_package(PkgConfig QUIET)
    if(PKG_CONFIG_FOUND)
        pkg_check_modules(PC_HIREDIS QUIET hiredis)
    endif()
    set(hiredis_hint ${PC_HIREDIS_INCLUDE_DIRS} ${PC_HIREDIS_INCLUDEDIR})
    find_library(hiredis_LIBRARY hiredis HINTS ${PC_HIREDIS_LIBRARY_DIRS} ${PC_HIREDIS_LIBDIR})
endif()

if(NOT hiredis_INCLUDE_DIR)
    # Some packages name the directory of hiredis.h itself, others the one above it.
    set(hiredis_parents ${hiredis_hint})
    list(TRANSFORM hiredis_parents APPEND "/..")
    find_path(hiredis_INCLUDE_DIR hiredis/hiredis.h HINTS ${hiredis_hint} ${hiredis_parents})
endif()
mark_as_advanced(hiredis_LIBRARY hiredis_INCLUDE_DIR)

if(hiredis_INCLUDE_DIR AND EXISTS "${hiredis_INCLUDE_DIR}/hiredis/hiredis.h")
    file(STRINGS "${hiredis_INCLUDE_DIR}/hiredis/hiredis.h" hiredis_VERSION
         REGEX "^#define HIREDIS_(MAJOR|MINOR|PATCH) [0-9]+$")
    list(TRANSFORM hiredis_VERSION REPLACE "^.* " "")
    list(JOIN hiredis_VERSION "." hiredis_VERSION)
endif()

include(FindPackageHandleStandardArgs)
find_package_handle_standard_args(hiredis REQUIRED_VARS hiredis_LIBRARY hiredis_INCLUDE_DIR
                                  VERSION_VAR hiredis_VERSION NAME_MISMATCHED
                                  REASON_FAILURE_MESSAGE "on Debian, install libhiredis-dev")

if(hiredis_FOUND AND NOT TARGET distlock::libhiredis)
    add_library(distlock::libhiredis INTERFACE IMPORTED GLOBAL)
    target_link_libraries(distlock::libhiredis INTERFACE "${hiredis_LIBRARY}")
    target_include_directories(distlock::libhiredis INTERFACE "${hiredis_INCLUDE_DIR}")
endif()
