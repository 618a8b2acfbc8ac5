# SPDX-License-Identifier: MIT
# One command at a time, whatever happens to it, to with_lock and to the server.
source "$(dirname "$0")/common.sh"
with_lock=$1
export DISTLOCK_URL=unix://$folder/socket
: >"$folder/err"

# there <file>: a command has written it.
there() { [[ -s $folder/$1 ]]; }
lock_is_free() { [[ $(cli exists job) == 0 ]]; }
refused_often() { [[ $(cli info errorstats) =~ _${1:-NOREPLICAS}:count=([0-9]+) ]] && ((BASH_REMATCH[1] > 5)); }

# start <argument>...: with_lock in the background, $pid.
start() {
    "$with_lock" "$@" 2>"$folder/err" &
    pid=$!
}
# Sets $second to the child of $pid.
find_second() {
    second=$(grep -ls "^PPid:.$pid\$" /proc/[0-9]*/status | cut -d/ -f3) || true # other processes may end meanwhile
}
# ends <what> <exit code> [<part of its message>]
ends() {
    local limit=$((SECONDS + 100))
    until gone "$pid"; do
        ((SECONDS < limit)) || fail "$1 does not end: $(cat "$folder/err" "$folder/screen" 2>/dev/null)"
        sleep 0.02
    done
    code=0
    wait "$pid" || code=$?
    expect "exit code of $1 ($(<"$folder/err"))" "$code" "$2"
    expect_part "message of $1" "$(<"$folder/err")" "${3-}"
}

# A command that ignores TERM, as does its child, $folder/child, which writes down the time again and again: $folder/alive.
stubborn=(bash -c "trap '' TERM; echo \$PPID >'$folder/supervisor'
    (echo \$BASHPID >'$folder/child'; while :; do echo \$EPOCHREALTIME; sleep 0.02; done) >>'$folder/alive'; :")
start_stubborn() { # <ttl in seconds>
    ttl=$1
    rm -f "$folder/alive"
    start --ttl "${ttl}s" job -- "${stubborn[@]}"
    eventually there alive
}
renewed_no_more() { last_renewal=$EPOCHREALTIME; }
# The command did not outlive its lease: by no more than what a busy machine once let its child wait.
ended_in_time() {
    gone "$(<"$folder/child")" || fail 'the child of the command lives on'
    awk -v end="$last_renewal" -v ttl="$ttl" '
        NR > 1 && $1 - last > longest { longest = $1 - last }
        { last = $1 }
        END { late = last - end - ttl; if (late > longest) { print late " s too late"; exit 1 } }' "$folder/alive" >&2 ||
        fail 'the command outlived its lease'
}

# "${listener[@]}" <signal to report> <signal to end at>: writes its parent to $folder/supervisor when it is ready, and exits with 3.
# Not bash: on a busy machine, bash 5.2 now and then does not run a trap.
cat >"$folder/listener" <<'PERL'
my ($file, $reported, $last) = @ARGV;
$| = 1;
$SIG{$reported} = sub { print "heard $reported\n" };
$SIG{$last} = sub { print "heard $last\n"; exit 3 };
open my $ready, '>', $file or die;
print $ready getppid, "\n";
close $ready;
select undef, undef, undef, 0.02 while 1;
PERL
listener=(perl "$folder/listener" "$folder/supervisor")
# "${sleeper[@]}": writes $folder/begun and sleeps. A shell that starts sleep(1) can miss a Ctrl-C that comes just then.
sleeper=(perl -e 'open my $file, ">", shift; syswrite $file, "\n"; sleep 30' "$folder/begun")

# What is started from now on cannot write its messages, until somebody reads from descriptor 8.
block_stderr() {
    rm "$folder/err"
    mkfifo "$folder/err"
    exec 8<>"$folder/err"
    dd if=/dev/zero of="$folder/err" bs=4096 oflag=nonblock 2>"$folder/dd" || true # until the pipe is full
}

# A terminal: what is written to descriptor 9 is typed there.
open_terminal() {
    mkfifo "$folder/keys"
    # (What a script starts in the background is deaf to Ctrl-C by default. Without exec, there could be a shell that dies of it.)
    env --default-signal script -qec "exec $1" /dev/null <"$folder/keys" >"$folder/screen" 2>&1 &
    pid=$!
    exec 9>"$folder/keys"
}

case $2 in
exclusion)
    start_server
    for _ in {1..8}; do
        "$with_lock" job -- sh -c "echo in \$DISTLOCK_FENCE; sleep 0.01; echo out \$DISTLOCK_FENCE" >>"$folder/log_of_all" &
        pids+=($!)
    done
    wait "${pids[@]}"
    expect 'lines' "$(wc -l <"$folder/log_of_all")" 16
    awk 'NR % 2 { if ($1 != "in" || $2 <= last) exit 1; last = $2 }
         NR % 2 == 0 && ($1 != "out" || $2 != last) { exit 1 }' "$folder/log_of_all" ||
        fail "not one after the other: $(<"$folder/log_of_all")"
    run "$with_lock" job -- "$with_lock" --wait 20ms job -- true
    expect 'exit code of one within another' "$code" 1
    expect_part 'its message' "$err" 'may wait for ever'
    run "$with_lock" job -- "$with_lock" --url "unix://$folder/nothing" --wait 20ms job -- true
    [[ $err != *'may wait for ever'* ]] || fail 'a server that is down was taken for the outer with_lock'
    run "$with_lock" --shared job -- "$with_lock" --shared job -- true
    expect 'exit code and output of a reader within another' "$code$err" 0
    run "$with_lock" job -- "$with_lock" --wait 20ms --shared job -- true
    expect_part 'the message of a reader within a writer' "$err" 'may wait for ever'
    ;;
fair)
    start_server
    start job -- sh -c "echo >'$folder/begun'; until [ -e '$folder/go' ]; do sleep 0.02; done"
    eventually there begun
    for i in 1 2 3; do
        "$with_lock" --fair job -- sh -c "echo $i >>'$folder/order'" &
        pids+=($!)
        queued() { [[ $(cli zcard job:distlock.waiting{job}) == "$i" ]]; }
        eventually queued
    done
    touch "$folder/go"
    wait "${pids[@]}"
    expect 'order' "$(tr '\n' ' ' <"$folder/order")" '1 2 3 '
    ;;
exit_codes)
    start_server
    run "$with_lock" job -- sh -c 'exit 7'
    expect 'exit code of the command' "$code" 7
    run "$with_lock" job -- sh -c 'kill -KILL $$'
    expect 'exit code of a killed command' "$code" 137
    run "$with_lock" job -- "$folder"
    expect 'exit code of a folder' "$code" 126
    expect_part 'message about a folder' "$err" "$folder: Permission denied"
    run "$with_lock" job -- "$folder/nothing"
    expect 'exit code of nothing' "$code" 127
    expect_part 'message about nothing' "$err" "$folder/nothing: No such file"
    run env --ignore-signal=CHLD "$with_lock" job -- sh -c 'exit 7'
    expect 'exit code where nobody wants to know of ended children' "$code" 7
    lock_is_free || fail 'the lock is still taken'

    cli set job "somebody's" >"$folder/set"
    for patience in -n --nonblock '--wait 0' '--wait 300ms' '-w 300ms --fair'; do
        read -ra words <<<"$patience"
        run "$with_lock" "${words[@]}" job -- touch "$folder/ran"
        expect "output and exit code of $patience" "$out$err$code" 1
    done
    cli client pause 800 >"$folder/pause"
    run "$with_lock" --wait 300ms job -- touch "$folder/ran"
    expect 'output and exit code where the server answers after the deadline' "$out$err$code" 1
    run "$with_lock" -n -E 0 job -- touch "$folder/ran"
    expect 'exit code with -E 0' "$code" 0
    run "$with_lock" -n -E 010 job -- touch "$folder/ran"
    expect 'exit code with -E 010, which is not octal' "$code" 10
    run "$with_lock" -n -E 0x10 job -- touch "$folder/ran"
    expect 'exit code with -E 0x10' "$code" 16
    [[ ! -e $folder/ran ]] || fail 'it ran without the lock'

    cli del job >"$folder/del"
    run "$with_lock" --min-hold 20s job -- true
    expect 'exit code and output with --min-hold' "$code$err" 0
    run "$with_lock" -n job -- true
    expect 'exit code where the lock stays taken' "$code" 1

    # A machine that cannot run the command leaves the job to the others.
    for kind in --fair --shared --permits=1; do
        run "$with_lock" "$kind" --min-hold 20s missing -- "$folder/no-such-command"
        expect "exit code and key with $kind after a command that was not found" "$code $(cli exists missing)" '127 0'
    done
    run "$with_lock" --min-hold 20s missing -- "$folder"
    expect 'exit code and key after a command that cannot be run' "$code $(cli exists missing)" '126 0'
    # The same if nobody reads its message any more.
    exec 8> >(:)
    wait $!
    code=0
    "$with_lock" --min-hold 20s missing -- "$folder/no-such-command" 2>&8 || code=$?
    exec 8>&-
    expect 'exit code and key after a command that was not found, with a broken pipe' "$code $(cli exists missing)" '127 0'
    # It needs no second connection for that.
    cli config resetstat >"$folder/reset"
    run "$with_lock" --min-hold 20s missing -- "$folder"
    expect_part 'connections of with_lock and redis-cli' "$(cli info stats)" $'total_connections_received:2\r'
    run "$with_lock" --min-hold 20s missing -- sh -c 'exit 127'
    expect 'exit code and key after a command that has run, and ended with 127' "$code $(cli exists missing)" '127 1'
    ;;
together)
    start_server
    # Each runs another one meanwhile.
    run "$with_lock" --shared job -- "$with_lock" -n --shared job -- "$with_lock" -n job -- touch "$folder/ran"
    expect 'exit code and output of a writer beside two readers' "$code$err" 1
    run "$with_lock" job -- "$with_lock" -n --shared job -- touch "$folder/ran"
    expect 'exit code and output of a reader beside a writer' "$code$err" 1
    run "$with_lock" --permits 2 gpu -- "$with_lock" -n --permits 2 gpu -- "$with_lock" -n --permits 2 gpu -- touch "$folder/ran"
    expect 'exit code and output of the third for two permits' "$code$err" 1
    [[ ! -e $folder/ran ]] || fail 'it ran without the lock'
    run "$with_lock" --permits 2 gpu -- "$with_lock" -n --permits 3 gpu -- "$with_lock" --permits 3 gpu -- \
        sh -c 'echo "$DISTLOCK_KEY,$DISTLOCK_FENCE"'
    expect 'output of the third for three permits' "$out" gpu,
    run "$with_lock" --permits 2 gpu -- "$with_lock" --inspect gpu
    expect_part 'who holds a permit' "$out" "held by $HOSTNAME:"
    lock_is_free || fail 'the lock is still taken'
    ;;
command)
    start_server
    # Arguments arrive as they are, and nothing else changes for the command.
    run "$with_lock" job -- printf '<%s>' '[a,b]' -- --help '' 'two words'
    expect 'arguments' "$out" '<[a,b]><--><--help><><two words>'
    run "$with_lock" job -- sh -c 'echo $DISTLOCK_KEY $DISTLOCK_FENCE'
    [[ $out =~ ^job\ [0-9]{10,}$ ]] || fail "environment: $out"
    run "$with_lock" '[[aabb]]' -- printenv DISTLOCK_KEY
    expect 'key in brackets' "$out" '[[aabb]]'
    state() { "$@" sh -c 'ls /proc/self/fd; grep Sig[BIC] /proc/self/status'; }
    trap '' HUP # as nohup does
    run state env
    wanted=$out
    run state "$with_lock" job --
    expect 'descriptors and signals' "$out" "$wanted"
    out=$(echo piped | "$with_lock" job -- cat)
    expect 'standard input' "$out" piped
    # Who closes the door does not kill the party.
    "$with_lock" job -- sh -c "sleep 30 >/dev/null 2>&1 & echo \$! >'$folder/daemon'"
    daemon=$(<"$folder/daemon")
    ! gone "$daemon" || fail 'a daemon has ended with the command that started it'
    kill "$daemon"
    ;;
inspect)
    start_server
    run "$with_lock" --inspect job
    expect 'free' "$code $out" '1 free'
    run bash -c '"$0" --inspect job >/dev/full' "$with_lock"
    expect 'a full disk' "$code $err" '125 with_lock: cannot write to the standard output'
    run "$with_lock" job -- "$with_lock" --inspect job
    expect 'exit code' "$code" 0
    [[ $out =~ ^held\ by\ $HOSTNAME:[0-9]+,\ for\ [23][0-9]\ s\ more\ unless\ renewed$ ]] || fail "inspect: $out"
    run "$with_lock" --min-hold 30s often -- true
    run "$with_lock" --inspect often
    [[ $out =~ ^released,\ but\ kept\ by\ --min-hold\ for\ [23][0-9]\ s\ more$ ]] || fail "inspect after the job: $out"
    cli set job "$(printf 'secret')" >"$folder/set"
    run "$with_lock" --inspect job
    expect 'a lock that is not ours' "$code $out" '0 held by an owner without a name, without an end'
    cli set job "$(printf '%032d|\033[2Jx' 0)" >"$folder/set"
    run "$with_lock" --inspect job
    expect_part 'a label with commands for the terminal' "$out" 'held by ?[2Jx,'
    cli del job >"$folder/del"
    cli lpush job 1 >"$folder/push"
    run "$with_lock" --inspect job
    expect 'exit code for a list' "$code" 125
    expect_part 'message about a list' "$err" WRONGTYPE
    ;;
signals)
    start_server
    for signal in TERM INT HUP QUIT USR1 ALRM PIPE XCPU PWR ABRT RTMIN RTMAX; do
        rm -f "$folder/supervisor"
        # bash starts what is in the background with INT and QUIT ignored.
        env --default-signal "$with_lock" job -- "${listener[@]}" "$signal" "$signal" >"$folder/got" &
        pid=$!
        eventually there supervisor
        kill -s "$signal" "$pid"
        ends "a command that heard $signal" 3
        expect 'what it heard' "$(<"$folder/got")" "heard $signal"
        lock_is_free || fail "the lock is still taken after $signal"
    done

    # A shell cannot tell this from death by INT.
    run perl -e 'system @ARGV; print $?' "$with_lock" job -- sh -c 'exit 130'
    expect 'status after a command with the exit code 130' "$out" $((130 * 256))

    # The command ends while with_lock is suspended. The lock does not stay for its ttl.
    is_suspended() { [[ $(awk '{ print $3 }' "/proc/$1/stat") == T ]]; }
    rm -f "$folder/begun"
    start --ttl 5min job -- sh -c "echo >'$folder/begun'; until [ -e '$folder/go' ]; do sleep 0.02; done"
    eventually there begun
    kill -STOP "$pid"
    eventually is_suspended "$pid"
    touch "$folder/go"
    eventually lock_is_free
    ends 'a command beside a suspended with_lock' 0
    expect 'its message' "$(<"$folder/err")" ''

    # If both processes are suspended, nobody knows when the command has ended.
    rm "$folder/begun" "$folder/go"
    start --ttl 3s job -- sh -c "echo \$PPID >'$folder/begun'; until [ -e '$folder/go' ]; do sleep 0.02; done"
    eventually there begun
    kill -STOP "$pid"
    eventually is_suspended "$pid" # or it would wake the other one
    kill -STOP "$(<"$folder/begun")"
    eventually is_suspended "$(<"$folder/begun")"
    touch "$folder/go"
    eventually lock_is_free
    kill -CONT "$pid"
    ends 'a command that nobody has watched' 0 'it ran out while with_lock was suspended'

    # What the command was waiting for does not go on without it.
    start_with_child() { # <what the command does first>
        rm -f "$folder/child"
        start job -- sh -c "$1; sleep 30 & echo \$! >'$folder/child'; wait; wait"
        eventually there child
    }
    ends_with_child() {
        ends "$1" 143
        gone "$(<"$folder/child")" || fail "the child of $1 goes on without the lock"
    }
    start_with_child :
    kill -TERM "$pid"
    ends_with_child 'a command that TERM has ended'

    start_with_child "trap 'exit 143' TERM"
    kill -TERM "$pid"
    ends_with_child 'a command that has answered TERM with its exit code'

    start_with_child "trap 'exit 1' TERM"
    kill -TERM "$pid"
    ends 'a command that has answered TERM with another exit code' 1
    gone "$(<"$folder/child")" || fail 'its child goes on without the lock'

    start_with_child "trap 'echo >\"$folder/termed\"' TERM; trap 'exit 143' HUP"
    kill -TERM "$pid"
    eventually there termed
    kill -HUP "$pid"
    ends_with_child 'a command that has answered TERM only after another signal'

    # With a pause after each child that has ended, with_lock would give up before the last one.
    start_with_child 'for _ in $(seq 1100); do sleep 60 & done'
    kill -TERM "$pid"
    ends_with_child 'a command with many children'
    expect 'the message about many children' "$(<"$folder/err")" ''

    # A signal to the whole process group, as from a terminal, can end the command before with_lock has passed it on.
    start_with_child "trap 'exit 143' TERM; echo \$PPID \$\$ >'$folder/group'"
    read -ra group <"$folder/group"
    kill -TERM "${group[@]}"
    ends_with_child 'a command that has got TERM directly'

    is_stopped() { [[ $(<"/proc/$(<"$folder/child")/status") == *'T (stopped)'* ]]; }
    for signal in TERM HUP; do
        rm "$folder/child"
        start job -- sh -c "trap : $signal; sh -c 'echo \$\$ >$folder/child; kill -STOP \$\$'; exit 3"
        eventually there child
        eventually is_stopped
        kill -"$signal" "$pid"
        eventually lock_is_free
        ends "a command whose child has stopped itself, after $signal" 3
    done

    # While it waits for the lock.
    for flags in '' --fair '--wait 1h'; do
        read -ra words <<<"$flags"
        cli set job "somebody's" >"$folder/set"
        start "${words[@]}" job -- touch "$folder/ran"
        waits() { [[ $(cli info commandstats) == *cmdstat_${1}:* ]]; }
        eventually waits blpop
        kill -TERM "$pid"
        ends "with_lock $flags that TERM has ended while it waited" 143
        cli config resetstat >"$folder/reset"
    done
    [[ ! -e $folder/ran ]] || fail 'it ran without the lock'
    ;;
nested)
    start_server
    code=0
    DISTLOCK_KEY=job "$with_lock" job -- true 2>&- || code=$?
    expect 'exit code after a warning to a closed stderr' "$code" 0
    # The outer one has to kill a step that ignores TERM. The inner one still releases its lock.
    start --ttl 4s outer -- sh -c '"$@"; :' - "$with_lock" --ttl 1h job -- "${stubborn[@]}"
    eventually there alive
    kill -TERM "$pid"
    ends 'a script with an inner with_lock' 143
    gone "$(<"$folder/child")" || fail 'the step goes on'
    lock_is_free || fail 'the inner lock is still taken'

    # The same if the outer one's second process is killed.
    rm "$folder/alive"
    start outer -- sh -c 'echo $PPID >"$0"; "$@"; :' "$folder/second" "$with_lock" --ttl 1h job -- "${stubborn[@]}"
    eventually there alive
    kill -KILL "$(<"$folder/second")"
    ends 'a script whose supervisor is killed' 125
    gone "$(<"$folder/child")" || fail 'the step goes on without a supervisor'
    lock_is_free || fail 'the inner lock is still taken after the outer supervisor was killed'

    # The same if it runs from another file, as after an update.
    rm "$folder/alive"
    cp "$with_lock" "$folder/with_lock"
    start --ttl 4s outer -- sh -c '"$@"; :' - "$folder/with_lock" --ttl 1h job -- "${stubborn[@]}"
    eventually there alive
    rm "$folder/with_lock"
    kill -TERM "$pid"
    ends 'a script with another copy of with_lock' 143
    lock_is_free || fail 'the lock of the other copy is still taken'

    # One that still waits must not start its command any more, even if it ignores TERM. It leaves the line, and is not killed in it.
    cli set job "somebody's" px 60000 >"$folder/set"
    start --ttl 2s outer -- sh -c 'trap "" TERM; "$@"; :' - "$with_lock" job -- true
    is_in_line() { [[ $(cli exists 'job:distlock.waiting{job}') == 1 ]]; }
    eventually is_in_line
    cli del outer >"$folder/del"
    ends 'a script whose inner with_lock waits' 124
    ! is_in_line || fail 'the inner one has waited until it was killed'
    cli del job >"$folder/del"

    # If the second process is suspended, the wait can still be ended.
    cli set job "somebody's" px 60000 >"$folder/set"
    start job -- true
    eventually is_in_line
    find_second
    kill -STOP "$second"
    kill -TERM "$pid"
    ends 'a waiter whose supervisor is suspended' 143

    # It is also woken if signals for the command have filled its socket.
    cli del job >"$folder/del"
    start job -- sh -c 'trap "" USR1; touch "$0"; while [ -e "$0" ]; do sleep 0.05; done' "$folder/deaf"
    eventually test -e "$folder/deaf"
    find_second
    for _ in {1..2000}; do
        kill -STOP "$second"
        kill -USR1 "$pid"
        (:) # gives up the processor, or the signals would merge
    done
    rm "$folder/deaf"
    ends 'an owner whose suspended supervisor gets many signals' 0

    # If the second process is killed during the wait, nothing runs, so --min-hold does not count.
    cli set job "somebody's" px 60000 >"$folder/set"
    start --ttl 1h --min-hold 1h job -- true
    eventually is_in_line
    find_second
    kill -KILL "$second"
    eventually grep -q '^State:.Z' "/proc/$second/status"
    cli del job >"$folder/del"
    ends 'a waiter whose supervisor is killed' 125 'the command is not started'
    lock_is_free || fail 'the lock is kept for a command that never ran'

    # Many programs take a second TERM for "do not clean up". This one is behind a shell that neither dies of TERM nor passes it on.
    start --ttl 8s outer -- sh -c '"$@"; :' - "$with_lock" --ttl 1h job -- sh -c 'trap : TERM; "$@"; :' - \
        perl -e '$SIG{TERM} = sub { print "TERM\n" }; $| = 1; print "ready\n"; sleep 1 while 1' >"$folder/heard"
    eventually there heard
    kill -TERM "$pid"
    ends 'a script whose inner command counts its signals' 143
    expect 'how often it got TERM' "$(grep -c TERM "$folder/heard")" 1

    # The inner one does not know of what a script has started before it became with_lock.
    rm "$folder/heard"
    start --ttl 4s outer -- sh -c 'perl -e "$1" & shift; exec "$@"' - \
        '$SIG{TERM} = sub { print "TERM\n"; exit }; $| = 1; print "ready\n"; sleep 1 while 1' \
        "$with_lock" job -- sleep 99 >"$folder/heard"
    eventually there heard
    is_inner_locked() { ! lock_is_free; }
    eventually is_inner_locked
    cli del outer >"$folder/del"
    ends 'a script that has become an inner with_lock' 124
    expect_part 'what its worker has heard' "$(<"$folder/heard")" TERM
    ;;
killed)
    start_server
    start_stubborn 9 # long enough for a busy machine to renew it until then
    kill -KILL "$pid"
    renewed_no_more
    ends 'a killed with_lock' 137
    eventually gone "$(<"$folder/supervisor")"
    ended_in_time

    # The supervisor releases the lock, whatever its kind, and keeps to --min-hold.
    kill_holder() { # <option>...
        rm -f "$folder/supervisor"
        start --ttl 1h "$@" job -- "${listener[@]}" TERM TERM >"$folder/got"
        eventually there supervisor
        kill -KILL "$pid"
        ends "a killed with_lock $*" 137
        eventually gone "$(<"$folder/supervisor")"
    }
    for kind in --fair --shared --permits=2; do
        kill_holder "$kind"
        lock_is_free || fail "the lock is still taken with $kind"
    done
    kill_holder --min-hold 10min
    left=$(cli pttl job)
    ((left > 500000 && left <= 600000)) || fail "$left ms are left of --min-hold"
    cli del job >"$folder/del"

    # It tries again if the server refuses, and says so if that does not end.
    for ends_well in true false; do
        rm -f "$folder/supervisor"
        start --ttl 1h job -- "${listener[@]}" TERM TERM >"$folder/got"
        eventually there supervisor
        cli config set min-replicas-to-write 1 >"$folder/set"
        kill -KILL "$pid"
        if $ends_well; then eventually refused_often; else eventually gone "$(<"$folder/supervisor")"; fi
        cli config set min-replicas-to-write 0 >"$folder/set"
        if $ends_well; then eventually lock_is_free; fi
        eventually gone "$(<"$folder/supervisor")"
    done
    ends 'a killed with_lock whose release is refused' 137 'the lock may stay taken until its ttl is over'
    cli del job >"$folder/del"

    # It does not release the lock while the command lives.
    start_stubborn 20
    kill -KILL "$pid"
    ends 'a killed with_lock' 137
    eventually lock_is_free
    gone "$(<"$folder/child")" || fail 'the lock was released before the command had ended'
    eventually gone "$(<"$folder/supervisor")"

    start_stubborn 9
    kill -KILL "$(<"$folder/supervisor")"
    renewed_no_more
    ends 'with_lock whose supervisor was killed' 125
    ended_in_time
    ;;
deleted | taken | outage)
    # lose <message> <ttl> <command>...: the command is ended when this happens to the server.
    lose() {
        start_stubborn "$2"
        "${@:3}" >"$folder/lose"
        renewed_no_more
        ends "a command whose lock was lost by $3" 124 "with_lock: lock \"job\" at unix:$folder/socket: $1"
        ended_in_time
    }
    start_server
    case $2 in
    deleted)
        lose 'the lock is gone from the server' 9 cli del job
        suspend_supervisor_and_delete() { kill -STOP "$(<"$folder/supervisor")" && cli del job; }
        lose 'the lock is gone from the server' 9 suspend_supervisor_and_delete
        ;;
    taken) lose 'somebody else has the lock' 9 cli set job "somebody's" ;;
    outage)
        lose 'the lock could not be renewed in time' 4 cli config set min-replicas-to-write 1
        expect_part "the server's reason" "$(<"$folder/err")" NOREPLICAS
        cli config set min-replicas-to-write 0 >/dev/null
        eventually lock_is_free
        lose 'the lock could not be renewed in time' 3 kill -STOP "$server"
        kill -CONT "$server"
        eventually lock_is_free
        lose 'the lock could not be renewed in time' 3 kill -KILL "$server"
        expect_part 'the warning' "$(<"$folder/err")" 'may stay taken'
        ;;
    esac
    ;;
renewed_unheard)
    # A renewal whose answer was lost has moved the key's end. So the release goes on after the lease has ended by our clock.
    # If it then finds the next owner, nobody can tell what has freed the key. But there is no need to warn of the ttl.
    start_server
    lease_is_over() { [[ $(cli exists lease) == 0 ]]; }
    for next in 'exists job' 'set job next'; do
        rm -f "$folder/runs"
        start --ttl 5s job -- sh -c "echo >$folder/runs; exec sleep 100"
        eventually there runs
        printf '%s\n' multi 'pexpire job 600000' 'set lease 1 px 5500' 'config set min-replicas-to-write 1' exec | cli >"$folder/multi"
        eventually lease_is_over
        printf '%s\n' 'config set min-replicas-to-write 0' "$next" | cli >"$folder/next"
        ends 'a command whose renewals fail' 124
        lock_is_free || [[ $(cli get job) == next ]] || fail 'the key has stayed'
        expect_part "the message after $next" "$(<"$folder/err")" 'the lease is over by now'
    done
    ;;
hidden)
    # With hidepid, /proc does not list a program that its user may run but not read.
    unshare --mount mount -t proc -o hidepid=2 proc /proc 2>"$folder/unshare" || exit 77 # it takes root
    start_server
    cp "$with_lock" /bin/sh "$folder"
    chmod 711 "$folder" "$folder/sh"
    chmod 777 "$folder/socket"
    unshare --mount sh -c 'mount -t proc -o hidepid=2 proc /proc && exec setpriv --reuid 65534 --regid 65534 --clear-groups "$@"' - \
        "$folder/with_lock" --ttl 3s job -- "$folder/sh" -c 'sleep 100 & echo $!; wait' >"$folder/child" 2>"$folder/err" &
    pid=$!
    eventually there child
    cli del job >"$folder/del"
    ends 'a hidden command' 124 'the lock is gone from the server'
    [[ $(<"$folder/err") != *'cannot be killed'* ]] || fail 'the command was not found'
    gone "$(<"$folder/child")" || fail 'its child goes on without the lock'
    ;;
others)
    # A look at each process of a large machine takes so long that the command would outlive its lease.
    [[ -e /proc/$$/task/$$/children ]] && strace -o /dev/null true || exit 77
    start_server
    # LeakSanitizer does not work under ptrace.
    ASAN_OPTIONS=detect_leaks=0 strace -f -e trace=%file -o "$folder/files" "$with_lock" --ttl 6s job -- "${stubborn[@]}" 2>"$folder/err" &
    pid=$!
    eventually there alive
    cli del job >"$folder/del"
    ends 'a command whose lock was deleted' 124
    grep -q "\"/proc/$(<"$folder/child")/" "$folder/files" || fail 'strace has not seen the search'
    ! grep "\"/proc/$server/" "$folder/files" || fail 'it has looked at a process that is not ours'
    ;;
full_stderr)
    # The command is ended even if nobody reads our messages.
    start_server
    block_stderr
    for victim in lock supervisor; do
        start_stubborn 4
        if [[ $victim == lock ]]; then cli del job >"$folder/del"; else kill -KILL "$(<"$folder/supervisor")"; fi
        eventually lock_is_free
        eventually gone "$(<"$folder/child")"
        kill -KILL "$pid" "$(<"$folder/supervisor")" 2>"$folder/kill" || true
    done
    # The lock is released if the command cannot be started, although the message about that is not written yet.
    cli flushall >"$folder/del"
    start --ttl 1h job -- "$folder/no-such-command" 8<&-
    has_been_granted() { [[ $(cli keys '*fence*') != '' ]]; }
    eventually has_been_granted
    eventually lock_is_free
    kill -KILL "$pid"
    # Nor is the lock renewed after the command was ended.
    start --ttl 4s job -- sh -c "echo \$PPID >'$folder/supervisor'; echo \$\$ >'$folder/command'; exec sleep 100" 8<&-
    eventually there command
    kill -STOP "$server"
    eventually gone "$(<"$folder/command")"
    kill -CONT "$server"
    eventually lock_is_free
    kill -KILL "$pid" "$(<"$folder/supervisor")"
    ;;
few_files)
    # The command could not be found in /proc, and so could not be ended. One of these limits leaves just enough to get the lock.
    ! has_ubsan "$with_lock" || exit 77
    start_server
    for limit in {4..9}; do
        rm -f "$folder/begun"
        (ulimit -Sn "$limit" && exec "$with_lock" --ttl 3s job -- bash -c "ulimit -Sn 99; echo \$\$ >'$folder/begun'; exec sleep 99") 2>"$folder/err" &
        pid=$!
        has_begun_or_failed() { there begun || gone "$pid"; }
        eventually has_begun_or_failed
        cli del job >"$folder/del"
        wait "$pid" || true
        [[ $(<"$folder/err") != *'cannot be killed'* ]] || fail "the command was not found with $limit files"
    done
    there begun || fail 'nine files are not enough'
    ;;
no_queued_signals)
    start_server
    (ulimit -Si 0 && exec "$with_lock" job -- true) 2>"$folder/err" &
    pid=$!
    ends 'with_lock that cannot queue a signal' 0
    ;;
blip)
    # The server refuses the first few attempts to release the lock.
    start_server
    start --ttl 1h job -- redis-cli -s "$folder/socket" config set min-replicas-to-write 1
    eventually refused_often
    cli config set min-replicas-to-write 0 >"$folder/set"
    ends 'a command whose release was late' 0
    lock_is_free || fail 'the lock is still taken'

    # Signals do not make it give up: one request to stop often arrives twice.
    cli config resetstat >"$folder/reset"
    start --ttl 1h job -- redis-cli -s "$folder/socket" config set min-replicas-to-write 1
    eventually refused_often
    for signal in HUP TERM; do
        kill "-$signal" "$pid"
        cli config resetstat >"$folder/reset"
        eventually refused_often
    done
    cli config set min-replicas-to-write 0 >"$folder/set"
    ends 'a command whose release got TERM' 0
    lock_is_free || fail 'the lock is still taken after TERM'

    # After KILL, the supervisor goes on with the release.
    cli config resetstat >"$folder/reset"
    start --ttl 1h job -- redis-cli -s "$folder/socket" config set min-replicas-to-write 1
    eventually refused_often
    kill -KILL "$pid"
    ends 'a with_lock that was killed during its release' 137
    cli config set min-replicas-to-write 0 >"$folder/set"
    eventually lock_is_free

    # Neither a suspension nor the supervisor's death changes the release, the exit code, or what the command has left running.
    for victim in first second; do
        cli config resetstat >"$folder/reset"
        start --ttl 1h job -- sh -c "sleep 30 & echo \$! >'$folder/left'; redis-cli -s '$folder/socket' config set min-replicas-to-write 1; exit 7"
        eventually refused_often
        find_second
        if [[ $victim == first ]]; then kill -STOP "$pid"; else kill -KILL "$second"; fi
        cli config set min-replicas-to-write 0 >"$folder/set"
        eventually lock_is_free
        ends "a with_lock whose $victim process got a signal during the release" 7
        kill "$(<"$folder/left")" || fail 'what the command had left running was ended'
    done

    # --min-hold does not count for a late release of a command that could not be started. Its release needs PEXPIRE, and the grant does not.
    cli config resetstat >"$folder/reset"
    cli acl setuser default -pexpire >"$folder/set"
    start -n --min-hold 1h --ttl 1h job -- "$folder/no-such-command"
    eventually refused_often ERR
    lock_is_free && fail 'the lock was not granted'
    cli acl setuser default +pexpire >"$folder/set"
    eventually gone "$pid"
    lock_is_free || fail 'the lock is still taken after a command that was not found'
    ;;
undo)
    # The attempt gets no answer, and the first signal comes only while it is being undone.
    start_server
    logins_over() { [[ $(cli info commandstats) =~ client\|info:calls=([0-9]+) ]] && ((BASH_REMATCH[1] > $1)); }
    [[ $(cli info server) != *redis_version:6* ]] || exit 77 # a pause holds up its logins too
    cli client pause 100000 write >"$folder/pause"
    start -n job -- true
    eventually there err
    for signal in HUP TERM; do # a hang-up or a wrapper can send several
        kill -"$signal" "$pid"
        cli config resetstat >"$folder/pause"
        eventually logins_over 0
    done
    cli client unpause >"$folder/pause"
    ends 'an undo that got TERM' 125 'no reply in time'
    [[ $(<"$folder/err") != *'may stay taken'* ]] || fail 'the undo was given up'
    lock_is_free || fail 'the lock is still taken'

    # The second Ctrl-C ends it, also if both come before it begins.
    cli config resetstat >"$folder/pause"
    cli client pause 100000 write >"$folder/pause"
    open_terminal "'$with_lock' -n job -- true"
    for logins in 0 1; do
        eventually logins_over "$logins"
        printf '\003' >&9
    done
    ends 'an undo that got Ctrl-C twice' 130
    expect_part 'its warning' "$(<"$folder/screen")" 'may stay taken'
    ! logins_over 5 || fail 'it went on with the undo'
    exec 9>&-
    rm "$folder/keys"

    # Ctrl-Z does not suspend it.
    open_terminal 'bash --norc -i'
    echo "'$with_lock' -n job -- true 2>'$folder/error'; exit" >&9
    eventually there error
    printf '\032' >&9
    cli config resetstat >"$folder/pause"
    eventually logins_over 1
    cli client unpause >"$folder/pause"
    ends 'an undo that got Ctrl-Z' 125
    cli client pause 100000 write >"$folder/pause"

    # The undo goes on while nobody reads the error.
    cli config resetstat >"$folder/pause"
    block_stderr
    start -n job -- true 8<&-
    eventually logins_over 4
    ;;
unnoticed)
    # The command has ended before anybody noticed.
    start_server
    run "$with_lock" job -- redis-cli -s "$folder/socket" del job
    expect 'exit code' "$code" 0
    expect_part 'message after a loss' "$err" 'it was lost before the command ended'
    run "$with_lock" job -- sh -c "redis-cli -s '$folder/socket' del job; exit 124"
    expect_part 'message after a command with the exit code of timeout' "$err" 'it was lost before the command ended'
    run "$with_lock" job -- kill -KILL "$server"
    expect 'exit code' "$code" 0
    expect_part 'message after a release without an answer' "$err" 'the lock may stay taken until its ttl is over'
    ;;
terminal)
    start_server
    # Ctrl-C arrives once; what is typed arrives.
    open_terminal "'$with_lock' job -- sh -c 'read line; echo \$line >$folder/read; exec \"\$@\"' - ${listener[*]@Q} INT TERM"
    echo something >&9
    eventually there supervisor
    printf '\003' >&9
    interrupted() { grep -q 'heard INT' "$folder/screen"; }
    eventually interrupted
    # To the supervisor's parent: a second INT would have gone the same way, and before this.
    kill -TERM "$(awk '{ print $4 }' "/proc/$(<"$folder/supervisor")/stat")"
    ends 'a command at a terminal' 3
    expect 'what it has read' "$(<"$folder/read")" something
    expect 'how often it was interrupted' "$(grep -c 'heard INT' "$folder/screen")" 1
    exec 9>&-
    rm "$folder/keys"

    # The terminal does not reach a command in a process group of its own.
    open_terminal "'$with_lock' job -- setsid bash -c '\"\$@\"; :' - ${sleeper[*]@Q}"
    eventually there begun
    printf '\003' >&9
    ends 'a command in its own process group' 130
    exec 9>&-
    rm "$folder/keys" "$folder/begun"

    # An interactive shell takes the terminal for itself. The script gets it back, with its echo, when that shell is killed.
    for lost in lock supervisor; do
        open_terminal "sh -c \"'$with_lock' --ttl 2s job -- bash --norc -i; stty -a >'$folder/modes'; read line; exit \\\$line\""
        echo "echo \$PPID >'$folder/shell'" >&9
        eventually there shell
        if [[ $lost == lock ]]; then cli del job >/dev/null; else kill -KILL "$(<"$folder/shell")"; fi
        eventually there modes
        expect_part 'the modes of the terminal' "$(<"$folder/modes")" ' echo '
        echo 7 >&9
        ends "a script that reads after a lost $lost" 7
        exec 9>&-
        rm "$folder/keys" "$folder/shell" "$folder/modes"
    done

    # A script stops at Ctrl-C, as without with_lock.
    open_terminal "bash -c '\"\$@\"; echo >$folder/went_on' - '$with_lock' job -- ${sleeper[*]@Q}"
    eventually there begun
    printf '\003' >&9
    ends 'a script' 130
    ! there went_on || fail 'the script went on after Ctrl-C'
    lock_is_free || fail 'the lock is still taken'
    ;;
suspended)
    start_server
    open_terminal 'bash --norc -i'
    # Ctrl-Z for a moment, and for too long.
    cat >&9 <<KEYS
'$with_lock' --ttl 6s job -- sh -c 'echo >"$folder/begun"; until [ -e "$folder/go" ]; do sleep 0.02; done'
KEYS
    eventually there begun
    printf '\032' >&9
    echo "echo \$? >'$folder/stopped'; touch '$folder/go'; fg; echo \$? >'$folder/done'" >&9
    eventually there done
    expect 'exit codes' "$(cat "$folder/stopped" "$folder/done" | tr '\n' ' ')" '148 0 '

    rm "$folder/done"
    echo "'$with_lock' --ttl 6s job -- ${stubborn[*]@Q}" >&9
    eventually there alive
    printf '\032' >&9
    ended() { grep -q 'the lock could not be renewed in time, so the command is ended' "$folder/screen"; }
    eventually ended
    has_exited() { echo jobs >&9 && grep -q 'Exit 124' "$folder/screen"; } # without fg
    eventually has_exited

    # In the background, a message does not suspend it before the release.
    echo "stty tostop; '$with_lock' --ttl 1h job -- '$folder/no-such-command' &" >&9
    has_given_up() { echo jobs >&9 && grep -q 'Exit 127' "$folder/screen"; }
    eventually has_given_up
    lock_is_free || fail 'the lock is still taken after a message in the background'
    echo exit >&9
    ;;
installed)
    build=$(dirname "$with_lock")/..
    cmake --install "$build" --prefix "$folder/library" >"$folder/log"
    [[ ! -e $folder/library/bin ]] || fail 'who installs the library gets programs'
    cmake --install "$build" --prefix "$folder/tool" --component with_lock >"$folder/log"
    expect 'files' "$(cd "$folder/tool" && find . -type f)" ./bin/with_lock
    run "$folder/tool/bin/with_lock" --help
    expect 'exit code of --help' "$code" 0
    ;;
tls)
    run "$with_lock" --tls-cert "$folder/own.pem" job -- true
    expect 'exit code without TLS' "$code" 125
    expect_part 'message without TLS' "$err" 'need a rediss:// URL'
    run "$with_lock" --tls-ca '' job -- true
    expect_part 'message for an empty --tls-ca' "$code $err" '125 with_lock: --tls-ca (DISTLOCK_TLS_CA) is empty'
    DISTLOCK_TLS_CA='' run "$with_lock" job -- true
    expect_part 'message for an empty variable' "$code $err" '125 with_lock: --tls-ca (DISTLOCK_TLS_CA) is empty'
    run "$with_lock" --url rediss://127.0.0.1:1 --tls-cert "$folder/own.pem" job -- true
    [[ $err != *'needs OpenSSL'* ]] && command -v openssl >/dev/null || exit 77
    expect 'exit code without the file' "$code" 125
    expect_part 'message without the file' "$err" "$folder/own.pem"

    # One certificate serves as the authority, the server's and the client's.
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=test -addext subjectAltName=IP:127.0.0.1 \
        -out "$folder/own.pem" -keyout "$folder/own.key" 2>"$folder/err"
    start_server_at_port --tls-cert-file "$folder/own.pem" --tls-key-file "$folder/own.key" --tls-ca-cert-file "$folder/own.pem"
    export DISTLOCK_URL=rediss://127.0.0.1:$port
    run "$with_lock" --wait 1h --tls-cert "$folder/own.pem" --tls-key "$folder/own.key" job -- echo ran
    expect 'without the authority' "$code $out" '125 '
    expect_part 'message without the authority' "$err" 'certificate verify failed'
    run "$with_lock" --tls-ca "$folder/own.pem" --tls-cert "$folder/own.pem" --tls-key "$folder/own.key" job -- echo ran
    expect "with the authority ($err)" "$code $out" '0 ran'
    export SSL_CERT_FILE=$folder/own.pem
    run "$with_lock" -n job -- echo ran
    expect 'without a certificate' "$code $out" '125 '
    run "$with_lock" --tls-cert "$folder/own.pem" --tls-key "$folder/own.key" job -- echo ran
    expect "with a certificate ($err)" "$code $out" '0 ran'
    cat "$folder/own.pem" "$folder/own.key" >"$folder/both.pem"
    run "$with_lock" --tls-name test --tls-cert "$folder/both.pem" job -- echo ran
    expect "with the certificate's name ($err)" "$code $out" '0 ran'
    run "$with_lock" -n --tls-name other --tls-cert "$folder/both.pem" job -- echo ran
    expect_part 'with another name' "$code $err" 'hostname mismatch'
    run "$with_lock" -n --url "redis://127.0.0.1:$port" job -- echo ran
    expect_part 'without TLS' "$code $err" 'use rediss://'
    DISTLOCK_TLS_CERT=$folder/both.pem run "$with_lock" job -- "$with_lock" --inspect job
    expect "with one file, from the environment ($err)" "$code" 0
    lock_is_free || fail 'the lock was not released'

    # The supervisor needs the key too, and it may have come from a pipe.
    start --ttl 1h --tls-cert "$folder/own.pem" --tls-key <(cat "$folder/own.key") job -- "${listener[@]}" TERM TERM >"$folder/got"
    eventually there supervisor
    kill -KILL "$pid"
    ends 'a killed with_lock' 137
    eventually gone "$(<"$folder/supervisor")"
    lock_is_free || fail 'the supervisor has not released the lock'
    ;;
cluster)
    # Answers each command as a node does that has none of our slots.
    perl -MIO::Socket::UNIX -e '$SIG{PIPE} = "IGNORE";
        my $listener = IO::Socket::UNIX->new(Local => shift, Listen => 9) or die;
        while (my $client = $listener->accept) { /^\*\d+\r$/ and print $client "-MOVED 1 node:1\r\n" while <$client> }' "$folder/socket" &
    eventually test -S "$folder/socket"
    run "$with_lock" --wait 1s job -- true
    expect 'exit code' "$code" 125
    expect_part 'message' "$err" 'MOVED 1 node:1 (with_lock does not support a cluster)'

    echo >"$folder/sentinel.conf"
    redis-server "$folder/sentinel.conf" --sentinel --bind 127.0.0.1 --port 0 --unixsocket "$folder/sentinel" >"$folder/log" &
    eventually test -S "$folder/sentinel"
    run "$with_lock" --url "unix://$folder/sentinel" job -- true
    expect_part 'message at a sentinel' "$code $err" '(is this a sentinel? with_lock needs the master itself)'
    ;;
refused)
    # A last try after an early error could find the lock busy, and pass for the whole wait.
    start_server
    cli config set requirepass secret >/dev/null
    refusals() { cli --no-auth-warning -a secret info errorstats | sed -n 's/^errorstat_WRONGPASS:count=\([0-9]*\).*/\1/p'; }
    run "$with_lock" --url "unix://:wrong@$folder/socket" -n job -- true
    expect 'exit code of a try' "$code" 125
    of_a_try=$(refusals)
    run "$with_lock" --url "unix://:wrong@$folder/socket" --wait 1h job -- true
    expect 'exit code of a wait' "$code" 125
    expect_part 'message of a wait' "$err" WRONGPASS
    expect 'refused logins' "$(refusals)" $((2 * of_a_try))
    ;;
before_the_fork)
    # Ctrl-C comes after the second process has looked for signals, while it asks who has the terminal. strace makes that take a second.
    strace -o /dev/null true || exit 77
    export ASAN_OPTIONS=detect_leaks=0 # LeakSanitizer does not work under ptrace
    start_server
    open_terminal "strace -f -o '$folder/calls' -e trace=ioctl -e inject=ioctl:delay_enter=1s:when=1 '$with_lock' job -- sleep 20"
    both_have_asked() { [[ $(grep -cs TIOCGPGRP "$folder/calls") -ge 2 ]]; }
    eventually both_have_asked
    printf '\003' >&9
    ends 'a command that had not started at Ctrl-C' 130
    lock_is_free || fail 'the lock is still taken'
    ;;
not_started)
    # --min-hold does not count for a command that could not be started, even if the second process has to release the lock.
    start_server
    cli acl setuser default -pexpire >"$folder/acl"
    start --ttl 1h --min-hold 1h job -- "$folder/nothing"
    is_refused() { [[ $(cli acl log) == *pexpire* ]]; }
    eventually is_refused
    kill -KILL "$pid"
    ends 'a killed with_lock' 137
    cli acl setuser default +pexpire >"$folder/acl"
    eventually lock_is_free
    ;;
late_grant)
    # The grant has less time left than the command needs to start.
    start_server
    [[ $(cli info server) != *redis_version:6* ]] || exit 77 # a pause holds up its logins too
    "$with_lock" job -- true                                 # now the server knows the scripts
    has_asked() { [[ $(cli info clients) == *blocked_clients:1* ]]; }
    is_nearly_over() { (($(cli pttl job) < 1900)); }
    cli client pause 100000 write >"$folder/pause"
    start --ttl 8s job -- touch "$folder/ran"
    eventually has_asked
    kill -STOP "$pid"
    cli client unpause >"$folder/pause"
    eventually is_nearly_over
    cli client pause 100000 write >"$folder/pause" # or the first renewal could be in time by luck
    kill -CONT "$pid"
    eventually has_asked
    cli client unpause >"$folder/pause"
    ends 'a with_lock that hears of its grant late' 0
    [[ -e $folder/ran ]] || fail 'the command has not run'
    ;;
one_try)
    # A signal ends it, although a server that hangs gets 5 s for the login. A busy machine gets further chances.
    start_server
    kill -STOP "$server"
    is_connected() { (($(find "/proc/$pid/fd" -lname 'socket:*' | wc -l) > sockets)); }
    sockets=$(($(find "/proc/$$/fd" -lname 'socket:*' | wc -l) + 1)) # and one to the second process
    ends_at_once() {
        start -n --ttl 1h job -- true
        eventually is_connected
        local begun=$SECONDS
        kill -TERM "$pid"
        ends 'a try that has got TERM' 143
        ((SECONDS - begun < 3))
    }
    eventually ends_at_once
    ;;
no_server)
    run "$with_lock" -n job -- touch "$folder/ran"
    expect 'exit code' "$code" 125
    expect_part 'message' "$err" "\"job\" at unix:$folder/socket: No such file or directory"
    run "$with_lock" --inspect job
    expect 'exit code of --inspect' "$code" 125
    run "$with_lock" -n --url rediss://127.0.0.1:1 job -- touch "$folder/ran"
    expect 'exit code with TLS' "$code" 125
    [[ $err == *'127.0.0.1:1: Connection refused'* || $err == *'needs OpenSSL'* ]] || fail "message with TLS: $err"
    [[ ! -e $folder/ran ]] || fail 'it ran without the lock'
    ;;
flags)
    while read -r flags; do
        read -ra words <<<"$flags"
        run "$with_lock" "${words[@]}"
        expect "exit code of $flags" "$code" 125
        expect "output of $flags" "$out" ''
        expect_part "message about $flags" "$err" 'with_lock: '
        [[ $err != *secret* ]] || fail "a password is shown: $err"
    done <<'FLAGS'

job
job true
-- true
job --
job other -- true
--inspect
--inspect job -- true
--unknown job -- true
--wait 5 job -- true
--wait -5s job -- true
--wait 0 -n job -- true
--ttl 0 job -- true
--ttl 999ms job -- true
--ttl 25h job -- true
--min-hold 31s job -- true
-E 256 job -- true
--url http://127.0.0.1 job -- true
--url redis://:secret@127.0.0.1:99999 job -- true
FLAGS
    DISTLOCK_URL='' run "$with_lock" --inspect job -- true # wrong in another way too, so that it never connects to the default
    expect_part 'message about an empty variable' "$err" 'DISTLOCK_URL is empty'
    run "$with_lock" --url redis+sentinel://127.0.0.1:99999/mymaster job -- true
    expect_part 'message about sentinels' "$err" 'Sentinel and Redis Cluster are not supported'
    run "$with_lock" --url redis+unix:///no/such/socket job -- true
    expect_part 'message about another scheme' "$err" 'does not begin with redis://, rediss:// or unix://'
    run "$with_lock" job echo a b
    expect_part 'message about a command without --' "$err" 'not expected: echo a b. The command comes after KEY and --'
    run "$with_lock" --min-hold 1h job -- true
    expect_part 'the cure for a long --min-hold' "$err" '--ttl 1h'
    run "$with_lock" --version
    [[ "$code $out" =~ ^0\ with_lock\ [0-9]+[.][0-9]+[.][0-9]+$ ]] || fail "--version: $code $out"
    run "$with_lock" --help
    expect 'exit code of --help' "$code" 0
    for flag in url wait nonblock conflict-exit-code ttl min-hold fair inspect; do
        expect_part 'help' "$out" "--$flag"
    done
    ;;
*) fail "no such case: $2" ;;
esac
