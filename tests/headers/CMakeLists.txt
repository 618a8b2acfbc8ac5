# SPDX-License-Identifier: MIT
#
# Each public header compiles alone and without a warning, and includes point down.

set(include ${PROJECT_SOURCE_DIR}/include)

add_test(NAME headers.layering
         COMMAND ${CMAKE_COMMAND} -D INCLUDE=${include} -P ${CMAKE_CURRENT_SOURCE_DIR}/layering.cmake)
add_test(NAME headers.licence_lines
         COMMAND ${CMAKE_COMMAND} -D ROOT=${PROJECT_SOURCE_DIR} -P ${CMAKE_CURRENT_SOURCE_DIR}/licence_lines.cmake)
set_tests_properties(headers.layering headers.licence_lines PROPERTIES LABELS headers TIMEOUT 60)

# Only the syntax is checked. PROCESSORS makes up for ctest running four tests on each processor.
file(GLOB headers CONFIGURE_DEPENDS RELATIVE ${include}/distlock ${include}/distlock/*.hpp)
if(NOT distlock_has_asio)
    list(REMOVE_ITEM headers asio.hpp)
endif()
get_property(for_asio TARGET distlock_asio PROPERTY INTERFACE_COMPILE_DEFINITIONS)
list(TRANSFORM for_asio PREPEND -D)
set(others ${hiredis_INCLUDE_DIR} ${OPENSSL_INCLUDE_DIR} ${PROJECT_SOURCE_DIR}/tests/support/redis_plus_plus)
list(TRANSFORM others PREPEND -idirafter)
foreach(header IN LISTS headers)
    add_test(NAME headers.${header} COMMAND_EXPAND_LISTS
             COMMAND ${CMAKE_CXX_COMPILER} -std=c++23 -fsyntax-only ${distlock_warnings} -I${include} ${others}
                     ${for_asio} -include distlock/${header} -x c++ /dev/null)
    set_tests_properties(headers.${header} PROPERTIES LABELS "headers;slow" TIMEOUT 300 PROCESSORS 4)
endforeach()
