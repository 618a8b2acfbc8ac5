# SPDX-License-Identifier: MIT
# What the observer counted, in Prometheus' words.
source "$(dirname "$0")/common.sh"

# counted <name> <further labels> <pattern for the value>
counted() {
    [[ $out$'\n' == *"distlock_$1_total"'{key="orders:\"42\""'"$2} "$3$'\n'* ]] || fail "$1$2 is not $3 in: $out"
}

start_server
run "$1" "unix://$folder/socket"
expect 'exit code' "$code$err" 0
expect_part 'the counters' "$out" '# TYPE distlock_acquired_total counter'
for name in acquired contended renewed; do
    counted "$name" '' 3
done
counted released ',outcome="released"' 3
counted wait_seconds '' '+([0-9.e-])'
counted held_seconds '' '+([0-9.e-])'
# An alert needs the series before its first event.
counted lost ',reason="taken"' 0
counted failed ',code="refused"' 0

run "$1" "unix://nobody:wrong@$folder/socket"
expect 'exit code with a wrong password' "$code" 1
counted failed ',code="refused"' 1

stop_server() {
    cli shutdown nosave
    eventually gone "$server"
}
# A server that forgets each lock at once: its SET says OK, and stores nothing.
stop_server
launch_server --port 0 --rename-command SET '' --rename-command WATCH SET
run "$1" "unix://$folder/socket"
counted lost ',reason="expired"' '[1-9]'
counted released ',outcome="expired"' '[1-9]'

stop_server
run "$1" "unix://$folder/socket"
expect 'exit code without a server' "$code" 1
counted failed ',code="unreachable"' 1
counted outages '' 1
