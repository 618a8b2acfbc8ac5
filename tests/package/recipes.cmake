# SPDX-License-Identifier: MIT
#
# Runs the vcpkg port and the Conan recipe from ROOT/cmake with stand-ins for both tools, and checks what they package
# in SCRATCH.
cmake_minimum_required(VERSION 4.4)
file(REMOVE_RECURSE ${SCRATCH})
file(STRINGS ${ROOT}/CMakeLists.txt version REGEX "^project[(]distlock VERSION")
string(REGEX REPLACE ".* VERSION ([0-9.]+).*" "\\1" version "${version}")

function(expect_files)
    foreach(file IN LISTS ARGN)
        if(NOT EXISTS ${file})
            message(FATAL_ERROR "${file} is missing")
        endif()
    endforeach()
endfunction()

# ---- vcpkg
set(CURRENT_PACKAGES_DIR ${SCRATCH}/vcpkg)
function(vcpkg_cmake_configure)
    cmake_parse_arguments(PARSE_ARGV 0 with "" "SOURCE_PATH" "OPTIONS")
    execute_process(COMMAND ${CMAKE_COMMAND} -G ${GENERATOR} -S ${with_SOURCE_PATH} -B ${SCRATCH}/build ${with_OPTIONS}
                            -D CMAKE_CXX_COMPILER=${CXX} COMMAND_ERROR_IS_FATAL ANY)
endfunction()
function(vcpkg_cmake_install)
    execute_process(COMMAND ${CMAKE_COMMAND} --install ${SCRATCH}/build --prefix ${CURRENT_PACKAGES_DIR}
                    OUTPUT_QUIET COMMAND_ERROR_IS_FATAL ANY)
endfunction()
function(vcpkg_cmake_config_fixup option path)
    expect_files(${CURRENT_PACKAGES_DIR}/${path}/distlock-config.cmake)
endfunction()
function(vcpkg_fixup_pkgconfig)
    expect_files(${CURRENT_PACKAGES_DIR}/share/pkgconfig/distlock.pc)
endfunction()
function(vcpkg_install_copyright option file)
    expect_files(${file})
endfunction()
include(${ROOT}/cmake/vcpkg/portfile.cmake)
expect_files(${CURRENT_PACKAGES_DIR}/include/distlock/redis_lock.hpp)

file(READ ${ROOT}/cmake/vcpkg/vcpkg.json manifest)
string(JSON port_version GET "${manifest}" version)
if(NOT port_version STREQUAL version)
    message(FATAL_ERROR "vcpkg.json is of version ${port_version}, the project of ${version}")
endif()

# ---- Conan
execute_process(COMMAND python3 -B ${CMAKE_CURRENT_LIST_DIR}/run_conanfile.py ${ROOT}/cmake/conan ${SCRATCH}/conan
                OUTPUT_VARIABLE recipe_version OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
if(NOT recipe_version STREQUAL version)
    message(FATAL_ERROR "the Conan package is of version ${recipe_version}, the project of ${version}")
endif()
expect_files(${SCRATCH}/conan/package/include/distlock/redis_lock.hpp ${SCRATCH}/conan/package/licenses/LICENSE)
