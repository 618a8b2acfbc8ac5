# SPDX-License-Identifier: MIT
# Two servers serve one customer at the same time, and no visit gets lost.
source "$(dirname "$0")/common.sh"

start_server_at_port
cd "$folder"
get() { # get <port> <path>: the answer
    exec 3<>"/dev/tcp/127.0.0.1/$1" && printf 'GET %s HTTP/1.0\r\n\r\n' "$2" >&3 && cat <&3
}
answers() { [[ $(get "$1" / 2>/dev/null) == *404* ]]; }

for wrong in '' x 0 "${port}x" $((port + 65536)); do
    run timeout 20 "$1" "$wrong" "unix://$folder/socket"
    expect "exit code with the port <$wrong>" "$code" 2
    expect_part 'message' "$err" 'from 1 to 65535'
done

ports=()
for offset in 1 2; do
    ports+=($((port + offset)))
    "$1" "${ports[-1]}" "unix://$folder/socket" &
    eventually answers "${ports[-1]}"
done
visitors=()
for i in {1..20}; do
    get "${ports[i % 2]}" /customers/42 >"answer-$i" &
    visitors+=($!)
done
wait "${visitors[@]}"
expect 'the visits' "$(<visits-42)" 20
expect 'the numbers' "$(tail -qn 1 answer-* | sort -n | paste -sd' ')" "$(seq -s' ' 20)"
unlocked() { [[ $(cli exists customer:42) == 0 ]]; }
eventually unlocked

echo nonsense >visits-unreadable
ln -s no/such/folder visits-unwritable
for customer in unreadable unwritable; do
    status=$(get "${ports[0]}" /customers/$customer | awk 'NR == 1 { print $2 }')
    expect "the status if the file is $customer" "$status" 503
done

# The log names the key and the server's reason.
logging=$((port + 4))
"$1" "$logging" "unix://$folder/socket" 2>log &
eventually answers "$logging"
cli lpush customer:list x >/dev/null
get "$logging" /customers/list >/dev/null
expect_part 'the log' "$(<log)" 'WRONGTYPE'
expect_part 'the log' "$(<log)" '"customer:list"'

# It outlives more clients than it has descriptors for.
if has_ubsan "$1"; then
    exit 0
fi
small=$((port + 3))
(ulimit -n 32 && exec "$1" "$small" "unix://$folder/socket") &
crowded=$!
eventually answers "$small"
clients=()
for _ in {1..40}; do
    exec {client}<>"/dev/tcp/127.0.0.1/$small"
    clients+=("$client")
done
is_full() { [[ -e /proc/$crowded/fd/31 ]]; }
eventually is_full
for client in "${clients[@]}"; do
    exec {client}>&-
done
eventually answers "$small"
