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
foreach(program IN ITEMS asio_server borrowed_context cron fenced_table leader own_transport prometheus redlock)
    distlock_example_test(${program})
endforeach()

# Each label of the script's `case` is a test.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS with_lock.sh)
file(STRINGS with_lock.sh labels REGEX "^[a-z][a-z_ |]+\\)$")
string(REGEX MATCHALL "[a-z_]+" cases "${labels}")
foreach(case IN LISTS cases)
    distlock_example_test(with_lock ${case})
endforeach()

# hello.cpp names the server at port 6379. The test runs a copy that takes the URL of its own server.
if(TARGET hello)
    set(source ${PROJECT_SOURCE_DIR}/examples/hello.cpp)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${source})
    file(READ ${source} text)
    string(REGEX REPLACE "\"redis://[^\"]*\"" "std::getenv(\"URL\")" text "#include <cstdlib>\n${text}")
    file(CONFIGURE OUTPUT hello_at_url.cpp CONTENT "${text}" @ONLY)
    add_executable(hello_at_url ${CMAKE_CURRENT_BINARY_DIR}/hello_at_url.cpp)
    target_link_libraries(hello_at_url PRIVATE distlock_compiled_once distlock_developer)
    distlock_example_test(hello_at_url)
endif()
