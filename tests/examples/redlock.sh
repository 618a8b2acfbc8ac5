# SPDX-License-Identifier: MIT
# A lock on three masters, of which one and then two are dead.
source "$(dirname "$0")/common.sh"

urls=() servers=()
for name in a b c; do
    redis-server --port 0 --unixsocket "$folder/$name" --dir "$folder" --save '' --logfile "$folder/log-$name" >/dev/null &
    servers+=($!)
    urls+=("unix://$folder/$name")
    up() { [[ $(redis-cli -s "$folder/$name" ping 2>/dev/null) == PONG ]]; }
    eventually up
done

number=0
take() {
    run "$1" "${urls[@]}"
    expect 'exit code' "$code" 0
    expect_part 'output' "$out" 'order 42 is ours, by 2 of 3 masters, under number '
    local last=$number
    number=${out##* }
    ((number > last)) || fail "the number $number is not above $last"
}
take "$1"
expect 'the lock, afterwards' "$(redis-cli -s "$folder/b" exists orders:42)" 0
kill -KILL "${servers[0]}"
take "$1"
kill -KILL "${servers[1]}"
run "$1" "${urls[@]}"
expect 'exit code without a majority' "$code" 1
expect_part 'what it says of the dead' "$err" "$folder/a: "
expect_part 'what it says of the dead' "$err" "$folder/b: "
expect 'what is left at the one that lives' "$(redis-cli -s "$folder/c" exists orders:42)" 0

run "$1"
expect 'exit code without masters' "$code" 2
