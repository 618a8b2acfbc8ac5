# SPDX-License-Identifier: MIT
target_compile_options(distlock_compiled PRIVATE $<TARGET_PROPERTY:distlock_developer,INTERFACE_COMPILE_OPTIONS>)
add_executable(compiled_program program.cpp)
target_link_libraries(compiled_program PRIVATE distlock::compiled distlock_developer)
add_test(NAME compiled COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/run.sh $<TARGET_FILE:compiled_program> $<TARGET_OBJECTS:compiled_program>)
set_tests_properties(compiled PROPERTIES LABELS server TIMEOUT 300)
add_test(NAME compiled.time COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/compile_time.sh ${CMAKE_CXX_COMPILER})
set_tests_properties(compiled.time PROPERTIES LABELS compile TIMEOUT 900)
