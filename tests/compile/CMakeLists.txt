# SPDX-License-Identifier: MIT
#
# Mistakes that the compiler has to reject, some of them with one readable line.

set(tools -D CXX=${CMAKE_CXX_COMPILER} -D INCLUDE=${PROJECT_SOURCE_DIR}/include)
file(GLOB sources CONFIGURE_DEPENDS *.cpp)
foreach(source IN LISTS sources)
    cmake_path(GET source STEM name)
    add_test(NAME compile.${name} COMMAND ${CMAKE_COMMAND} ${tools} -D SOURCE=${source}
                                          -P ${CMAKE_CURRENT_SOURCE_DIR}/check.cmake)
endforeach()
add_test(NAME compile.older_standards
         COMMAND ${CMAKE_COMMAND} ${tools} -P ${CMAKE_CURRENT_SOURCE_DIR}/older_standards.cmake)
# Qt defines these words as macros.
add_test(NAME compile.beside_qt
         COMMAND ${CMAKE_CXX_COMPILER} -std=c++23 -fsyntax-only -I ${PROJECT_SOURCE_DIR}/include -D slots=
                 -D signals=public -D emit= -include distlock/cluster.hpp -include distlock/sentinel.hpp
                 -include distlock/distlock.hpp -x c++ /dev/null)

get_property(all DIRECTORY PROPERTY TESTS)
set_tests_properties(${all} PROPERTIES LABELS "compile;slow" TIMEOUT 300 PROCESSORS 4)
