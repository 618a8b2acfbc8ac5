#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
#
# The lock of redis-py.
import sys

import redis

server = redis.Redis(unix_socket_path=sys.argv[1])
while not server.get("stop"):
    with server.lock("lock", timeout=20, sleep=0.001):
        server.set("counter", int(server.get("counter")) + 1)
        server.incr("theirs")
