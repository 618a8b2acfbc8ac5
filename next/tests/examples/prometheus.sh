# SPDX-License-Identifier: MIT
# What the observer counted, in Prometheus' words.
source "$(dirname "$0")/common.sh"

start_server
run "$1" "unix://$folder/socket"
expect 'exit code' "$code$err" 0
for line in '# TYPE distlock_acquired_total counter' 'distlock_acquired_total{key="orders:\"42\""} 3' \
    'distlock_contended_total{key="orders:\"42\""} 3' 'distlock_renewed_total{key="orders:\"42\""} 3' \
    'distlock_released_total{key="orders:\"42\""} 3'; do
    expect_part 'the counters' "$out" "$line"
done
