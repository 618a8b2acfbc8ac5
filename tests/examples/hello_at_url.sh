# SPDX-License-Identifier: MIT
# hello.cpp is the first program in README, word for word, and it works.
source "$(dirname "$0")/common.sh"

in_readme=$(awk '/^```cpp$/ { inside = 1; next } inside && /^```$/ { exit } inside' "$root/README.md")
expect "README's program" "$in_readme" "$(tail -n +2 "$root/examples/hello.cpp")"

start_server
export URL=unix://$folder/socket
run "$1"
expect 'exit code' "$code" 0
expect 'output' "$out$err" 'only one process on any machine is here at a time'
expect 'keys left behind' "$(cli dbsize)" 0

cli shutdown nosave >/dev/null 2>&1 || true
eventually gone "$server"
run "$1"
expect 'exit code without a server' "$code" 1
expect_part 'what it says without a server' "$err" "\"orders:42\" at unix:$folder/socket"
