# SPDX-License-Identifier: MIT
#
# The pages render, their links lead somewhere, and their code runs. So does the code in the manual of version 0.1.

set(pages ${PROJECT_SOURCE_DIR}/README.md)
foreach(folder IN ITEMS examples examples/docs bench tests cmake)
    file(GLOB more CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/${folder}/*.md)
    list(APPEND pages ${more})
endforeach()

add_test(NAME documentation.links COMMAND awk -f ${CMAKE_CURRENT_SOURCE_DIR}/check.awk ${pages})
add_test(NAME documentation.links_are_checked
         COMMAND awk -f ${CMAKE_CURRENT_SOURCE_DIR}/check.awk ${CMAKE_CURRENT_SOURCE_DIR}/bad.txt)
set_tests_properties(documentation.links_are_checked PROPERTIES PASS_REGULAR_EXPRESSION
                     "columns under.*blank line.*no such file.*no such heading.*does not end")

if(distlock_has_asio)
    list(APPEND pages ${CMAKE_CURRENT_SOURCE_DIR}/manual-0.1.md)
    add_custom_command(OUTPUT snippets.cc DEPENDS ${pages} extract.awk
                       COMMAND awk -f ${CMAKE_CURRENT_SOURCE_DIR}/extract.awk ${pages} > snippets.cc)
    add_executable(documentation_tests manual.test.cpp ${CMAKE_CURRENT_BINARY_DIR}/snippets.cc)
    set_target_properties(documentation_tests PROPERTIES UNITY_BUILD OFF)
    target_link_libraries(documentation_tests PRIVATE distlock_test_support distlock_redis_plus_plus distlock_asio
                                                      distlock::mutex GTest::gtest_main distlock_developer)
    add_test(NAME documentation.code COMMAND documentation_tests)
endif()

get_property(all DIRECTORY PROPERTY TESTS)
set_tests_properties(${all} PROPERTIES LABELS documentation TIMEOUT 300)
