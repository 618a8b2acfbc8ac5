# SPDX-License-Identifier: MIT
#
# Compiles SOURCE twice. As it stands it has to be accepted, with -DREJECT it has to be refused: the two differ by the
# lines under #ifdef REJECT only, so a refusal has no other reason.
#
# Where SOURCE has comments `// says: <text>`, there have to be as many errors, and each has to have that text.
cmake_minimum_required(VERSION 4.4)

set(ENV{LC_ALL} C) # the compiler's own words

function(compile result output)
    execute_process(COMMAND ${CXX} -std=c++23 -I ${INCLUDE} -D DISTLOCK_COMPILED -Wall -Wextra -Werror ${ARGN}
                            -fsyntax-only ${SOURCE} ERROR_VARIABLE errors RESULT_VARIABLE code)
    set(${result} ${code} PARENT_SCOPE)
    set(${output} "${errors}" PARENT_SCOPE)
endfunction()

compile(code errors)
if(NOT code EQUAL 0)
    message(FATAL_ERROR "${SOURCE} should compile:\n${errors}")
endif()

compile(code errors -DREJECT)
if(code EQUAL 0)
    message(FATAL_ERROR "${SOURCE} should not compile with -DREJECT")
endif()
file(STRINGS ${SOURCE} texts REGEX "// says: ")
if(texts)
    string(REGEX MATCHALL "[^\n]* error: [^\n]*" complaints "${errors}")
    list(LENGTH texts expected)
    list(LENGTH complaints count)
    if(NOT count EQUAL expected)
        message(FATAL_ERROR "${count} errors instead of ${expected}:\n${errors}")
    endif()
    foreach(text complaint IN ZIP_LISTS texts complaints)
        string(REGEX REPLACE ".*// says: " "" text "${text}")
        string(FIND "${complaint}" "${text}" place)
        if(place EQUAL -1)
            message(FATAL_ERROR "no \"${text}\" in\n${complaint}")
        endif()
    endforeach()
endif()
message("refused, as it should be:\n${errors}")
