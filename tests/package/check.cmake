# SPDX-License-Identifier: MIT
#
# Builds the first program of ROOT's README, and the project in consumer/, in SCRATCH, and runs them against
# REDIS_URL. WAY says how they get distlock:
#   copied            its headers are copied beside the program
#   installed         installed from BUILD, then find_package
#   subdirectory      add_subdirectory of ROOT
#   fetched           FetchContent of the last commit in ROOT
#   conan             by Conan 2 with the recipe in ROOT, over the system's hiredis
#   fetched_hiredis   add_subdirectory of ROOT, in a project that has already defined a target hiredis
#   wrong_version     installed; find_package must accept its version and refuse others
#   debian_package    from the package that cpack makes in BUILD, by pkg-config
#   library           installed with the distlock::mutex library from BUILD, which is then used from C++11
#   missing_packages  configures ROOT itself, without the packages that its tests, benchmarks and examples need
cmake_minimum_required(VERSION 4.4)

file(REMOVE_RECURSE ${SCRATCH})
file(MAKE_DIRECTORY ${SCRATCH})
set(program ${SCRATCH}/main.cpp)
file(READ ${ROOT}/README.md text)
string(REGEX REPLACE "\n```.*" "\n" text_before "${text}")
string(LENGTH "${text_before}```cpp" begin)
string(SUBSTRING "${text}" ${begin} -1 text)
string(REGEX REPLACE "\n```.*" "\n" text "${text}")
string(REPLACE "redis://127.0.0.1:6379" "$ENV{REDIS_URL}" text "${text}")
file(WRITE ${program} "${text}")
set(ENV{CXXFLAGS} "")
set(ENV{LDFLAGS} "")

function(run)
    execute_process(COMMAND ${ARGN} COMMAND_ECHO STDOUT COMMAND_ERROR_IS_FATAL ANY)
endfunction()

function(expect text where)
    if(NOT where MATCHES "${text}")
        message(FATAL_ERROR "no \"${text}\" in\n${where}")
    endif()
endfunction()

function(run_program program)
    execute_process(COMMAND ${program} OUTPUT_VARIABLE output COMMAND_ECHO STDOUT COMMAND_ERROR_IS_FATAL ANY)
    expect("^only one process" "${output}")
endfunction()

# Ends the script in a way that ctest counts as skipped.
macro(leave_out why)
    message("left out: ${why}")
    return()
endmacro()

# Builds a program without CMake.
function(build_with_pkg_config package folder standard source)
    set(ENV{PKG_CONFIG_PATH} ${folder})
    execute_process(COMMAND pkg-config --cflags --libs ${package} OUTPUT_VARIABLE flags COMMAND_ERROR_IS_FATAL ANY)
    separate_arguments(flags UNIX_COMMAND "${flags}")
    run(${CXX} ${standard} -Wall -Wextra -Wpedantic -Wconversion -Werror ${source} ${flags} -o ${SCRATCH}/consumer)
endfunction()

set(cmake ${CMAKE_COMMAND} -G ${GENERATOR} -D CMAKE_CXX_COMPILER=${CXX})
set(configure ${cmake} -S ${CMAKE_CURRENT_LIST_DIR}/consumer -D PROGRAM=${program})
set(installed -D CMAKE_PREFIX_PATH=${SCRATCH}/prefix)

if(WAY STREQUAL "missing_packages")
    foreach(package IN ITEMS GTest CLI11 SQLite3 Lua51 benchmark)
        list(APPEND cmake -D CMAKE_DISABLE_FIND_PACKAGE_${package}=ON)
    endforeach()
    execute_process(COMMAND ${cmake} -S ${ROOT} -B ${SCRATCH}/build OUTPUT_VARIABLE output COMMAND_ERROR_IS_FATAL ANY)
    foreach(part IN ITEMS "the tests" "the benchmarks" "the example fenced_table" "the example seckill"
                  "the example with_lock")
        expect("left out ${part}: no [A-Za-z0-9]+ .install lib[a-z0-9]+-dev" "${output}")
    endforeach()
    execute_process(COMMAND ${cmake} -S ${ROOT} -B ${SCRATCH}/build -D DISTLOCK_BUILD_TESTS=ON
                    RESULT_VARIABLE code OUTPUT_QUIET ERROR_VARIABLE errors)
    if(code EQUAL 0)
        message(FATAL_ERROR "the tests were asked for, cannot be built, and are left out")
    endif()
    expect("install libgtest-dev" "${errors}")
    execute_process(COMMAND ${configure} -D DISTLOCK_SOURCE_DIR=${ROOT} -D CMAKE_DISABLE_FIND_PACKAGE_hiredis=ON -B ${SCRATCH}/without_hiredis
                    OUTPUT_QUIET ERROR_VARIABLE errors)
    expect("hiredis_was_not_found__on_Debian_install_libhiredis-dev" "${errors}")
    expect("link interface of target .distlock_mutex" "${errors}")
    file(WRITE ${SCRATCH}/tls/CMakeLists.txt "
        cmake_minimum_required(VERSION 4.4)
        project(tls CXX)
        add_subdirectory(${ROOT} distlock)
        add_executable(tls ${program})
        target_link_libraries(tls distlock::openssl)")
    execute_process(COMMAND ${cmake} -S ${SCRATCH}/tls -B ${SCRATCH}/tls/build -D CMAKE_DISABLE_FIND_PACKAGE_OpenSSL=ON
                    OUTPUT_QUIET ERROR_VARIABLE errors)
    expect("OpenSSL_was_not_found__on_Debian_install_libssl-dev" "${errors}")
    file(WRITE ${SCRATCH}/old_compiler.cmake "set(CMAKE_CXX_COMPILER_VERSION 15.2)")
    execute_process(COMMAND ${cmake} -S ${ROOT} -B ${SCRATCH}/old_compiler -D CMAKE_PROJECT_INCLUDE=${SCRATCH}/old_compiler.cmake
                    OUTPUT_QUIET ERROR_VARIABLE errors)
    expect("CMake Error.*distlock needs GCC 16 or Clang 22" "${errors}")
    # Installing the headers needs no hiredis.
    run(${cmake} -S ${ROOT} -B ${SCRATCH}/headers -D CMAKE_DISABLE_FIND_PACKAGE_hiredis=ON)
    run(${CMAKE_COMMAND} --install ${SCRATCH}/headers --prefix ${SCRATCH}/prefix)
    if(NOT EXISTS ${SCRATCH}/prefix/share/doc/libdistlock-dev/guarantees.md)
        message(FATAL_ERROR "the manual was not installed")
    endif()
    return()
endif()

if(WAY STREQUAL "copied")
    file(COPY ${ROOT}/include/distlock DESTINATION ${SCRATCH})
    execute_process(COMMAND ${CXX} -std=c++23 -I. main.cpp -lhiredis -pthread WORKING_DIRECTORY ${SCRATCH} COMMAND_ERROR_IS_FATAL ANY)
    run_program(${SCRATCH}/a.out)
    return()
endif()

if(WAY STREQUAL "fetched" AND NOT EXISTS ${ROOT}/.git)
    leave_out("these files are not a clone of the repository")
endif()

if(WAY STREQUAL "conan")
    find_program(conan conan)
    if(NOT conan)
        leave_out("there is no conan")
    endif()
    include(${CMAKE_CURRENT_LIST_DIR}/conan.cmake)
    return()
endif()

if(WAY STREQUAL "debian_package")
    run(${CMAKE_CPACK_COMMAND} -G DEB --config ${BUILD}/CPackConfig.cmake -B ${SCRATCH})
    file(GLOB package ${SCRATCH}/libdistlock-dev_*_all.deb)
    run(dpkg-deb -x ${package} ${SCRATCH}/root)
    build_with_pkg_config(distlock ${SCRATCH}/root/usr/share/pkgconfig -std=c++23 ${program})
    run_program(${SCRATCH}/consumer)
    run(${configure} -D CMAKE_PREFIX_PATH=${SCRATCH}/root/usr -B ${SCRATCH}/build)
    return()
endif()

if(WAY MATCHES "installed|wrong_version|library")
    run(${CMAKE_COMMAND} --install ${BUILD} --prefix ${SCRATCH}/prefix)
endif()

if(WAY STREQUAL "library")
    run(${CMAKE_COMMAND} --install ${BUILD} --prefix ${SCRATCH}/prefix --component mutex)
    run(${configure} ${installed} -B ${SCRATCH}/build)
    run(${CMAKE_COMMAND} --build ${SCRATCH}/build --target consumer_mutex)
    run(${SCRATCH}/build/consumer_mutex)
    if(EXISTS ${SCRATCH}/build/CMakeFiles/distlock_mutex.dir)
        message(FATAL_ERROR "it is compiled again")
    endif()

    # A shared library has hiredis linked into it; a static one still needs it. A stand-in saves building both.
    file(WRITE ${SCRATCH}/alone/CMakeLists.txt [[
        cmake_minimum_required(VERSION 4.4)
        project(alone CXX)
        add_library(distlock::mutex ${KIND} IMPORTED)
        find_package(distlock COMPONENTS mutex)
        message("found: ${distlock_FOUND}")
    ]])
    foreach(kind IN ITEMS SHARED STATIC)
        execute_process(COMMAND ${cmake} -S ${SCRATCH}/alone -B ${SCRATCH}/alone/${kind} ${installed} -D KIND=${kind}
                                -D CMAKE_DISABLE_FIND_PACKAGE_hiredis=ON
                        OUTPUT_QUIET ERROR_VARIABLE errors_${kind} COMMAND_ERROR_IS_FATAL ANY)
    endforeach()
    expect("found: 1" "${errors_SHARED}")
    expect("libhiredis-dev.*found: 0" "${errors_STATIC}")

    file(GLOB_RECURSE package ${SCRATCH}/prefix/distlock-mutex.pc)
    file(WRITE ${SCRATCH}/other.pc "of another configuration, with the same time stamp")
    run(touch -r ${package} ${SCRATCH}/other.pc)
    file(RENAME ${SCRATCH}/other.pc ${package})
    run(${CMAKE_COMMAND} --install ${BUILD} --prefix ${SCRATCH}/prefix --component mutex)
    cmake_path(GET package PARENT_PATH folder)
    build_with_pkg_config(distlock-mutex ${folder} -std=c++11 ${CMAKE_CURRENT_LIST_DIR}/consumer/mutex.cpp)
    run(${SCRATCH}/consumer)

    foreach(layout IN ITEMS "/opt/x;/opt/x/lib64" ";lib" "relative;lib")
        list(POP_FRONT layout prefix libraries)
        run(${cmake} -S ${ROOT} -B ${SCRATCH}/layout -D CMAKE_INSTALL_PREFIX:PATH=${prefix} -D CMAKE_INSTALL_LIBDIR:PATH=${libraries}
            -D DISTLOCK_BUILD_TESTS=OFF -D DISTLOCK_BUILD_BENCH=OFF -D DISTLOCK_BUILD_EXAMPLES=OFF -D CMAKE_BUILD_TYPE=Debug -D CMAKE_DEBUG_POSTFIX=d)
        file(READ ${SCRATCH}/layout/pkgconfig/Debug/distlock-mutex.pc text)
        expect("prefix=[^\n]*}/[.][.]/[.][.]/?\n" "${text}")
        expect(" -ldistlockd " "${text}")
    endforeach()
    return()
endif()

if(WAY STREQUAL "wrong_version")
    file(STRINGS ${ROOT}/CMakeLists.txt version REGEX "^project[(]distlock VERSION")
    string(REGEX REPLACE ".* VERSION ([0-9]+)[.]([0-9]+)[.]([0-9]+).*" "\\1;\\2" version "${version}")
    list(POP_FRONT version major minor)
    run(${configure} ${installed} -B ${SCRATCH}/build -D WANTED_VERSION=${major}.${minor})
    math(EXPR next_major "${major} + 1")
    math(EXPR next_minor "${minor} + 1")
    foreach(wrong IN ITEMS ${next_major}.${minor} ${major}.${next_minor} ${major}.${minor}.999)
        execute_process(COMMAND ${configure} ${installed} -B ${SCRATCH}/${wrong} -D WANTED_VERSION=${wrong}
                        RESULT_VARIABLE code OUTPUT_QUIET ERROR_VARIABLE errors)
        if(code EQUAL 0 OR NOT errors MATCHES "version")
            message(FATAL_ERROR "version ${wrong} was not refused for its version:\n${errors}")
        endif()
    endforeach()

    # A project that can do without distlock goes on as it was, and is told what to install.
    file(WRITE ${SCRATCH}/optional/CMakeLists.txt [[
        cmake_minimum_required(VERSION 4.4)
        project(optional CXX)
        find_package(distlock COMPONENTS distlock hiredis)
        message("found: ${distlock_FOUND}, modules: '${CMAKE_MODULE_PATH}'")
    ]])
    foreach(hidden IN ITEMS OFF ON)
        execute_process(COMMAND ${cmake} -S ${SCRATCH}/optional -B ${SCRATCH}/optional/${hidden} ${installed}
                                -D CMAKE_DISABLE_FIND_PACKAGE_hiredis=${hidden}
                        OUTPUT_QUIET ERROR_VARIABLE errors_${hidden} COMMAND_ERROR_IS_FATAL ANY)
    endforeach()
    expect("found: 1, modules: ''" "${errors_OFF}")
    expect("libhiredis-dev.*found: 0, modules: ''" "${errors_ON}")

    file(WRITE ${SCRATCH}/capital/CMakeLists.txt [[
        cmake_minimum_required(VERSION 4.4)
        project(capital CXX)
        find_package(Distlock COMPONENTS hiredis)
        message("found: ${Distlock_FOUND}")
    ]])
    execute_process(COMMAND ${cmake} -S ${SCRATCH}/capital -B ${SCRATCH}/capital/build ${installed} -D CMAKE_DISABLE_FIND_PACKAGE_hiredis=ON
                    OUTPUT_QUIET ERROR_VARIABLE errors COMMAND_ERROR_IS_FATAL ANY)
    expect("libhiredis-dev.*found: 0" "${errors}")

    # The compiled targets need a C++ compiler, even if nothing links them.
    file(WRITE ${SCRATCH}/in_c/CMakeLists.txt "cmake_minimum_required(VERSION 4.4)\nproject(in_c C)\nfind_package(distlock REQUIRED)\n")
    run(${cmake} -S ${SCRATCH}/in_c -B ${SCRATCH}/in_c/build ${installed})

    # A packager may put the headers elsewhere.
    run(${cmake} -S ${ROOT} -B ${SCRATCH}/layout -D CMAKE_INSTALL_INCLUDEDIR=headers/ours
        -D DISTLOCK_BUILD_TESTS=OFF -D DISTLOCK_BUILD_BENCH=OFF -D DISTLOCK_BUILD_EXAMPLES=OFF)
    run(${CMAKE_COMMAND} --install ${SCRATCH}/layout --prefix ${SCRATCH}/elsewhere)
    foreach(file IN ITEMS pkgconfig/distlock.pc cmake/distlock/distlock-targets.cmake)
        file(READ ${SCRATCH}/elsewhere/share/${file} text)
        expect("}/headers/ours" "${text}")
    endforeach()
    file(SIZE ${SCRATCH}/elsewhere/headers/ours/distlock/distlock.hpp fails_if_missing)
    return()
endif()

# An old project with its own Findhiredis.cmake, which builds shared libraries and exports one of them.
if(WAY MATCHES "^(installed|subdirectory)$")
    set(gets_it "add_subdirectory(${ROOT} distlock)")
    if(WAY STREQUAL "installed")
        set(gets_it "find_package(distlock REQUIRED)")
    endif()
    run(${cmake} -S ${CMAKE_CURRENT_LIST_DIR}/consumer/old -B ${SCRATCH}/old ${installed} -D GETS_IT=${gets_it} -Wno-deprecated)
    file(STRINGS ${SCRATCH}/old/compile_commands.json command REGEX "command.*/distlock/mutex[.]cpp")
    string(REGEX MATCHALL "-std=[^ ]+" standards "${command}")
    expect("c[+][+]11.*c[+][+]2.$" "${standards}")
    run(${CMAKE_COMMAND} -D DISTLOCK_INSTALL=ON ${SCRATCH}/old) # does not make distlock::mutex a shared library either
endif()

if(WAY STREQUAL "installed")
    run(${configure} ${installed} -B ${SCRATCH}/build)
elseif(WAY STREQUAL "fetched")
    run(${configure} -D DISTLOCK_REPOSITORY=${ROOT} -B ${SCRATCH}/build)
elseif(WAY STREQUAL "fetched_hiredis")
    # A stand-in for hiredis' own project. hiredis_LIBRARY names a library that does not exist, so the build fails if it
    # uses the system's hiredis instead.
    load_cache(${BUILD} READ_WITH_PREFIX system_ hiredis_INCLUDE_DIR hiredis_LIBRARY)
    file(COPY ${system_hiredis_INCLUDE_DIR}/hiredis/ DESTINATION ${SCRATCH}/any_name)
    file(WRITE ${SCRATCH}/any_name/CMakeLists.txt "add_library(hiredis INTERFACE)\n"
                                                  "target_link_libraries(hiredis INTERFACE ${system_hiredis_LIBRARY})\n")
    run(${configure} -D DISTLOCK_SOURCE_DIR=${ROOT} -D HIREDIS_SOURCE_DIR=${SCRATCH}/any_name -D hiredis_LIBRARY=no_such_library
        -B ${SCRATCH}/build)
    file(REAL_PATH ${SCRATCH}/build/distlock/hiredis_by_its_name/hiredis/hiredis.h header)
    expect("/any_name/hiredis[.]h$" "${header}")

    # With a package of hiredis and this variable, find_package(hiredis) would not run a find module.
    file(WRITE ${SCRATCH}/package/hiredis-config.cmake "add_library(hiredis::hiredis INTERFACE IMPORTED)\n"
                                                       "target_link_libraries(hiredis::hiredis INTERFACE ${system_hiredis_LIBRARY})\n")
    run(${configure} -D DISTLOCK_SOURCE_DIR=${ROOT} -D CMAKE_FIND_PACKAGE_PREFER_CONFIG=ON -D hiredis_DIR=${SCRATCH}/package
        -B ${SCRATCH}/prefers)

    # The header has to be the project's too, also if the target is defined far from it. A mark in it stops the compiler at once.
    file(WRITE ${SCRATCH}/marked/hiredis.h "#include <the_own_header_of_the_project>\n")
    file(WRITE ${SCRATCH}/elsewhere/CMakeLists.txt "add_library(hiredis INTERFACE)\n"
                                                   "target_include_directories(hiredis INTERFACE ${SCRATCH}/marked)\n")
    run(${configure} -D DISTLOCK_SOURCE_DIR=${ROOT} -D HIREDIS_SOURCE_DIR=${SCRATCH}/elsewhere -B ${SCRATCH}/far)
    execute_process(COMMAND ${CMAKE_COMMAND} --build ${SCRATCH}/far --target consumer OUTPUT_VARIABLE output ERROR_VARIABLE output)
    expect("the_own_header_of_the_project" "${output}")
    if(EXISTS ${SCRATCH}/far/distlock/hiredis_by_its_name/hiredis)
        message(FATAL_ERROR "a link to a folder without hiredis.h")
    endif()
else()
    run(${configure} -D DISTLOCK_SOURCE_DIR=${ROOT} -B ${SCRATCH}/build)
    file(WRITE ${SCRATCH}/exports/CMakeLists.txt "
        cmake_minimum_required(VERSION 4.4)
        project(exports CXX)
        add_subdirectory(${ROOT} distlock)
        add_library(theirs INTERFACE)
        target_link_libraries(theirs INTERFACE distlock::hiredis)
        install(TARGETS theirs EXPORT their-targets)
        export(EXPORT their-targets)")
    run(${cmake} -S ${SCRATCH}/exports -B ${SCRATCH}/exports/build -D DISTLOCK_INSTALL=ON)
    # As a subdirectory of another project, we must not build our tests or examples.
    file(GLOB_RECURSE ours ${SCRATCH}/build/distlock/*_tests* ${SCRATCH}/build/distlock/*seckill*)
    if(ours)
        message(FATAL_ERROR "tests or examples in a user's build: ${ours}")
    endif()
endif()
run(${CMAKE_COMMAND} --build ${SCRATCH}/build --target consumer)
run_program(${SCRATCH}/build/consumer)
if(WAY STREQUAL "installed")
    run(${CMAKE_COMMAND} --build ${SCRATCH}/build)
    run_program(${SCRATCH}/build/consumer_compiled)
    run(${SCRATCH}/build/consumer_alone)
    if(EXISTS ${SCRATCH}/build/consumer_tls) # only built if OpenSSL is found
        run(${SCRATCH}/build/consumer_tls)
    endif()
endif()
