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

distlock_example_test(hello)
distlock_example_test(asio_server)
distlock_example_test(own_transport)
distlock_example_test(borrowed_context)
distlock_example_test(fenced_table)
distlock_example_test(prometheus)
distlock_example_test(redlock)
distlock_example_test(leader)
distlock_example_test(cron)
foreach(case IN ITEMS exclusion fair together exit_codes command inspect signals killed deleted taken outage renewed_unheard unnoticed terminal suspended
                 nested hidden others few_files no_queued_signals full_stderr blip undo installed tls cluster refused no_server flags
                 before_the_fork not_started late_grant one_try)
    distlock_example_test(with_lock ${case})
endforeach()
