# SPDX-License-Identifier: MIT
#
# Finds GoogleTest's failed tests in what ctest has printed, each with what it said. One in which its process died is among them.
/^\[ RUN      \] / { said = ""; is_open = 1 }
is_open            { said = said $0 "\n" }
/^\[       OK \] / { is_open = 0 }
is_open && (/^\[  FAILED  \] .* \([0-9]+ ms\)$/ || /^ *[0-9]+\/[0-9]+ Test +#/) { printf "%s", said; is_open = 0 }
