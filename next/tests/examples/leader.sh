# SPDX-License-Identifier: MIT
# Two want to lead: one does, and the other one takes over when it ends.
source "$(dirname "$0")/common.sh"

start_server
leads() { grep -qs leading "$folder/$1"; }
"$1" "unix://$folder/socket" >"$folder/first" &
first=$!
eventually leads first
"$1" "unix://$folder/socket" >"$folder/second" &
second=$!
holder=$(cli get leader)
kill -TERM "$first"
eventually leads second
expect 'what the first one said' "$(<"$folder/first")" $'leading\nleading no more'
[[ $(cli get leader) != "$holder" ]] || fail 'the lock has not changed hands'

# It ends while the server restarts, from a snapshot that has the lock.
cli shutdown save
eventually gone "$server"
kill -TERM "$second"
eventually grep -q 'no more' "$folder/second"
start_server
wait "$second"
expect 'the lock, afterwards' "$(cli exists leader)" 0
