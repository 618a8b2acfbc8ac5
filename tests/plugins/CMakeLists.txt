# SPDX-License-Identifier: MIT
#
# Two shared libraries with default visibility, each with its own version of distlock. One gets the headers under the
# name of another version. The other takes the compiled library, which saves most of its compile time.
add_library(plugin_of_this_version SHARED plugin.cpp)
target_compile_definitions(plugin_of_this_version PRIVATE ENTRY=with_this_version)
target_compile_options(plugin_of_this_version PRIVATE "SHELL:-include distlock/compiled.hpp")
target_link_libraries(plugin_of_this_version PRIVATE distlock::compiled distlock_developer)

add_library(plugin_of_next_version SHARED plugin.cpp)
target_compile_definitions(plugin_of_next_version PRIVATE ENTRY=with_next_version v0_2=v0_3)
target_link_libraries(plugin_of_next_version PRIVATE distlock::hiredis distlock_developer)

add_executable(loads_a_plugin loads_a_plugin.cpp)
target_link_libraries(loads_a_plugin PRIVATE distlock::distlock distlock_developer ${CMAKE_DL_LIBS})

add_executable(links_two_versions links_two_versions.cpp)
target_link_libraries(links_two_versions PRIVATE plugin_of_this_version plugin_of_next_version distlock_developer)

foreach(case IN ITEMS error_code two_versions)
    add_test(NAME plugins.${case}
             COMMAND bash ${CMAKE_CURRENT_SOURCE_DIR}/run.sh ${case} $<TARGET_FILE:plugin_of_this_version>
                     $<TARGET_FILE:plugin_of_next_version> $<TARGET_FILE:loads_a_plugin>
                     $<TARGET_FILE:links_two_versions>)
    set_tests_properties(plugins.${case} PROPERTIES LABELS plugins TIMEOUT 300)
endforeach()
