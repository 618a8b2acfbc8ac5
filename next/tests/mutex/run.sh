# SPDX-License-Identifier: MIT
# run.sh <program> <standard>: runs the program with a server of its own. Its output has to name the standard.
source "$(dirname "$0")/../examples/common.sh"

export TSAN_OPTIONS=die_after_fork=0 # forked children start threads
start_server
run "$1" "$folder/socket"
expect "exit code ($err)" "$code" 0
expect 'output' "$out$err" "C++$2: 0 failures"
expect 'keys left behind' "$(cli keys '*' | grep -v distlock.fence)" ''
