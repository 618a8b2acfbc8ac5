# SPDX-License-Identifier: MIT
# The number keeps a late write out where reads are checked too, and loses an update where they are not.
source "$(dirname "$0")/common.sh"

start_server
run "$1" "unix://$folder/socket" "$folder/checked.db"
expect 'exit code' "$code$err" 0
expect_part 'numbers' "$out" "number is higher"
expect_part 'with reads checked' "$out" "late write: refused"
expect_part 'with reads checked' "$out" "write in time: accepted"
expect_part 'with reads checked' "$out" "balance: 1"

run "$1" "unix://$folder/socket" "$folder/unchecked.db" writes
expect 'exit code' "$code$err" 0
expect_part 'without' "$out" "late write: accepted"
expect_part 'without' "$out" "write in time: accepted"
# Two writes were accepted, and 100 of the 101 are gone.
expect_part 'without' "$out" "balance: 1"
