# SPDX-License-Identifier: MIT
#
# Breaches of the safety rules, which the simulation has to find. They are planted in a copy of the headers, each behind
# a switch, so with all switches off the copy is the real code. `cmake -D FROM=... -D TO=... -P` makes the copy, and
# include() only lists the breaches.
#
#   breach(<name> <workload>)                    simulation --breach <name> has to fail in this workload
#   plant(<header> <text> <replacement>)         for the last breach. @ON@ stands for its switch, @TEXT@ for the text
#
# The text has to be in the header exactly once, with any white space, so that a breach cannot fade away unnoticed.

macro(breach name workload)
    set(breach ${name})
    list(APPEND breaches ${name})
    set(workload_of_${name} ${workload})
endmacro()

function(plant header text replacement)
    if(NOT CMAKE_SCRIPT_MODE_FILE)
        return()
    endif()
    file(READ ${TO}/distlock/${header} code)
    string(REGEX REPLACE "[][().*+?^$|]" "\\\\\\0" pattern "${text}")
    string(REPLACE " " "[ \n]*" pattern "${pattern}")
    string(REGEX REPLACE "${pattern}" "@HERE@" code "${code}")
    string(REGEX MATCHALL "@HERE@" places "${code}")
    if(NOT places STREQUAL "@HERE@")
        message(FATAL_ERROR "For the breach ${breach}, ${header} has to have this exactly once: ${text}")
    endif()
    set(TEXT "${text}")
    set(ON "simulation::planted(\"${breach}\")")
    if(header MATCHES "script")
        set(ON "planted('${breach}')")
    endif()
    string(CONFIGURE "${replacement}" replacement @ONLY)
    string(REPLACE "@HERE@" "${replacement}" code "${code}")
    file(WRITE ${TO}/distlock/${header} "${code}")
endfunction()

if(CMAKE_SCRIPT_MODE_FILE)
    file(REMOVE_RECURSE ${TO})
    file(COPY ${FROM}/distlock/engine ${FROM}/distlock/protocol DESTINATION ${TO}/distlock)
endif()

# A token is never asked with again once a release of it has been sent.
breach(token_used_again exclusive)
plant(engine/claim.hpp "detail::make_token(random, kind_->owner.empty() ? home.label : kind_->owner, asked_at)"
      "@ON@ && !home.past.empty() && home.past.back().kind == kind_ && !home.claims.contains(home.past.back().token)
       ? home.past.back().token : @TEXT@")

# Validity counts from before the send, less a margin, on a clock that runs during a suspend. A loss is final.
breach(valid_from_the_answer exclusive)
plant(engine/claim_speech.hpp "until = validity(asking.sent," "until = validity(@ON@ ? now : asking.sent,")
breach(no_margin_for_drift exclusive)
plant(engine/terms.hpp "duration{lease} / 100" "(@ON@ ? duration{} : @TEXT@)")
breach(clock_stops_in_a_pause exclusive) # in process.hpp
breach(loss_is_not_final exclusive)
plant(engine/claim_phases.hpp "lost_ == loss_reason::none && valid_until_ <= now" "@TEXT@ && !@ON@")
plant(engine/claim_phases.hpp "const time_point before = valid_until_;"
      "@TEXT@ lost_ = @ON@ && lost_ == loss_reason::expired ? loss_reason::none : lost_;")

# Only an extension that is meant to shortens a lease. It lowers the validity first, and caps it if it gets no answer.
breach(renewal_shortens extend)
plant(protocol/scripts.hpp "ARGV[3] and ARGV[2]" "(ARGV[3] or @ON@) and ARGV[2]")
breach(cut_keeps_the_validity extend)
plant(engine/claim_phases.hpp "std::min(each.held_until," "@ON@ ? each.held_until : @TEXT@")
breach(unanswered_cut_is_forgotten extend)
plant(engine/claim_speech.hpp "(!why || !may_have_run)" "(@ON@ || @TEXT@)")
breach(earlier_answer_counts extend)
plant(engine/claim_phases.hpp "each.ignore_answer(); // that" "if (!@ON@) { each.ignore_answer(); } //")
plant(engine/claim_speech.hpp "at.owes_extension && extension_.what" "!@ON@ && @TEXT@")

# A call is believed only until the stamp that it echoes, and never beyond the last stamp that we have sent.
breach(valid_from_the_call exclusive)
plant(engine/claim_speech.hpp "asking.sent = stamp" "asking.sent = @ON@ ? now : stamp")
breach(any_stamp_is_believed exclusive)
plant(engine/claim_speech.hpp "stamp <= at.stamp" "(@ON@ || @TEXT@)")

# A script publishes only grants that it has made, and PUBLISH does not tell whether anybody listens.
breach(publish_tells_who_lives exclusive)
plant(protocol/scripts.hpp "hold(who, room, now + (is_ready and ttl or math.min(1000, ttl)))"
      "if not (@ON@ and is_ready and try('publish', inbox, '') == 0) then @TEXT@ end")
breach(brief_grant_is_called_whole exclusive)
plant(protocol/scripts.hpp "fence = is_ready and" "fence = (is_ready or @ON@) and")

# A reply belongs to the oldest open command.
breach(socket_kept_after_a_timeout exclusive) # in link.hpp

# A replica is not believed.
breach(replica_is_believed replica)
plant(protocol/scripts.hpp "if refusal and" "if not @ON@ and refusal and")

# A replaced master goes on granting, so the sentinels are asked all the time. A new server is left to its owners first.
breach(sentinels_only_asked_to_connect replica) # in link.hpp
breach(owners_not_first exclusive) # in link.hpp

# WAIT goes over the socket that carried the write, and a grant does not count before it.
breach(wait_on_another_socket wait) # in link.hpp
breach(grant_counts_before_wait wait)
plant(engine/claim_speech.hpp "kind_->replicas == 0" "(@ON@ || @TEXT@)")

# detach() fails while a cut or a script is unanswered. A user's script is never repeated. adopt() only renews.
breach(detach_during_a_cut handover)
plant(engine/claim.hpp "one.open_cuts > 0" "!@ON@ && @TEXT@")
breach(detach_during_a_script scripts)
plant(engine/claim.hpp "open_scripts_ == 0" "(@ON@ || @TEXT@)")
breach(script_repeated scripts) # in user.hpp
breach(adopt_acquires handover)
plant(engine/claim_speech.hpp "if (asked_.how == manner::adopt)" "if (asked_.how == manner::adopt && !@ON@)")

# "Not ours" in answer to a repeated release means "released" if the lease was still valid, and otherwise "unknown".
breach(repeated_release_is_believed exclusive)
plant(engine/claim_speech.hpp "at.may_have_released || why.may_have_run" "!@ON@ && (@TEXT@)")
breach(repeated_release_always_succeeds exclusive)
plant(engine/claim_speech.hpp "at.may_have_released && at.holds(now)" "at.may_have_released && (@ON@ || at.holds(now))")

# A forked child leaves its parent's loop alone.
breach(child_keeps_the_loop exclusive) # in run.hpp

# A fenced claim with several seats raises the other counters before its grant counts.
breach(counters_not_raised quorum3_fenced)
plant(engine/claim_phases.hpp "one.fence >= fence_" "(@ON@ || @TEXT@)")
