#!/usr/bin/env bash
# SPDX-License-Identifier: MIT
#
# A lock written by hand: SET NX PX, and a script that compares before it deletes.
set -euo pipefail

coproc redis-cli -s "$1"
ask() { # one command, and the one line of its reply (nil: empty) in $reply
    echo "$1" >&"${COPROC[1]}"
    read -r reply <&"${COPROC[0]}"
}

while ask 'get stop' && [[ ! $reply ]]; do
    until ask "set lock $$ nx px 20000" && [[ $reply == OK ]]; do :; done
    ask 'get counter'
    ask "set counter $((reply + 1))"
    ask 'incr theirs'
    ask "eval \"return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1])\" 1 lock $$"
done
