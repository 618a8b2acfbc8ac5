# SPDX-License-Identifier: MIT
# A transport in under 60 lines.
source "$(dirname "$0")/common.sh"

lines=$(awk '/^class own_transport/ { inside = 1 } inside { n++ } inside && /^};/ { print n; exit }' \
    "$root/examples/own_transport.cpp")
((lines > 0 && lines < 60)) || fail "the class has <$lines> lines"

start_server_at_port
run "$1" "$port"
expect 'exit code' "$code" 0
expect 'output' "$out$err" 'I have it. Do you get it? no
I gave it back. Do you get it? yes'
expect 'keys left behind' "$(cli dbsize)" 0

for wrong in '' x "${port}x" $((port + 65536)); do
    run "$1" "$wrong"
    expect "exit code with the port <$wrong>" "$code" 2
    expect_part 'message' "$err" 'from 1 to 65535'
done
