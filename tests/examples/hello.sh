# SPDX-License-Identifier: MIT
# hello.cpp is the first program in README, word for word, and it works.
source "$(dirname "$0")/common.sh"

in_readme=$(awk '/^```cpp$/ { inside = 1; next } inside && /^```$/ { exit } inside' "$root/README.md")
expect "README's program" "$in_readme" "$(tail -n +2 "$root/examples/hello.cpp")"

# Its server is the one at port 6379, whatever that is here: so the program is built once more, for a server of the test's own.
start_server_at_port
sed "s/127.0.0.1:6379/127.0.0.1:$port/" "$root/examples/hello.cpp" >"$folder/hello.cpp"
${CXX:-c++} -std=c++20 -I "$root/include" "$folder/hello.cpp" -o "$folder/hello" -lhiredis -pthread
run "$folder/hello"
expect 'exit code' "$code" 0
expect 'output' "$out$err" 'only one process on any machine is here at a time'
expect 'keys left behind' "$(cli dbsize)" 0

cli shutdown nosave >/dev/null 2>&1 || true
eventually gone "$server"
run "$folder/hello"
expect 'exit code without a server' "$code" 1
expect_part 'what it says without a server' "$err" "\"orders:42\" at 127.0.0.1:$port"
