# SPDX-License-Identifier: MIT
# One command at a time, whatever happens to it, to with_lock and to the server.
source "$(dirname "$0")/common.sh"
with_lock=$1
export DISTLOCK_URL=unix://$folder/socket
: >"$folder/err"

# there <file>: a command has written it.
there() { [[ -s $folder/$1 ]]; }
lock_is_free() { [[ $(cli exists job) == 0 ]]; }
was_refused() { [[ $(cli info errorstats) == *_NOREPLICAS:* ]]; }
in_line() { [[ $(cli zcard 'job:distlock.line{job}') == "$1" ]]; }
lend_out() { cli set job "somebody's" px 600000 >"$folder/set"; }
stop_server() { # <save or nosave>
    cli shutdown "$1"
    eventually gone "$server"
}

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

# json <expression of Python>: it is true of `it`, the JSON in $folder/out.
json() {
    python3 -c 'import json, sys
it = json.load(open(sys.argv[1], encoding="utf-8"))
sys.exit(not eval("(" + sys.argv[2] + ")"))' "$folder/out" "$1" || fail "not $1: $out"
}
# plant <key> <number> <label> <age in seconds>: a lease of ten minutes, as another program would have left it.
plant() { cli set "$1" "$(printf '%032d|%s@%d' "$2" "$3" $((EPOCHSECONDS - $4)))" px 600000 >"$folder/set"; }
# take <key> [<option>...]: with_lock holds it in the background, as $pid.
take() {
    rm -f "$folder/begun"
    "$with_lock" "${@:2}" "$1" -- "${sleeper[@]/%sleep 30/sleep 200}" 2>>"$folder/holders" &
    pid=$!
    eventually there begun
}
# operate <key>...: what an operator does about stuck locks at $DISTLOCK_URL. The keys match orders:*, and are sorted.
operate() {
    local key i holders=() waiters=() time='[0-9]+(s|min)' date='[0-9-]{10}T[0-9:]{8}Z' wanted
    for key; do
        take "$key"
        holders+=("$pid")
    done
    has_waiters() { [[ $("$with_lock" --inspect "$1") == *"waiter $2 "* ]]; }
    for i in 1 2; do
        "$with_lock" "$1" -- sh -c "echo $i >>'$folder/order'" &
        waiters+=($!)
        eventually has_waiters "$1" "$i"
    done

    run "$with_lock" --list 'orders:*'
    expect "exit code and rows of --list ($out$err)" "$code $(wc -l <<<"$out")" "0 $(($# + 1))"
    wanted="^KEY +HELD BY +FOR +LEASE +WAITING.[^ ]+ +$HOSTNAME:${holders[0]} +$time +$time +2, the first for $time"
    [[ $out =~ $wanted ]] || fail "--list: $out"
    run "$with_lock" --list 'orders:*' --json
    json "' '.join(each['key'] for each in it) == '$*' and len(it[0]['waiters']) == 2"

    run "$with_lock" --inspect "$1"
    wanted="^held by $HOSTNAME:${holders[0]}, .*holder +$HOSTNAME:${holders[0]} +$date +$time +$time +[0-9a-f]{32}"
    wanted+=".waiter 1 +$HOSTNAME:${waiters[0]} +$date +$time.waiter 2 +$HOSTNAME:${waiters[1]} +$date +$time"
    [[ $code == 0 && $out =~ $wanted.fencing\ number\ [0-9]+$ ]] || fail "--inspect: $code $out$err"
    wanted=${out##* }
    run "$with_lock" --inspect "$1" --json
    json "it['state'] == 'held' and it['fence'] == $wanted and 0 < it['holders'][0]['lease_ms'] <= 30000 and
          0 <= $EPOCHSECONDS - it['holders'][0]['since'] < 300 and
          [each['owner'] for each in it['waiters']] == ['$HOSTNAME:${waiters[0]}', '$HOSTNAME:${waiters[1]}']"

    i=0
    for key; do
        pid=${holders[i++]}
        run "$with_lock" --force-release "$key"
        [[ "$code $out" == "0 held by $HOSTNAME:$pid,"*"freed from $HOSTNAME:$pid,"* ]] ||
            fail "freeing: $code $out$err"
        ends 'a command whose lock was freed' 124
    done
    wait "${waiters[@]}"
    expect 'the waiters' "$(<"$folder/order")" $'1\n2'
    run "$with_lock" --list 'orders:*' --json
    expect 'exit code and list at the end' "$code $out" '1 []'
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
order)
    start_server
    start job -- sh -c "echo >'$folder/begun'; until [ -e '$folder/go' ]; do sleep 0.02; done"
    eventually there begun
    for i in 1 2 3; do
        "$with_lock" job -- sh -c "echo $i >>'$folder/order'" &
        pids+=($!)
        eventually in_line "$i"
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

    lend_out
    for patience in -n --nonblock '--wait 0' '--wait 300ms' '-w 0.3'; do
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

    run "$with_lock" --ttl 1s --min-hold 1h long -- true
    (($(cli pttl long) > 3000000)) || fail 'a --min-hold that is longer than the ttl is cut short'

    # A machine that cannot run the command leaves the job to the others.
    for kind in --wait=1h --shared --permits=1; do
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
    [[ $out =~ ^held\ by\ $HOSTNAME:[0-9]+,\ for\ [0-9]+s\ more\ unless\ renewed ]] || fail "inspect: $out"
    run "$with_lock" --min-hold 30s often -- true
    run "$with_lock" --inspect often
    [[ $out =~ ^released,\ but\ kept\ by\ --min-hold\ for\ [0-9]+s\ more ]] || fail "inspect after the job: $out"
    cli set job "$(printf 'secret')" >"$folder/set"
    run "$with_lock" --inspect job
    expect 'a lock that is not ours' "$code ${out%%$'\n'*}" '0 held by an owner without a name, without an end'
    cli set job "$(printf '%032d|\033[2Jx' 0)" >"$folder/set"
    run "$with_lock" --inspect job
    expect_part 'a label with commands for the terminal' "$out" 'held by \u{1b}[2Jx,'
    cli del job >"$folder/del"
    cli lpush job 1 >"$folder/push"
    run "$with_lock" --inspect job
    expect 'exit code for a list' "$code" 125
    expect_part 'message about a list' "$err" WRONGTYPE
    ;;
operating)
    start_server
    cli set orders:data 'no lock' px 600000 >"$folder/set"
    operate orders:1 orders:2
    ;;
list)
    start_server
    run "$with_lock" --list '*'
    expect 'without locks' "$code $out" '1 KEY  HELD BY  FOR  LEASE  WAITING'
    plant a 1 web-3:4711 1020
    plant b 2 Zoë 7300
    plant c 3 ahead -3600
    plant 注文 4 東京 260000
    run "$with_lock" --list '*'
    expect 'the table' "$(sed -E 's/1[789]min/17min/; s/ ([5-9]min |10min)/ 9min /' <<<"$out")" "\
KEY   HELD BY     FOR    LEASE  WAITING
a     web-3:4711  17min  9min   0
b     Zoë         2h     9min   0
c     ahead       0s     9min   0
注文  東京        3d     9min   0"
    "$with_lock" --min-hold 1h often -- true
    run "$with_lock" --list often
    expect_part 'a --min-hold' "$out" 'often  (min-hold)  -  '
    run "$with_lock" -s job -- "$with_lock" -s job -- "$with_lock" -s job -- "$with_lock" --list 'j?b'
    expect_part 'several holders' "$out" 'job  3 holders  '
    ;;
hostile)
    # Controls, C1, invalid UTF-8, a bidi override, an invisible tag, and what looks like an escape.
    start_server
    text=$'é\e[2J\n\x7f\xc2\x9b\xff\xe2\x80\xae\xf3\xa0\x80\x81"\\u{41}\';\\'
    shown='é\u{1b}[2J\n\u{7f}\u{9b}\x{ff}\u{202e}\u{e0001}\"\\u{41}'\'';\\'
    decoded='"\xe9\x1b[2J\n\x7f\x9b\ufffd\u202e\U000e0001\"\\u{41}\x27;\\"'
    is_harmless() { ! LC_ALL=C grep -q '[^ -~]' <<<"${out//é/}${err//é/}" || fail "not escaped: ${out@Q} ${err@Q}"; }
    for action in --list --inspect --force-release; do
        key=$text
        [[ $action != --list ]] || key='*'
        plant "$text" 1 "$text" 0
        run "$with_lock" "$action" "$key"
        expect_part "the label for $action" "$out" " $shown "
        is_harmless
        plant "$text" 1 "$text" 0
        run "$with_lock" "$action" "$key" --json
        json "all(each['key'] == each['holders'][0]['owner'] == $decoded
              for each in (it if type(it) is list else [it]))"
        is_harmless
    done
    # Another library's token can be pasted as it is shown.
    cli set job "$text" >"$folder/set"
    run "$with_lock" --inspect job
    is_harmless
    token=${out#*\'}
    run "$with_lock" --force-release job --token "${token%\'}"
    expect 'exit code and key after a pasted token' "$code $(cli exists job)" '0 0'
    run "$with_lock" $'a\e[2J' -- redis-cli -s "$folder/socket" flushall
    expect_part 'a key in a message' "$err" 'lock "a\u{1b}[2J"'
    ;;
force_release)
    start_server
    # spares <exit code> <outcome> <part of the message> [<option>...]
    spares() {
        local before
        before=$(cli get job)
        run "$with_lock" --force-release job "${@:4}"
        expect "exit code ($out$err)" "$code" "$1"
        expect_part 'message' "$err" "$3"
        run "$with_lock" --force-release job "${@:4}" --json
        json "it['outcome'] == '$2' and $code == $1"
        expect 'the key' "$(cli get job)" "$before"
    }
    frees() {
        run "$with_lock" --force-release job --json "$@"
        json "it['outcome'] == 'freed' and it['state'] == 'held' and $code == 0"
    }
    spares 1 free 'free already'
    cli set job data px 600000 >"$folder/set"
    spares 3 refused --token
    spares 2 changed 'changed hands' --token other
    frees --token data
    plant job 1 endless 0
    cli persist job >"$folder/set"
    spares 3 refused --token
    frees --token "$(cli get job)"
    lock_is_free || fail 'the lock is still taken'

    "$with_lock" --min-hold 1h job -- true
    spares 3 refused --min-hold
    spares 3 refused --min-hold --token released

    plant job 1 first 0
    run bash -c '"$0" --force-release job >/dev/full' "$with_lock"
    expect 'exit code and key if the holder cannot be shown' "$code $(cli exists job)" '125 1'

    # The lock changes hands between the look and the release, while the output is stuck in a full pipe.
    mkfifo "$folder/pipe"
    exec 8<>"$folder/pipe"
    dd if=/dev/zero of="$folder/pipe" bs=4096 oflag=nonblock 2>"$folder/dd" || true
    cli config resetstat >"$folder/reset"
    start --force-release job >&8
    has_looked() { [[ $(cli info commandstats) == *cmdstat_pttl:* ]]; }
    eventually has_looked
    plant job 2 second 0
    cat <&8 >"$folder/drained" &
    ends 'a release that comes too late' 2 'changed hands meanwhile'
    expect_part 'the later holder' "$(cli get job)" second
    frees

    take job --permits 2
    hung=$pid
    take job --permits 2
    spares 3 refused 'several holders. Choose one with --token'
    run "$with_lock" --inspect job
    expect_part 'two permits' "$out" 'held by 2 holders,'
    token=$(awk -v who="$HOSTNAME:$hung" '$2 == who { print $NF }' <<<"$out")
    frees --token "$token"
    eventually gone "$hung"
    spares 2 changed 'changed hands' --token "$token"
    json "[each['owner'] for each in it['holders']] == ['$HOSTNAME:$pid']"
    kill "$pid"
    ends 'the other holder' 143
    ;;
reason)
    # The server's own words say why the command is about to be ended.
    start_server
    start_stubborn 12
    cli config set min-replicas-to-write 1 >"$folder/set"
    has_said_why() { grep -q 'renewals fail.*NOREPLICAS' "$folder/err"; }
    eventually has_said_why
    eventually gone "$(<"$folder/child")"
    cli config set min-replicas-to-write 0 >"$folder/set"
    ends 'a command whose renewals are refused' 124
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
    for flags in '' --shared '--wait 1h'; do
        read -ra words <<<"$flags"
        lend_out
        start "${words[@]}" job -- touch "$folder/ran"
        eventually in_line 1
        kill -TERM "$pid"
        ends "with_lock $flags that TERM has ended while it waited" 143
        in_line 0 || fail 'it has not left the line'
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
    lend_out
    start --ttl 2s outer -- sh -c 'trap "" TERM; "$@"; :' - "$with_lock" job -- true
    eventually in_line 1
    cli del outer >"$folder/del"
    ends 'a script whose inner with_lock waits' 124
    in_line 0 || fail 'the inner one has waited until it was killed'
    cli del job >"$folder/del"

    # If the second process is suspended, the wait can still be ended.
    lend_out
    start job -- true
    eventually in_line 1
    find_second
    kill -STOP "$second"
    kill -TERM "$pid"
    ends 'a waiter whose supervisor is suspended' 143

    # If the second process is killed during the wait, nothing runs, so --min-hold does not count.
    lend_out
    start --ttl 1h --min-hold 1h job -- true
    eventually in_line 1
    find_second
    kill -KILL "$second"
    eventually grep -q '^State:.Z' "/proc/$second/status"
    cli del job >"$folder/del"
    ends 'a waiter whose supervisor is killed' 125 'the command is not started'
    lock_is_free || fail 'the lock is kept for a command that never ran'

    # Many programs take a second TERM for "do not clean up". This one is behind a shell that neither dies of TERM nor passes it on.
    start --ttl 5s outer -- sh -c '"$@"; :' - "$with_lock" --ttl 1h job -- sh -c 'trap : TERM; "$@"; :' - \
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
    for kind in --wait=1h --shared --permits=2; do
        kill_holder "$kind"
        lock_is_free || fail "the lock is still taken with $kind"
    done
    kill_holder --min-hold 10min
    left=$(cli pttl job)
    ((left > 500000 && left <= 600000)) || fail "$left ms are left of --min-hold"
    cli del job >"$folder/del"

    # It does not release the lock while the command lives.
    start_stubborn 9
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
        cli config set min-replicas-to-write 0 >/dev/null
        eventually lock_is_free
        stall() { kill -STOP "$server" && eventually gone "$(<"$folder/child")" && kill -CONT "$server"; }
        start_stubborn 3
        renewed_no_more
        stall
        ends 'a command whose server hangs' 124 'the lock could not be renewed in time'
        ended_in_time
        lock_is_free || fail 'the lock is still taken'
        ;;
    esac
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
    # The server refuses the first attempts to release the lock. Signals do not make with_lock give up, and after KILL
    # the supervisor goes on.
    start_server
    refuse_release() {
        start --ttl 1h job -- sh -c "sleep 30 & echo \$! >'$folder/left'
            redis-cli -s '$folder/socket' config set min-replicas-to-write 1; echo \$\$ >'$folder/command'; exit 7"
        eventually there command
        eventually gone "$(<"$folder/command")"
        rm "$folder/command"
        cli config resetstat >"$folder/reset"
        eventually was_refused
    }
    for signal in HUP STOP KILL KILL_second; do
        refuse_release
        find_second
        if [[ $signal == KILL_second ]]; then kill -KILL "$second"; else kill "-$signal" "$pid"; fi
        cli config set min-replicas-to-write 0 >"$folder/set"
        eventually lock_is_free
        ends "a with_lock that got $signal during the release" "$([[ $signal == KILL ]] && echo 137 || echo 7)"
        kill "$(<"$folder/left")" || fail "what the command had left running was ended after $signal"
    done

    # The server restarts with its data just as the command ends.
    start --ttl 1h job -- redis-cli -s "$folder/socket" shutdown save
    eventually gone "$server"
    start_server
    ends 'a command whose release has met a restart' 0
    expect 'message and key after a restart' "$(<"$folder/err")$(cli exists job)" 0
    ;;
undo)
    # An attempt that the server only carries out after with_lock has got a signal.
    start_server
    has_asked() { [[ $(cli info clients) != *blocked_clients:0* ]]; }
    [[ $(cli info server) != *redis_version:6* ]] || exit 77 # a pause holds up redis-cli too
    cli client pause 100000 write >"$folder/pause"
    start -n --min-hold 1h job -- touch "$folder/ran"
    eventually has_asked
    find_second
    kill -TERM "$pid"
    has_heard() { ! grep -qs '^State:.[^Z]' "/proc/$second/status"; } # the second process ends at the signal
    eventually has_heard
    cli client unpause >"$folder/pause"
    ends 'a try that got TERM' 143
    [[ ! -e $folder/ran ]] || fail 'it has run after the signal'
    expect 'message and key' "$(<"$folder/err")$(cli exists job)" 0
    ;;
insisting)
    # The second Ctrl-C ends the wait for a server that does not answer.
    start_server
    has_asked() { [[ $(cli info clients) != *blocked_clients:0* ]]; }
    [[ $(cli info server) != *redis_version:6* ]] || exit 77 # a pause holds up redis-cli too
    cli client pause 100000 write >"$folder/pause"
    open_terminal "'$with_lock' -n job -- true"
    eventually has_asked
    begun=$SECONDS
    has_warned() { grep -q 'may stay taken' "$folder/screen" || ! (printf '\003' >&9); }
    eventually has_warned
    ((SECONDS - begun < 9)) || fail 'it has waited until its time was up'
    ends 'a try that got Ctrl-C twice' 130
    ;;
standby)
    # The server is away for longer than a single call waits, and then has to load its data.
    start_server
    lend_out
    cli eval 'for i = 1, 100 do redis.call("set", i, string.rep("x", 1024)) end' 0 >"$folder/eval"
    start job -- echo ran >"$folder/out"
    "$with_lock" --shared job -- echo ran >"$folder/reader" &
    others=($!)
    "$with_lock" --wait 1h job -- echo ran >"$folder/patient" &
    others+=($!)
    eventually in_line 3
    cli config set rdbcompression no >"$folder/set"
    stop_server save
    begun=$SECONDS
    launch_server --port 0 --key-load-delay 150000 --loading-process-events-interval-bytes 1024 || fail 'no server'
    ((SECONDS - begun >= 14)) || fail 'the server has loaded too quickly for this test'
    expect 'output while the lock is taken' "$(cat "$folder"/{err,out,reader,patient})" ''
    cli del job >"$folder/del"
    ends 'a standby' 0
    wait "${others[@]}"
    expect 'output' "$(cat "$folder"/{err,out,reader,patient})" $'ran\nran\nran'
    ;;
stall)
    # The server stalls just as three machines try for a cron job.
    start_server
    kill -STOP "$server"
    for _ in 1 2 3; do
        "$with_lock" --wait 0 -E 0 --min-hold 1min job -- echo ran >>"$folder/runs" 2>&1 &
        pids+=($!)
    done
    sleep 2.5 # the length of the stall
    kill -CONT "$server"
    for each in "${pids[@]}"; do
        wait "$each" || fail "exit code $?: $(<"$folder/runs")"
    done
    expect 'runs' "$(<"$folder/runs")" ran
    ;;
seconds)
    # A bare number is seconds, as for flock(1).
    start_server
    run "$with_lock" --ttl 600 --min-hold 300 job -- redis-cli -s "$folder/socket" ttl job
    ((out > 550 && out <= 600)) || fail "--ttl 600 has given a lease of $out s"
    left=$(cli ttl job)
    ((left > 250 && left <= 300)) || fail "$left s are left of --min-hold 300"
    begun=${EPOCHREALTIME/[.,]/}
    run "$with_lock" -w 5 job -- true
    waited=$(((${EPOCHREALTIME/[.,]/} - begun) / 1000))
    expect 'exit code and message of -w 5' "$code$err" 1
    ((waited >= 5000 && waited < 15000)) || fail "-w 5 has waited for $waited ms"
    ;;
endless)
    # The key is somebody's data. Unlike an outage, that ends a wait without a limit.
    start_server
    cli set job data >"$folder/set"
    start job -- true
    ends 'a wait behind a key without an end' 125 'never expires'
    ;;
restart)
    # The server forgets the lock. The command is ended, and the next one does not run beside it.
    start_server
    start_stubborn 9
    "$with_lock" job -- sh -c "! kill -0 $(<"$folder/child") 2>/dev/null" &
    next=$!
    eventually in_line 1
    stop_server nosave
    start_server
    ends 'a command whose lock is forgotten' 124 'the lock is gone from the server'
    wait "$next" || fail 'the next command has run beside the first'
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
    run "$with_lock" --tls-ca '' job -- true
    expect_part 'message for an empty --tls-ca' "$code $err" '125 with_lock: --tls-ca (DISTLOCK_TLS_CA) is empty'
    DISTLOCK_TLS_CA='' run "$with_lock" job -- true
    expect_part 'message for an empty variable' "$code $err" '125 with_lock: --tls-ca (DISTLOCK_TLS_CA) is empty'
    run "$with_lock" --tls-cert "$folder/own.pem" job -- true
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
    run "$with_lock" --url "$DISTLOCK_URL?ca_file=$folder/own.pem&certificate_file=$folder/own.pem&key_file=$folder/own.key" \
        job -- echo ran
    expect "with the files in the URL ($err)" "$code $out" '0 ran'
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
    # Three masters. The hash tags b, c and a belong to the first, the second and the third.
    at() { folder=$folder/$1 "${@:2}"; }
    for node in 0 1 2; do
        mkdir "$folder/$node"
        for _ in {1..50}; do
            ports[node]=$((20000 + RANDOM % 12000))
            ! at "$node" launch_server --port "${ports[node]}" --cluster-enabled yes \
                --cluster-announce-ip 127.0.0.1 || break
        done
        at "$node" cli cluster addslots $(seq $((node * 16384 / 3)) $(((node + 1) * 16384 / 3 - 1))) >"$folder/slots"
        at "$node" cli cluster set-config-epoch $((node + 1)) >"$folder/epoch"
        at "$node" cli cluster meet 127.0.0.1 "${ports[0]}" >"$folder/meet"
    done
    is_up() { [[ $(cli cluster info) == *cluster_state:ok* ]]; }
    for node in 0 1 2; do
        eventually at "$node" is_up
    done
    export DISTLOCK_URL=redis+cluster://127.0.0.1:${ports[0]}
    run "$with_lock" c -- redis-cli -s "$folder/1/socket" exists c
    expect "in a cluster ($err)" "$code $out $(at 1 cli exists c)" '0 1 0'
    operate 'orders:{a}' 'orders:{b}' 'orders:{c}'
    ;;
sentinel)
    start_server_at_port
    echo "sentinel monitor main 127.0.0.1 $port 1" >"$folder/sentinel.conf"
    answers() { gone $! || redis-cli -s "$folder/sentinel" ping &>"$folder/ping"; }
    for _ in {1..50}; do
        port=$((20000 + RANDOM % 12000))
        redis-server "$folder/sentinel.conf" --sentinel --bind 127.0.0.1 --port "$port" --unixsocket "$folder/sentinel" \
            --dir "$folder" >"$folder/log" &
        eventually answers
        gone $! || break
    done
    run "$with_lock" --url "redis+sentinel://127.0.0.1:$port/main" job -- redis-cli -s "$folder/socket" exists job
    expect "through a sentinel ($err)" "$code $out $(cli exists job)" '0 1 0'
    DISTLOCK_URL=redis+sentinel://127.0.0.1:$port/main operate orders:1 orders:2
    ;;
refused)
    # A wrong password is no outage.
    start_server
    cli config set requirepass secret >"$folder/set"
    for patience in -n --wait=1h --shared; do
        start --url "unix://:wrong@$folder/socket" "$patience" job -- true
        ends "a wrong password with $patience" 125 WRONGPASS
    done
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
no_server)
    run "$with_lock" -n job -- touch "$folder/ran"
    expect 'exit code' "$code" 125
    expect_part 'message' "$err" "\"job\" at unix:$folder/socket: No such file or directory"
    for action in --list --inspect --force-release; do
        run "$with_lock" "$action" job
        expect "exit code and output of $action" "$code$out" 125
    done
    begun=$SECONDS
    start job -- touch "$folder/ran"
    ends 'a wait for a server that has never answered' 125 'No such file or directory'
    ((SECONDS - begun >= 9)) || fail 'it has not waited for the server'
    [[ ! -e $folder/ran ]] || fail 'it ran without the lock'
    ;;
flags)
    start_server_at_port # so that a mistake would be accepted, and not fail for another reason
    while read -r flags; do
        read -ra words <<<"$flags"
        run "$with_lock" "${words[@]}"
        expect "exit code of $flags" "$code" 125
        expect "output of $flags" "$out" ''
        expect_part "message about $flags" "$err" 'with_lock: '
        [[ $err != *secret* ]] || fail "a password is shown: $err"
    done <<FLAGS

job
job true
-- true
job --
job other -- true
--inspect
--inspect job -- true
--list
--list job -- true
--list --inspect job
--force-release
--force-release job -- true
--force-release --list job
--inspect job --token a
--json job -- true
--unknown job -- true
--wait 5days job -- true
--wait nan job -- true
--fair job -- true
--wait -5s job -- true
--wait 0 -n job -- true
--ttl 0 job -- true
--ttl 999ms job -- true
--ttl 25h job -- true
--min-hold 25h job -- true
-E 256 job -- true
--url http://127.0.0.1:$port job -- true
--url redis://:secret@127.0.0.1:${port}x job -- true
FLAGS
    DISTLOCK_URL='' run "$with_lock" --inspect job -- true # wrong in another way too, so that it never connects to the default
    expect_part 'message about an empty variable' "$err" 'DISTLOCK_URL is empty'
    run "$with_lock" --force-release job --token ''
    expect_part 'message about an empty token' "$code $err" '125 with_lock: --token'
    run "$with_lock" job echo a b
    expect_part 'message about a command without --' "$err" 'not expected: echo a b. The command comes after KEY and --'
    run "$with_lock" --version
    [[ "$code $out" =~ ^0\ with_lock\ [0-9]+[.][0-9]+[.][0-9]+$ ]] || fail "--version: $code $out"
    run "$with_lock" --help
    expect 'exit code of --help' "$code" 0
    for flag in url wait nonblock conflict-exit-code ttl min-hold shared permits \
        inspect list force-release token json; do
        expect_part 'help' "$out" "--$flag"
    done
    ;;
*) fail "no such case: $2" ;;
esac
