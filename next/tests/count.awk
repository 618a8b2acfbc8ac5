# SPDX-License-Identifier: MIT
#
# Sums up ctest's LastTest.log. GoogleTest's tests are counted one by one, in whichever process they ran; a process that dies
# is one failure more.
/^\[       OK \] /                     { passed++; single = 0 }
/^\[  FAILED  \] .* \([0-9]+ ms\)$/    { failed++; bad = 1; single = 0 }
/ Testing: /                           { bad = 0; single = 1 }
/^Test Passed\.$/                      { passed += single }
/^Test (Failed|timeout)/               { failed += !bad }
END { printf "%d passed, %d failed\n", passed, failed }
