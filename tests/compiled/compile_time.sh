# SPDX-License-Identifier: MIT
# compile_time.sh <compiler> [<header>]: how much longer README's first program takes to compile than all the standard headers in it, with
# compiled.hpp in place of pool.hpp. On a machine where those take 0.8 s, the limits are 2 s at -O0 and 2.5 s at -O2.
source "$(dirname "$0")/../examples/common.sh"
compiler=$1

sed -n '/^```cpp$/,/^```$/{//!p;/^```$/q}' "$root/README.md" | sed "s/pool.hpp/${2:-compiled.hpp}/" >"$folder/program.cpp"
"$compiler" -std=c++20 -I"$root/include" -M "$folder/program.cpp" | grep -o '[^ ]*/distlock/[^ ]*' |
    xargs grep -hE '^#include <' "$folder/program.cpp" | grep -vE 'distlock|hiredis' | sort -u >"$folder/headers.cpp"
expect 'standard headers' "$(grep -cE '<(iostream|chrono|vector)>' "$folder/headers.cpp")" 3

TIMEFORMAT='%3U'
took() { # took <option> <program>: in ms
    local now
    now=$({ time "$compiler" -std=c++20 "$1" -I"$root/include" -c "$folder/$2.cpp" -o "$folder/out.o"; } 2>&1)
    echo $((10#${now/./}))
}
# Compares sums. The fastest times would not do: the shorter job is likelier to fall into a quiet moment, and no later round could correct that.
for limit in -O0:250 -O2:312; do
    headers=0 program=0
    for round in {1..12}; do
        headers=$((headers + $(took "${limit%:*}" headers)))
        program=$((program + $(took "${limit%:*}" program)))
        ratio=$((100 * program / headers))
        ((round < 3 || ratio > ${limit#*:})) || break
    done
    echo "${limit%:*}: $ratio % of the standard headers' $((headers / round)) ms, after $round rounds"
    ((ratio <= ${limit#*:})) || fail "more than ${limit#*:} %"
done
