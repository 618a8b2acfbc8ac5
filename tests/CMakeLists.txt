# SPDX-License-Identifier: MIT
#
# A folder with a CMakeLists.txt describes itself. The *.test.cpp files of any other folder become one program,
# <folder>_tests, whose tests have the folder's name as their label. A suite whose name ends with "Slow", and a test
# whose name starts with it, has the label "slow" too. So has a suite whose name ends with "Alone": it overloads the
# machine, and no other test runs beside it.

# distlock_shards(<target> <name> <labels> <count> <gtest filter>): GoogleTest splits the tests among so many processes.
# They share nothing, and mostly wait, so ctest can run many more of them than there are processors.
function(distlock_shards target name labels count filter)
    math(EXPR last "${count} - 1")
    foreach(index RANGE ${last})
        add_test(NAME ${name}.${index} COMMAND ${target} --gtest_filter=${filter})
        set_tests_properties(${name}.${index} PROPERTIES LABELS "${labels}" TIMEOUT 600
                             ENVIRONMENT "GTEST_TOTAL_SHARDS=${count};GTEST_SHARD_INDEX=${index}")
    endforeach()
endfunction()

# distlock_test_program(<folder's name> <source>...)
#
# With CMAKE_UNITY_BUILD the files are compiled as one, which is quickest for a whole build, so their names must not
# clash. Otherwise what they have in common is precompiled, which is quickest after a change to one test.
function(distlock_test_program name)
    add_executable(${name}_tests ${ARGN})
    target_link_libraries(${name}_tests PRIVATE distlock_test_support distlock_redis_plus_plus GTest::gtest_main
                                                distlock_developer)
    set_target_properties(${name}_tests PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
    if(NOT CMAKE_UNITY_BUILD)
        target_precompile_headers(${name}_tests PRIVATE <distlock/distlock.hpp> <distlock/pool.hpp> <gtest/gtest.h>)
    endif()
    set(slow "*Slow.*:*Slow/*.*:*.Slow*")
    distlock_shards(${name}_tests ${name} ${name} 12 "-${slow}:*Alone.*")
    distlock_shards(${name}_tests ${name}.slow "${name};slow" 3 "${slow}")
    distlock_shards(${name}_tests ${name}.alone "${name};slow" 1 "*Alone.*")
    set_tests_properties(${name}.alone.0 PROPERTIES RUN_SERIAL ON)
endfunction()

file(GLOB folders CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} */CMakeLists.txt */*.test.cpp)
list(TRANSFORM folders REPLACE "/.*" "")
list(REMOVE_DUPLICATES folders)
list(REMOVE_ITEM folders support)
set(DISTLOCK_TEST_FOLDERS "" CACHE STRING "Build only the tests in these folders, for example locks;events")
if(DISTLOCK_TEST_FOLDERS)
    set(folders ${DISTLOCK_TEST_FOLDERS})
endif()
foreach(folder IN LISTS folders)
    if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${folder}/CMakeLists.txt)
        add_subdirectory(${folder})
    else()
        file(GLOB sources CONFIGURE_DEPENDS ${folder}/*.cpp)
        distlock_test_program(${folder} ${sources})
    endif()
endforeach()
