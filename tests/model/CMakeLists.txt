# SPDX-License-Identifier: MIT
#
# A model of the waiting line, checked by spin where it is installed.
find_program(DISTLOCK_SPIN spin)
if(NOT DISTLOCK_SPIN)
    message(STATUS "distlock: no spin; the model of the waiting line is not checked")
    return()
endif()
add_test(NAME model COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/check.sh)
set_tests_properties(model PROPERTIES LABELS model TIMEOUT 300)
foreach(mistake RANGE 1 5)
    add_test(NAME model.finds.${mistake} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/check.sh -DMISTAKE=${mistake})
    set_tests_properties(model.finds.${mistake} PROPERTIES PASS_REGULAR_EXPRESSION "assertion violated" LABELS model TIMEOUT 300)
endforeach()
