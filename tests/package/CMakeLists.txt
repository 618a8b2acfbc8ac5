# SPDX-License-Identifier: MIT
#
# The library as others get it: see check.cmake.

set(tools -D ROOT=${PROJECT_SOURCE_DIR} -D GENERATOR=${CMAKE_GENERATOR} -D CXX=${CMAKE_CXX_COMPILER})
foreach(way IN ITEMS copied installed subdirectory fetched fetched_hiredis wrong_version debian_package conan
                     missing_packages library)
    add_test(NAME package.${way}
             COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/run.sh ${CMAKE_COMMAND} ${tools} -D WAY=${way}
                     -D BUILD=${PROJECT_BINARY_DIR} -D SCRATCH=${CMAKE_CURRENT_BINARY_DIR}/${way}
                     -P ${CMAKE_CURRENT_SOURCE_DIR}/check.cmake)
    set_tests_properties(package.${way} PROPERTIES LABELS "package;slow" TIMEOUT 900 PROCESSORS 4
                                                   SKIP_REGULAR_EXPRESSION "left out: ")
endforeach()
add_test(NAME package.recipes COMMAND ${CMAKE_COMMAND} ${tools} -D SCRATCH=${CMAKE_CURRENT_BINARY_DIR}/recipes
                                      -P ${CMAKE_CURRENT_SOURCE_DIR}/recipes.cmake)
set_tests_properties(package.recipes PROPERTIES LABELS "package;slow" TIMEOUT 300)

add_custom_target(package_tests ALL DEPENDS distlock_mutex) # which package.library installs
