# SPDX-License-Identifier: MIT
#
# Mistakes in C++: one more build of the workloads, over copies of the headers in which each mistake stands behind a switch,
# PLANTED(name). The simulation turns them on one by one and has to find each.
#
#   mistake(<name> "<workload>..." <header> <text> <replacement>)     in the replacement @TEXT@ stands for the text
#
# The text has to stand in the header, so a mistake cannot fade away when the code changes. One that needs several places has more
# lines, without a workload.

set(copies ${CMAKE_CURRENT_BINARY_DIR}/with_mistakes)
set(mistaken_headers "")
set(registered "")

function(mistake name workloads header text replacement)
    if(NOT header IN_LIST mistaken_headers)
        list(APPEND mistaken_headers ${header})
        file(READ ${PROJECT_SOURCE_DIR}/include/distlock/${header} code_${header})
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/include/distlock/${header})
    endif()
    string(FIND "${code_${header}}" "${text}" at)
    if(at EQUAL -1)
        message(FATAL_ERROR "mistake ${name}: ${header} has no text: ${text}")
    endif()
    string(REPLACE "@TEXT@" "${text}" replacement "${replacement}")
    string(REPLACE "${text}" "${replacement}" code_${header} "${code_${header}}")
    foreach(workload IN LISTS workloads)
        string(APPEND registered "    {\"${name}\", \"${workload}\"},\n")
    endforeach()
    set(mistaken_headers "${mistaken_headers}" PARENT_SCOPE)
    set(code_${header} "${code_${header}}" PARENT_SCOPE)
    set(registered "${registered}" PARENT_SCOPE)
endfunction()

# Acquiring and releasing.
set(set_command "out.add(\"SET\").add(key).add(token).add(\"NX\").add(\"PX\").add(ttl.count());")
mistake(acquire_without_ttl redis_lock protocol/exclusive.hpp "${set_command}"
        "if (PLANTED(acquire_without_ttl)) { out.add(\"SET\").add(key).add(token).add(\"NX\"); } else { @TEXT@ }")
mistake(acquire_without_nx redis_lock protocol/exclusive.hpp "${set_command}"
        "if (PLANTED(acquire_without_nx)) { out.add(\"SET\").add(key).add(token).add(\"PX\").add(ttl.count()); } else { @TEXT@ }")
mistake(busy_is_granted redis_lock protocol/exclusive.hpp "answer.is_nil()   ? verdict::busy"
        "answer.is_nil() ? (PLANTED(busy_is_granted) ? verdict::yes : verdict::busy)")
mistake(constant_token redis_lock detail/token.hpp "Clock::random_octets(std::span{octets});"
        "if (PLANTED(constant_token)) { octets.fill(std::byte{7}); } else { @TEXT@ }")
mistake(token_per_handle redis_lock engine/acquirer.hpp "make_token<Clock>(token_, options_.owner);"
        "if (!PLANTED(token_per_handle) || token_.empty()) { @TEXT@ }")
mistake(no_clean_up redis_lock engine/lease.hpp "releaser_.owe(token_, now + Protocol::longest_trace(options_.ttl));"
        "if (!PLANTED(no_clean_up)) { @TEXT@ }")
mistake(no_answer_is_busy redis_lock engine/acquirer.hpp "            lease_.owe_token(now);\n            if (ec == errc::protocol) {"
        "if (PLANTED(no_answer_is_busy)) { ec.clear(); return outcome::busy; }\n@TEXT@")
mistake(late_grant_kept "redis_lock;fair_lock;redlock" engine/acquirer.hpp "if (now >= validity(got.sent, options_.ttl)) {"
        "if (!PLANTED(late_grant_kept) && now >= validity(got.sent, options_.ttl)) {")
mistake(release_unconfirmed_is_done redis_lock engine/releaser.hpp "        return outcome_;\n    }\n\n    bool posted()"
        "if (PLANTED(release_unconfirmed_is_done) && unconfirmed()) { settle_as(protocol::verdict::yes); }\n@TEXT@")
mistake(refused_clean_up_is_paid redis_lock engine/releaser.hpp "if (!is_definite(found)) {"
        "if (!is_definite(found) && !(PLANTED(refused_clean_up_is_paid) && !ec)) {")
mistake(waits_too_long redis_lock engine/pacing.hpp "const auto wake = end_of_pause(now, wanted.length);"
        "const auto wake = end_of_pause(now, wanted.length) + std::chrono::seconds{PLANTED(waits_too_long) ? 1 : 0};")

# The lease.
mistake(validity_from_the_reply redis_lock engine/lease.hpp "hold_.grant(granted.sent, now, options_.ttl);"
        "hold_.grant(PLANTED(validity_from_the_reply) ? now : granted.sent, now, options_.ttl);")
mistake(extension_from_the_reply redis_lock engine/extension.hpp "hold_.extend(sent, ttl);"
        "hold_.extend(PLANTED(extension_from_the_reply) ? Clock::now() : sent, ttl);")
mistake(unanswered_extension_has_failed redis_lock engine/extension.hpp "was_sent = ec != errc::unreachable;"
        "was_sent = ec != errc::unreachable && !PLANTED(unanswered_extension_has_failed);")
mistake(extension_under_way redis_lock engine/hold.hpp "valid_until_ = std::min(before, validity(sent, ttl));"
        "if (!PLANTED(extension_under_way)) { @TEXT@ }")
mistake(no_drift_allowance redis_lock engine/hold.hpp
        "constexpr lease_clock::time_point validity(lease_clock::time_point sent, std::chrono::milliseconds ttl) noexcept {"
        "inline lease_clock::time_point validity(lease_clock::time_point sent, std::chrono::milliseconds ttl) noexcept {
    if (PLANTED(no_drift_allowance)) { return sent + lease_clock::duration{ttl}; }")

# Renewal.
mistake(loss_only_by_reply watched_lock engine/renewal.hpp "hold_.valid_until() - options_.danger_zone : hold_.valid_until();"
        "hold_.valid_until() - options_.danger_zone : PLANTED(loss_only_by_reply) ? time_point::max() : hold_.valid_until();")
mistake(renewal_from_the_reply watched_lock engine/renewal.hpp "hold_.extend(sent_, ttl_, stream);"
        "hold_.extend(PLANTED(renewal_from_the_reply) ? now : sent_, ttl_, stream);")
mistake(loss_while_extending_is_not_told watched_lock engine/lease.hpp "                lease_.start_renewing();"
        "if (!PLANTED(loss_while_extending_is_not_told) || lease_.hold_.valid(Clock::now())) { lease_.start_renewing(); }")
mistake(not_watched_at_all watched_lock engine/lease.hpp "if (renewal_ && !is_watched_ &&"
        "if (!PLANTED(not_watched_at_all) && renewal_ && !is_watched_ &&")

mistake(watched_twice watched_lock engine/lease.hpp "renewal_ && !is_watched_ &&"
        "renewal_ && (!is_watched_ || PLANTED(watched_twice)) &&")

# What threads share.
mistake(passed_on_in_two_steps process_lock engine/turn.hpp
        "        const std::lock_guard guard{line.monitor};\n        if (line.waiters.empty()) {\n            return false;"
        "if (PLANTED(passed_on_in_two_steps)) {
            { const std::lock_guard asks{line.monitor}; if (line.waiters.empty()) { return false; } }
            end();
            return true;
        }
@TEXT@")
mistake(called_and_gone process_lock engine/turn.hpp "if (line.called == &me) {"
        "if (line.called == &me && !PLANTED(called_and_gone)) {")
mistake(anybody_may_release process_lock process_lock.hpp "if (!may_release()) {\n            ec = errc::not_held;"
        "if (!may_release() && !PLANTED(anybody_may_release)) {\n            ec = errc::not_held;")
mistake(passed_on_to_nobody process_lock process_lock.hpp "let_go(); // not turn_.end()"
        "if (PLANTED(passed_on_to_nobody)) { turn_.end(); } else { let_go(); } //")

# What the coroutines of an Asio program share.
mistake(nobody_asks_next event_loop asio/waiting_room.hpp "        if (others.empty()) {\n            lines_"
        "        if (others.empty() || PLANTED(nobody_asks_next)) {\n            lines_")
mistake(deadlines_are_forgotten event_loop asio/waiting_room.hpp "if (who->deadline || who->stop"
        "if ((who->deadline && !PLANTED(deadlines_are_forgotten)) || who->stop")
mistake(stops_are_not_heard event_loop asio/waiting_room.hpp "        who->on_stop.emplace(stop, call_for(who));"
        "if (!PLANTED(stops_are_not_heard)) { @TEXT@ }")

# The waiting line.
mistake(stays_in_the_line fair_lock engine/queue.hpp "if (has_place) {"
        "if (has_place && !PLANTED(stays_in_the_line)) {")
mistake(a_new_token_for_each_question fair_lock engine/queue.hpp "            const bool waits = pace.still_waits(now);"
        "            if (PLANTED(a_new_token_for_each_question)) { make_token<Clock>(this->token_, this->options_.owner); }\n@TEXT@")
mistake(released_to_nobody fair_lock protocol/queued.hpp "} else if (!has_line()) {"
        "} else if (!has_line() || PLANTED(released_to_nobody)) {")

# A quorum.
mistake(half_is_enough redlock engine/votes.hpp "all.size() / 2 + 1; }"
        "all.size() / 2 + (PLANTED(half_is_enough) ? 0 : 1); }")
mistake(rolled_back_only_where_granted redlock engine/ballot.hpp "(yes > 0 || votes_.lack_an_answer())"
        "(yes > 0 || (!PLANTED(rolled_back_only_where_granted) && votes_.lack_an_answer()))")
mistake(not_rolled_back redlock engine/acquirer.hpp "if (server_.left_parts() ||"
        "if ((!PLANTED(not_rolled_back) && server_.left_parts()) ||")
mistake(numbers_not_written_back redlock engine/election.hpp "if (!this->protocol_.fenced() && !has_rivals()) {"
        "if (PLANTED(numbers_not_written_back) || (!this->protocol_.fenced() && !has_rivals())) {")
mistake(a_quorum_ends_a_shortening redlock engine/extension.hpp "if (shortens && server_.is_outstanding()) {"
        "if (shortens && server_.is_outstanding() && !PLANTED(a_quorum_ends_a_shortening)) {")
mistake(silence_is_consent redlock engine/voter.hpp "vote_.become(vote::state::no_answer, trouble());"
        "if (PLANTED(silence_is_consent)) { vote_.become(vote::state::yes); vote_.answer = reply::status(\"OK\"); } else { @TEXT@ }")
mistake(only_who_is_there_is_told_of_a_release redlock engine/voter.hpp "if (gives_back && vote_.may_hold && !was_told_) {"
        "if (gives_back && vote_.may_hold && !was_told_ && !PLANTED(only_who_is_there_is_told_of_a_release)) {")

# The transport.
mistake(last_question_is_answered_first redis_lock transport/question_queue.hpp "auto& oldest = *asked_.first();"
        "auto& oldest = *(PLANTED(last_question_is_answered_first) ? asked_.last() : asked_.first());")
mistake(release_is_lost_with_its_stream "redis_lock;redlock" transport/question_queue.hpp "if (each->is_release && !(by_server && is_cut_too_often(*each))) {"
        "if (each->is_release && !(by_server && is_cut_too_often(*each)) && !PLANTED(release_is_lost_with_its_stream)) {")
mistake(refused_release_is_done "redis_lock;redlock" protocol/server_errors.hpp "return !has_code(text, \"WRONGTYPE\") &&"
        "return !PLANTED(refused_release_is_done) && !has_code(text, \"WRONGTYPE\") &&")
mistake(silent_streams_are_kept "redis_lock;redlock" transport/conversation.hpp "std::max(next->sent_at, heard_at_) + next->patience;"
        "std::max(next->sent_at, heard_at_) + next->patience + std::chrono::hours{PLANTED(silent_streams_are_kept) ? 1 : 0};")
mistake(old_stream_is_not_ended redis_lock transport/session.hpp "old_ = std::move(self_);"
        "if (!PLANTED(old_stream_is_not_ended)) { @TEXT@ }")
mistake(moved_is_busy redis_lock_over_a_cluster transport/cluster_borrower.hpp
        "            if (const auto said = ec ? std::nullopt : redirection(answer, *to)) {"
        "            if (PLANTED(moved_is_busy) && !ec && redirection(answer, *to)) { return reply::nil(); }\n@TEXT@")
mistake(unanswered_release_is_done redis_lock_over_a_cluster transport/cluster_releases.hpp "        if (is_silent) {"
        "        if (PLANTED(unanswered_release_is_done)) { releases_.clear(); return; }\n@TEXT@")
mistake(demoted_master_is_kept redis_lock_over_sentinels engine/exchange.hpp "if (!ec && has_remedy(answer, protocol::remedy::reconnect)) {"
        "if (!ec && !PLANTED(demoted_master_is_kept) && has_remedy(answer, protocol::remedy::reconnect)) {")
mistake(demoted_master_is_kept "" transport/conversation.hpp "server_is_ = std::max(server_is_, fit::wrong);"
        "if (!PLANTED(demoted_master_is_kept)) { @TEXT@ }")
mistake(demoted_master_is_kept "" transport/master_check.hpp "now < until; now = Clock::now()) {"
        "now < until && !PLANTED(demoted_master_is_kept); now = Clock::now()) {")

# Replicas.
mistake(wait_ignored replicated_lock engine/replica_count.hpp "if (is_enough(answer)) {"
        "if (PLANTED(wait_ignored) || is_enough(answer)) {")
mistake(lost_wait_is_consent replicated_lock engine/replica_count.hpp "const auto found = protocol::exclusive::compared("
        "if (PLANTED(lost_wait_is_consent) && ec) { ec.clear(); return reply::integer(options_.replicas); }\n        @TEXT@")
mistake(lease_over_while_waiting replicated_lock engine/acquirer.hpp "        if (const auto failed = replicas_.confirm("
        "        const auto before_waiting = Clock::now();\n@TEXT@")
mistake(lease_over_while_waiting "" engine/acquirer.hpp "        const auto now = Clock::now();\n        if (!PLANTED(late_grant"
        "        const auto now = PLANTED(lease_over_while_waiting) ? before_waiting : Clock::now();\n        if (!PLANTED(late_grant")

foreach(header IN LISTS mistaken_headers)
    file(CONFIGURE OUTPUT ${copies}/distlock/${header} CONTENT "${code_${header}}" @ONLY)
endforeach()
file(CONFIGURE OUTPUT ${copies}/registered.cpp @ONLY CONTENT "// Made by mistakes_in_headers.cmake.
#include \"simulation/workloads/mistake.hpp\"

static const distlock::simulation::registered_mistakes all{
${registered}};
")

set(sound_sources ${workload_sources})
list(FILTER sound_sources EXCLUDE REGEX "mistakes_in_scripts|run_old_recipes")
add_executable(simulation_with_mistakes ${sound_sources} ${copies}/registered.cpp
                                        $<TARGET_OBJECTS:distlock_simulation_main>)
set_target_properties(simulation_with_mistakes PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
# The other headers by name: an include of "distlock/..." finds the copy first.
target_include_directories(simulation_with_mistakes BEFORE PRIVATE ${copies})
target_link_libraries(simulation_with_mistakes PRIVATE distlock_simulation_world distlock_developer)
# With assertions: a mistake that breaks one may never end without.
target_compile_options(simulation_with_mistakes PRIVATE -O2 -g0 -UNDEBUG -Wno-all -Wno-extra -include
                                                        ${CMAKE_CURRENT_SOURCE_DIR}/workloads/planted_in_headers.hpp)
add_test(NAME simulation.finds.mistakes_in_headers COMMAND simulation_with_mistakes --planted)
set_tests_properties(simulation.finds.mistakes_in_headers PROPERTIES LABELS slow TIMEOUT 900 PROCESSORS 2)
