# SPDX-License-Identifier: MIT
#
# libFuzzer comes with clang.
include(CheckCXXSourceCompiles)
set(CMAKE_REQUIRED_FLAGS -fsanitize=fuzzer)
check_cxx_source_compiles("extern \"C\" int LLVMFuzzerTestOneInput(const unsigned char*, unsigned long) { return 0; }"
                          distlock_has_fuzzer)
unset(CMAKE_REQUIRED_FLAGS)
if(NOT distlock_has_fuzzer)
    return()
endif()
add_executable(fuzz_parsers parsers.cpp)
target_include_directories(fuzz_parsers PRIVATE ${PROJECT_SOURCE_DIR}/examples)
target_compile_options(fuzz_parsers PRIVATE -O1 -fsanitize=fuzzer)
target_link_options(fuzz_parsers PRIVATE -fsanitize=fuzzer)
target_link_libraries(fuzz_parsers PRIVATE distlock::hiredis distlock_developer CLI11::CLI11)
file(MAKE_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/found)
add_test(NAME fuzz.parsers COMMAND fuzz_parsers -seed=1 -max_total_time=60 -max_len=4096 ${CMAKE_CURRENT_BINARY_DIR}/found
                                   ${CMAKE_CURRENT_SOURCE_DIR}/corpus)
set_tests_properties(fuzz.parsers PROPERTIES LABELS slow TIMEOUT 300)
