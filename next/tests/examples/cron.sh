# SPDX-License-Identifier: MIT
# Three machines, and a job once a second.
source "$(dirname "$0")/common.sh"

start_server
begun=$SECONDS
for _ in 1 2 3; do
    "$1" "unix://$folder/socket" 1 "echo ran >>'$folder/runs'" &
done
ran() { [[ -e $folder/runs && $(wc -l <"$folder/runs") -ge 4 ]]; }
eventually ran
runs=$(wc -l <"$folder/runs")
((runs <= SECONDS - begun + 2)) || fail "$runs runs in $((SECONDS - begun)) s"

# Ctrl-C reaches only the command while that runs.
run timeout 20 env --default-signal=INT "$1" "unix://$folder/socket" 1 'kill -INT $$'
expect 'after Ctrl-C' "$code" 130
run timeout 20 env --default-signal=INT "$1" "unix://$folder/socket" 1 'trap "exit 130" INT; kill -INT $$'
expect 'after a Ctrl-C that the command has handled' "$code" 130

run timeout 20 env --default-signal=INT "$1" "unix://$folder/socket" 5min 'kill -INT $$'
expect 'with a unit behind the seconds' "$code" 2
