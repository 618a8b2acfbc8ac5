# SPDX-License-Identifier: MIT
#
# Checks that the headers in INCLUDE/distlock include only their own layer and lower ones, and never in a circle.
cmake_minimum_required(VERSION 4.4)

# From the bottom up. Outside the folders, the vocabulary is on the level of detail/, and all other headers are public.
set(layers detail protocol engine transport front public)
set(vocabulary clock connection endpoint error lock_info lock_options observer outcome reply retry)

function(layer_of header result)
    cmake_path(GET header PARENT_PATH layer)
    cmake_path(GET header STEM name)
    if(NOT layer AND name IN_LIST vocabulary)
        set(layer detail)
    elseif(header STREQUAL "renewer.hpp") # users name it, and the fronts need its inside
        set(layer front)
    elseif(NOT layer)
        set(layer public)
    endif()
    list(FIND layers ${layer} ${result})
    if(${result} EQUAL -1)
        message(SEND_ERROR "${header} is in a folder that is no layer: see ${CMAKE_CURRENT_LIST_FILE}")
    endif()
    return(PROPAGATE ${result})
endfunction()

file(GLOB_RECURSE headers RELATIVE ${INCLUDE}/distlock ${INCLUDE}/distlock/*.hpp)
if(NOT headers)
    message(FATAL_ERROR "no headers in ${INCLUDE}/distlock")
endif()

foreach(header IN LISTS headers)
    layer_of(${header} own)
    file(STRINGS ${INCLUDE}/distlock/${header} includes_${header} REGEX "^#include [<\"]distlock/")
    list(TRANSFORM includes_${header} REPLACE "^#include .distlock/([^>\"]+).*" "\\1")
    foreach(included IN LISTS includes_${header})
        layer_of(${included} other)
        if(other GREATER own)
            message(SEND_ERROR "${header} includes ${included}, which is in a higher layer")
        endif()
    endforeach()
endforeach()

# Take away each header that includes none of the remaining ones. What is left in the end leads into a circle.
set(before "")
while(NOT headers STREQUAL before)
    set(before "${headers}")
    foreach(header IN LISTS before)
        set(rest "${includes_${header}}")
        list(REMOVE_ITEM rest "" ${headers})
        if(rest STREQUAL "${includes_${header}}")
            list(REMOVE_ITEM headers ${header})
        endif()
    endforeach()
endwhile()
if(headers)
    message(SEND_ERROR "these headers lead into a circle of includes: ${headers}")
endif()
