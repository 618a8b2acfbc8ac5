#!/usr/bin/env node
// SPDX-License-Identifier: MIT
//
// redlock from npm, over ioredis.
const Redis = require("ioredis");
const Redlock = require("redlock");

const server = new Redis(process.argv[2]);
const redlock = new Redlock([server], { retryCount: -1, retryDelay: 1, retryJitter: 1 });

async function main() {
  while (!(await server.get("stop"))) {
    const lock = await redlock.lock("lock", 20000);
    await server.set("counter", Number(await server.get("counter")) + 1);
    await server.incr("theirs");
    await lock.unlock();
  }
  server.disconnect();
}

main();
