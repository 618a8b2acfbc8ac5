# SPDX-License-Identifier: MIT
"""worker.py <name of a lock> <address> <key> <seconds of a lease>: a process with one lock. It reads one command per
line from its input, and answers each with a line of JSON."""

import json
import mmap
import os
import signal
import statistics
import sys
import time

from locks import LOCKS


def cycle():
    """The median time of lock() and unlock(), in seconds."""
    times = []
    end = time.monotonic() + 1
    while time.monotonic() < end:
        begin = time.perf_counter()
        lock.lock()
        lock.unlock()
        times.append(time.perf_counter() - begin)
    return statistics.median(times)


class Board:
    """State that the owners share, in a file that all of them have mapped."""

    def __init__(self, path):
        with open(path, "r+b") as file:
            self.values = memoryview(mmap.mmap(file.fileno(), 16)).cast("d")

    owner = property(lambda self: self.values[0], lambda self, pid: self.values.__setitem__(0, pid))
    given_back = property(lambda self: self.values[1], lambda self, when: self.values.__setitem__(1, when))


def take_turns(path, seconds):
    """Holds the lock for 1 ms at a time, and after each hold waits until another worker has it. Returns the hand-off
    times (from one worker's unlock() until the next worker has the lock) and the longest wait."""
    board, me = Board(path), os.getpid()
    handoffs, longest, end = [], 0, time.monotonic() + float(seconds)
    while True:
        asked = time.monotonic()
        lock.lock()
        got = time.monotonic()
        longest = max(longest, got - asked)
        if board.owner:
            handoffs.append(got - board.given_back)
        board.owner = me
        time.sleep(0.001)
        board.given_back = time.monotonic()
        lock.unlock()
        if got > end:
            return handoffs, longest
        while board.owner == me:
            time.sleep(0.0002)


def loop(seconds):
    """Locks again as soon as it has unlocked, like a worker with a full queue. Returns how many turns it had, and the
    longest wait."""
    turns, longest, asked = 0, 0, time.monotonic()
    end = asked + float(seconds)
    while asked < end:
        lock.lock()
        longest = max(longest, time.monotonic() - asked)
        turns += asked < end
        time.sleep(0.001)
        lock.unlock()
        asked = time.monotonic()
    return turns, longest


def lock_now():
    """Takes the lock and returns the time at which it got it."""
    lock.lock()
    return time.monotonic()


def die_after_first_command():
    ask = lock.ask

    def last_command(*words):
        ask(*words)
        os.kill(os.getpid(), signal.SIGKILL)

    lock.ask = last_command
    lock.lock()


name, address, key, lease = sys.argv[1:]
lock = next(each for each in LOCKS if each.name == name)(address, key, int(lease))
orders = {"cycle": cycle, "take_turns": take_turns, "loop": loop, "lock": lock_now, "unlock": lambda: lock.unlock(),
          "die": die_after_first_command}
print(json.dumps("ready"), flush=True)
for line in sys.stdin:
    order, *arguments = line.split()
    print(json.dumps(orders[order](*arguments)), flush=True)
