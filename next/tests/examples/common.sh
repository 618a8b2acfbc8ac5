# SPDX-License-Identifier: MIT
# shellcheck shell=bash
#
# Read by the tests here: a temporary folder, a server in it, and checks. Everything is gone at the end.
set -euo pipefail
export SHELL=/bin/sh # script runs its commands with it, and not every machine has it set

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
folder=$(mktemp -d)
server=''

clean_up() {
    local started
    started=$(jobs -p) # the servers and programs of this test that still run
    [[ -z $started ]] || { kill -KILL $started && wait; } 2>/dev/null || true
    rm -rf "$folder"
}
trap clean_up EXIT

fail() {
    printf 'FAILED: %s\n' "$*" >&2
    exit 1
}

# expect <what> <found> <wanted>
expect() { [[ $2 == "$3" ]] || fail "$1: found <$2>, wanted <$3>"; }
# expect_part <what> <text> <part>
expect_part() { [[ $2 == *"$3"* ]] || fail "$1: no <$3> in <$2>"; }

# eventually <command>...: until it succeeds, for 20 seconds at most.
eventually() {
    local limit=$((SECONDS + 20))
    until "$@"; do
        ((SECONDS < limit)) || fail "in vain: $*"
        sleep 0.02
    done
}

# has_ubsan <program>: then it needs free descriptors. UBSan opens a pipe to check a vptr, and takes a failure for a bad object
# (IsAccessibleMemoryRange in LLVM's sanitizer_posix_libcdep.cpp).
has_ubsan() { grep -q __ubsan_handle "$1"; }

# run <command>...: its exit code in $code, its output in $out and $err.
run() {
    code=0
    "$@" >"$folder/out" 2>"$folder/err" || code=$?
    out=$(<"$folder/out") err=$(<"$folder/err")
}

gone() { ! kill -0 "$1" 2>/dev/null; }

cli() { redis-cli -s "$folder/socket" "$@"; }

# A redis-server at $folder/socket. It has no port, where the clients of another test's dead server could find it.
start_server() {
    launch_server --port 0 || fail "no server: $(tail -n 1 "$folder/log")"
}

# start_server_at_port [<TLS option of redis-server>...]: it also listens at $port. With options, it speaks TLS there.
start_server_at_port() {
    local tries listens=(--port)
    (($# == 0)) || listens=("$@" --port 0 --tls-port)
    for tries in {1..50}; do
        port=$((20000 + RANDOM % 12000))
        ! launch_server "${listens[@]}" "$port" || return 0
    done
    fail "no server after $tries tries: $(tail -n 1 "$folder/log")"
}

# launch_server <option of redis-server>...: fails if the server ends at once.
launch_server() {
    redis-server --bind 127.0.0.1 "$@" --unixsocket "$folder/socket" --dir "$folder" --save '' --logfile "$folder/log" >/dev/null &
    server=$!
    eventually answers_or_is_gone
    ! gone "$server"
}
answers_or_is_gone() { gone "$server" || [[ $(cli ping 2>/dev/null) == PONG ]]; }
