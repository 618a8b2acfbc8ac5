# SPDX-License-Identifier: MIT
# run.sh <command>...: starts a private server and runs the command with REDIS_URL pointing to it.
source "$(dirname "$0")/../examples/common.sh"
start_server
REDIS_URL="unix://$folder/socket" "$@"
