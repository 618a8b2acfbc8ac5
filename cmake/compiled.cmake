# SPDX-License-Identifier: MIT
#
# The compiled targets. Each is built from one source file below ${distlock_include}, and only if something links it,
# either in this build or in a project that uses the installed package. They link hiredis and OpenSSL only if those were
# found, so that other users of the package don't need them. They import no modules, and scanning for those would need clang-scan-deps.
set(distlock_libhiredis $<TARGET_NAME_IF_EXISTS:distlock::libhiredis>)
# Without hiredis, linking one of them is an error. CMake's message only names the missing target, so that name has the advice.
set(distlock_no_hiredis distlock::hiredis_was_not_found__on_Debian_install_libhiredis-dev)
set(distlock_advice "")
if(NOT TARGET distlock::libhiredis)
    # CMake also evaluates their link interfaces for these targets themselves, and would then complain even if nothing links them.
    set(distlock_is_ours $<IN_LIST:$<TARGET_PROPERTY:NAME>,distlock_compiled$<SEMICOLON>distlock_mutex>)
    set(distlock_advice $<BUILD_INTERFACE:$<$<NOT:${distlock_is_ours}>:${distlock_no_hiredis}>>)
endif()

# distlock::compiled is <distlock/compiled.hpp>, which shortens the compile time of C++23 programs.
add_library(distlock_compiled STATIC EXCLUDE_FROM_ALL ${distlock_include}/distlock/compiled.cpp)
add_library(distlock::compiled ALIAS distlock_compiled)
set_target_properties(distlock_compiled PROPERTIES POSITION_INDEPENDENT_CODE ON CXX_SCAN_FOR_MODULES OFF)
target_link_libraries(distlock_compiled PUBLIC distlock::distlock ${distlock_libhiredis} INTERFACE ${distlock_advice})

if(TARGET distlock::mutex) # installed as a library
    return()
endif()
# distlock::mutex is <distlock/mutex.hpp>, for programs in C++11 or later.
set(distlock_mutex_type STATIC) # nothing would install a shared library with the user's program
if(DISTLOCK_INSTALL AND BUILD_SHARED_LIBS AND CMAKE_PROJECT_NAME STREQUAL "distlock")
    set(distlock_mutex_type SHARED)
endif()
add_library(distlock_mutex ${distlock_mutex_type} EXCLUDE_FROM_ALL ${distlock_include}/distlock/mutex.cpp)
add_library(distlock::mutex ALIAS distlock_mutex)
# Hide the symbols, or those from our standard library could clash with another standard library in the program.
set_target_properties(distlock_mutex PROPERTIES EXPORT_NAME mutex OUTPUT_NAME distlock POSITION_INDEPENDENT_CODE ON
                                                CXX_VISIBILITY_PRESET hidden VISIBILITY_INLINES_HIDDEN ON CXX_SCAN_FOR_MODULES OFF)
target_compile_features(distlock_mutex INTERFACE cxx_std_11)
# The options of a source file come last, behind any -std= of the project.
set_property(SOURCE ${distlock_include}/distlock/mutex.cpp APPEND PROPERTY COMPILE_OPTIONS ${CMAKE_CXX23_STANDARD_COMPILE_OPTION})
target_include_directories(distlock_mutex PUBLIC $<BUILD_INTERFACE:${distlock_include}>)
target_link_libraries(distlock_mutex PRIVATE distlock::distlock ${distlock_libhiredis} $<TARGET_NAME_IF_EXISTS:OpenSSL::SSL>
                                     INTERFACE ${distlock_advice})
target_compile_definitions(distlock_mutex PRIVATE $<$<TARGET_EXISTS:OpenSSL::SSL>:DISTLOCK_WITH_OPENSSL>)
