# SPDX-License-Identifier: MIT
#
# The tests of the headers in include/. Those of the headers in next/include are in next/tests.
#
#   tests/server/**      server_tests, label "server": they start redis-servers of their own
#   tests/asio/          label "server": a program of its own, where there is Asio
#   every other folder   unit_tests, label "unit": no server
#   tests/compile/*.cpp  label "compile": has to compile, and with -DREJECT has to fail
#   tests/examples/      label "examples": runs them, where they are built
#   tests/documentation/ what the guides show: compiled and run by server_tests; their links and tables, label "layering"
#   tests/compiled/      a program that links distlock::compiled; label "server"
#   tests/mutex/         a program in C++11 and later standards, for distlock::mutex; label "server"
#   tests/consumer/      label "package": the library as others see it, installed and as a subdirectory
#   tests/layering.cmake label "layering": who may include whom
#
# A suite whose name ends with "Slow", and a test whose name starts with it, has the label "slow" instead. Every process has its own
# servers, directories, ports and keys, so `ctest -j` is fine.

# distlock_test_program(<target> <label> <shards> <source>...): GoogleTest splits its tests into so many processes
# (GTEST_TOTAL_SHARDS), which share nothing: a server that a suite starts belongs to one process.
function(distlock_test_program target label shards)
    add_executable(${target} ${ARGN})
    target_link_libraries(${target} PRIVATE distlock_test_support GTest::gtest_main distlock_developer)
    if(NOT CMAKE_UNITY_BUILD) # which leaves too few files to pay for it
        target_precompile_headers(${target} PRIVATE ${PROJECT_SOURCE_DIR}/tests/precompiled.hpp)
    endif()
    set_target_properties(${target} PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
    distlock_shards(${target} ${label} ${shards} "-${slow_tests}")
endfunction()

# tests/run compiles a program's files as one (CMAKE_UNITY_BUILD), since most of the work is what they have in common. Each has to compile
# by itself all the same. The largest stays alone, so that two processors have something to do to the end.
set_source_files_properties(server/contract.test.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# distlock_shards(<target> <label> <shards> <gtest filter>)
function(distlock_shards target label shards filter)
    math(EXPR last "${shards} - 1")
    foreach(index RANGE ${last})
        add_test(NAME ${label}.${index} COMMAND ${target} --gtest_filter=${filter})
        set_tests_properties(${label}.${index} PROPERTIES LABELS ${label} TIMEOUT 900
                             ENVIRONMENT "GTEST_TOTAL_SHARDS=${shards};GTEST_SHARD_INDEX=${index}")
    endforeach()
endfunction()

set(slow_tests "*Slow.*:*Slow/*.*:*.Slow*")

file(GLOB_RECURSE unit_sources CONFIGURE_DEPENDS *.test.cpp)
set(server_sources ${unit_sources})
list(FILTER server_sources INCLUDE REGEX "/tests/(server|documentation)/")
list(FILTER unit_sources EXCLUDE REGEX "/tests/(server|documentation|asio)/")

# The tests of TLS make certificates of their own.
set(without "")
if(NOT OPENSSL_VERSION VERSION_GREATER_EQUAL 3)
    message(STATUS "The tests of TLS are left out: they need OpenSSL 3 (Debian: libssl-dev)")
    list(FILTER server_sources EXCLUDE REGEX "/(openssl|mutex)[^/]*$")
    list(APPEND without openssl)
endif()

option(DISTLOCK_BUILD_COMPILED "Compile distlock::mutex and distlock::compiled, and test them" ON)
if(DISTLOCK_BUILD_COMPILED)
    add_subdirectory(compiled)
    add_subdirectory(mutex)
else()
    list(FILTER server_sources EXCLUDE REGEX "/mutex[^/]*$")
    list(APPEND without distlock::mutex)
endif()

# redis-plus-plus where it is installed, else a small stand-in.
find_package(redis++ QUIET)
add_library(distlock_redis_plus_plus INTERFACE)
if(TARGET redis++::redis++)
    target_link_libraries(distlock_redis_plus_plus INTERFACE redis++::redis++)
elseif(TARGET redis++::redis++_static)
    target_link_libraries(distlock_redis_plus_plus INTERFACE redis++::redis++_static)
else()
    target_include_directories(distlock_redis_plus_plus SYSTEM INTERFACE support/redis_plus_plus)
endif()

# What the guides show.
set(guides ${PROJECT_SOURCE_DIR}/README.md)
foreach(folder IN ITEMS include/distlock examples bench tests cmake)
    file(GLOB more CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/${folder}/*.md)
    list(APPEND guides ${more})
endforeach()
set(snippets ${CMAKE_CURRENT_BINARY_DIR}/snippets.cpp)
list(JOIN without "," words)
add_custom_command(OUTPUT ${snippets} DEPENDS ${guides} documentation/extract.awk
                   COMMAND awk -v without=${words} -f ${CMAKE_CURRENT_SOURCE_DIR}/documentation/extract.awk ${guides} > ${snippets})
option(DISTLOCK_THOROUGH_TESTS "Test the code in the guides, and the contract with more locks, connections and rounds" ON)
if(DISTLOCK_THOROUGH_TESTS)
    list(APPEND server_sources ${snippets})
else()
    list(FILTER server_sources EXCLUDE REGEX "(_contract|/documentation/[^/]*)[.]test[.]cpp$")
endif()
set_source_files_properties(${snippets} documentation/snippets.test.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
add_test(NAME documentation.check COMMAND awk -f ${CMAKE_CURRENT_SOURCE_DIR}/documentation/check.awk ${guides})
add_test(NAME documentation.check_refuses
         COMMAND awk -f ${CMAKE_CURRENT_SOURCE_DIR}/documentation/check.awk ${CMAKE_CURRENT_SOURCE_DIR}/documentation/bad.txt)
set_tests_properties(documentation.check_refuses PROPERTIES PASS_REGULAR_EXPRESSION
    "columns under.*blank line.*no such file.*no such heading.*does not end")
set_tests_properties(documentation.check documentation.check_refuses PROPERTIES LABELS layering TIMEOUT 60)
if(unit_sources)
    distlock_test_program(unit_tests unit 2 ${unit_sources})
endif()
if(server_sources)
    distlock_test_program(server_tests server 8 ${server_sources})
    target_link_libraries(server_tests PRIVATE distlock_redis_plus_plus $<$<BOOL:${DISTLOCK_BUILD_COMPILED}>:distlock::mutex>)
    if(NOT "openssl" IN_LIST without)
        target_link_libraries(server_tests PRIVATE distlock::openssl)
    endif()
    target_compile_definitions(server_tests PRIVATE $<$<BOOL:${DISTLOCK_THOROUGH_TESTS}>:DISTLOCK_THOROUGH_TESTS>)
    distlock_shards(server_tests slow 4 "${slow_tests}")
endif()

option(DISTLOCK_TEST_ASIO "Test the locks for Asio" ON)
option(DISTLOCK_BOOST_ASIO "Test the locks for Asio with Boost's" OFF)
if(DISTLOCK_TEST_ASIO AND distlock_has_asio)
    add_executable(asio_tests asio/asio.test.cpp asio/waiting_room.test.cpp)
    target_link_libraries(asio_tests PRIVATE distlock_test_support GTest::gtest_main distlock_developer distlock_asio)
    target_compile_definitions(asio_tests PRIVATE $<$<BOOL:${DISTLOCK_BOOST_ASIO}>:DISTLOCK_BOOST_ASIO>)
    if(NOT without)
        target_link_libraries(asio_tests PRIVATE distlock::openssl)
        target_compile_definitions(asio_tests PRIVATE DISTLOCK_TEST_TLS)
    endif()
    add_test(NAME asio COMMAND asio_tests)
    set_tests_properties(asio PROPERTIES LABELS server TIMEOUT 300)
endif()

add_subdirectory(model)
find_package(CLI11 QUIET)
if(DISTLOCK_THOROUGH_TESTS AND CLI11_FOUND)
    add_subdirectory(fuzz)
endif()

# Each header has to compile alone, as C++20 and without a warning.
option(DISTLOCK_VERIFY_HEADERS "Compile each header by itself as a part of the build" ON)
if(DISTLOCK_VERIFY_HEADERS)
    file(GLOB_RECURSE headers CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/include/distlock/*.hpp)
    if(NOT OPENSSL_FOUND)
        list(FILTER headers EXCLUDE REGEX "openssl")
    endif()
    # Asio takes seconds each time, and asio.hpp includes the others.
    list(FILTER headers EXCLUDE REGEX "/distlock/asio/")
    if(NOT distlock_has_asio)
        list(FILTER headers EXCLUDE REGEX "/asio[.]hpp$")
    endif()
    add_library(each_header INTERFACE)
    target_sources(each_header INTERFACE FILE_SET HEADERS BASE_DIRS ${PROJECT_SOURCE_DIR}/include FILES ${headers})
    target_link_libraries(each_header INTERFACE distlock::hiredis distlock_redis_plus_plus $<TARGET_NAME_IF_EXISTS:OpenSSL::SSL>)
    target_compile_options(each_header INTERFACE -std=c++20 ${distlock_warnings}) # the last -std counts
    set_target_properties(each_header PROPERTIES VERIFY_INTERFACE_HEADER_SETS TRUE)
    add_custom_target(verify_headers ALL)
    add_dependencies(verify_headers each_header_verify_interface_header_sets)
endif()

file(GLOB compile_sources CONFIGURE_DEPENDS compile/*.cpp)
foreach(source IN LISTS compile_sources)
    cmake_path(GET source STEM name)
    add_test(NAME compile.${name}
             COMMAND ${CMAKE_COMMAND} -D CXX=${CMAKE_CXX_COMPILER} -D SOURCE=${source}
                     -D INCLUDE=${PROJECT_SOURCE_DIR}/include -P ${CMAKE_CURRENT_SOURCE_DIR}/compile/check.cmake)
    set_tests_properties(compile.${name} PROPERTIES LABELS compile TIMEOUT 300)
endforeach()

add_test(NAME compile.older_standards
         COMMAND ${CMAKE_COMMAND} -D CXX=${CMAKE_CXX_COMPILER} -D INCLUDE=${PROJECT_SOURCE_DIR}/include
                 -P ${CMAKE_CURRENT_SOURCE_DIR}/compile/older_standards.cmake)
set_tests_properties(compile.older_standards PROPERTIES LABELS compile TIMEOUT 300)

# Qt defines these words as macros.
add_test(NAME compile.beside_qt
         COMMAND ${CMAKE_CXX_COMPILER} -std=c++20 -fsyntax-only -I ${PROJECT_SOURCE_DIR}/include -D slots= -D signals=public -D emit=
                 -include distlock/cluster.hpp -include distlock/sentinel.hpp -x c++ ${PROJECT_SOURCE_DIR}/include/distlock/compiled.cpp)
set_tests_properties(compile.beside_qt PROPERTIES LABELS compile TIMEOUT 300)

add_test(NAME layering COMMAND ${CMAKE_COMMAND} -D ROOT=${PROJECT_SOURCE_DIR}
                               -P ${CMAKE_CURRENT_SOURCE_DIR}/layering.cmake)
add_test(NAME layering.refuses
         COMMAND ${CMAKE_COMMAND} -D SCRATCH=${CMAKE_CURRENT_BINARY_DIR}/layering
                 -P ${CMAKE_CURRENT_SOURCE_DIR}/layering_refuses.cmake)
add_test(NAME licence_lines COMMAND ${CMAKE_COMMAND} -D ROOT=${PROJECT_SOURCE_DIR}
                                    -P ${CMAKE_CURRENT_SOURCE_DIR}/licence_lines.cmake)
set_tests_properties(layering layering.refuses licence_lines PROPERTIES LABELS layering TIMEOUT 60)

set(ways copied installed subdirectory fetched fetched_hiredis wrong_version debian_package conan missing_packages)
if(DISTLOCK_BUILD_COMPILED)
    list(APPEND ways library)
endif()
foreach(way IN LISTS ways)
    add_test(NAME consumer.${way}
             COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/consumer/run.sh ${CMAKE_COMMAND} -D WAY=${way} -D ROOT=${PROJECT_SOURCE_DIR} -D BUILD=${PROJECT_BINARY_DIR}
                     -D SCRATCH=${CMAKE_CURRENT_BINARY_DIR}/consumer/${way} -D GENERATOR=${CMAKE_GENERATOR}
                     -D CXX=${CMAKE_CXX_COMPILER} -P ${CMAKE_CURRENT_SOURCE_DIR}/consumer/check.cmake)
    set_tests_properties(consumer.${way} PROPERTIES LABELS package TIMEOUT 900 SKIP_REGULAR_EXPRESSION "left out: ")
endforeach()
add_test(NAME consumer.recipes
         COMMAND ${CMAKE_COMMAND} -D ROOT=${PROJECT_SOURCE_DIR} -D SCRATCH=${CMAKE_CURRENT_BINARY_DIR}/consumer/recipes
                 -D GENERATOR=${CMAKE_GENERATOR} -D CXX=${CMAKE_CXX_COMPILER}
                 -P ${CMAKE_CURRENT_SOURCE_DIR}/consumer/recipes.cmake)
set_tests_properties(consumer.recipes PROPERTIES LABELS package TIMEOUT 300)

if(DISTLOCK_BUILD_EXAMPLES)
    add_subdirectory(examples)
endif()
