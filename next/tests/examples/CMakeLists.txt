# SPDX-License-Identifier: MIT
#
# The examples as their readers run them: <program>.sh <program> [<case>] checks what comes out.
function(distlock_example_test program)
    if(NOT TARGET ${program})
        return() # left out
    endif()
    list(JOIN ARGV "." name)
    add_test(NAME examples.${name}
             COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/${program}.sh $<TARGET_FILE:${program}> ${ARGN})
    set_tests_properties(examples.${name} PROPERTIES LABELS examples TIMEOUT 300 SKIP_RETURN_CODE 77)
endfunction()

foreach(case IN ITEMS sale choice no_lock flags terminal interrupted killed own_server no_server)
    distlock_example_test(seckill ${case})
endforeach()
