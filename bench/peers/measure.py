# SPDX-License-Identifier: MIT
"""measure.py <folder of unpacked packages> [<name of a lock>...]: prints a table that compares all locks, or the named
ones. Every entry is observed in this run, on processes that are stopped, killed or given a different clock."""

import contextlib
import itertools
import json
import os
import pathlib
import select
import signal
import statistics
import struct
import subprocess
import sys
import tempfile
import time

from locks import LOCKS, Recipe
from servers import SERVERS, Missing

LEASE = 3  # seconds. memcached counts whole seconds, and may end a lease up to one second early
WAITERS = 8
LOOPS = 4
keys = (f"peers-{number}" for number in itertools.count())


class Worker:
    """A process of worker.py."""

    def __init__(self, kind, address, key, **environment):
        worker = os.path.join(os.path.dirname(__file__), "worker.py")
        command = [sys.executable, "-B", worker, kind.name, address, key, str(LEASE)]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        env=os.environ | environment)

    def tell(self, *order):
        self.process.stdin.write((" ".join(map(str, order)) + "\n").encode())
        self.process.stdin.flush()

    def answer(self, seconds=60.0):
        """Returns None if no answer arrives in time."""
        if not select.select([self.process.stdout], [], [], max(0, seconds))[0]:
            return None
        line = self.process.stdout.readline()
        if not line:
            raise RuntimeError("a worker has ended too early")
        return json.loads(line)

    def ask(self, *order):
        self.tell(*order)
        return self.answer()


@contextlib.contextmanager
def workers(count, kind, address, **environment):
    """Starts `count` processes that share a new lock. If an environment is given, starts one more process with it."""
    key = next(keys)
    started = [Worker(kind, address, key) for _ in range(count)]
    if environment:
        started.append(Worker(kind, address, key, **environment))
    try:
        for worker in started:
            worker.answer()
        yield started
    finally:
        for worker in started:
            worker.process.kill()
            worker.process.communicate()


def free_cycle(kind, address):
    with workers(1, kind, address) as [one]:
        return f"{one.ask('cycle') * 1e6:.0f}"


def hand_off(kind, address, folder):
    """Returns the mean hand-off time and the longest wait. The median would be useless: if all workers poll at a fixed
    pace, it is either zero or a whole pause, by chance."""
    board = pathlib.Path(folder, "board")
    board.write_bytes(bytes(16))
    with workers(WAITERS + 1, kind, address) as all_of_them:
        for worker in all_of_them:
            worker.tell("take_turns", board, 5)
        handoffs, longest = zip(*(worker.answer() for worker in all_of_them))
    return f"{statistics.mean(itertools.chain(*handoffs)) * 1e3:.1f}", f"{max(longest) * 1e3:.0f}"


def in_a_loop(kind, address):
    """Returns the smallest share of turns that any of LOOPS workers got (an even share is 100 %), and the longest
    wait."""
    with workers(LOOPS, kind, address) as all_of_them:
        for worker in all_of_them:
            worker.tell("loop", 5)
        turns, waits = zip(*(worker.answer() for worker in all_of_them))
    return f"{100 * LOOPS * min(turns) / sum(turns):.0f} %", f"{max(waits) * 1e3:.0f}"


def killed_holder(kind, address, order="lock"):
    """Returns how long the lock stays unavailable after its holder is killed. With order="die", the holder dies after
    its first command."""
    with workers(2, kind, address) as [holder, waiter]:
        holder.tell(order)
        if order == "lock":
            holder.answer()
            holder.process.kill()
        holder.process.wait()
        killed = time.monotonic()
        waiter.tell("lock")
        got = waiter.answer(3 * LEASE)
    return "for ever" if got is None else f"{got - killed:.1f} s"


def killed_at_worst(kind, address):
    after_all = killed_holder(kind, address)
    if issubclass(kind, Recipe) and after_all != "for ever" and killed_holder(kind, address, "die") == "for ever":
        return f"{after_all}; for ever if killed after the first command"
    return after_all


def paused_holder(kind, address):
    """The holder is stopped for longer than its lease, resumes, and unlocks while the next owner holds the lock. Does a
    third worker get in?"""
    with workers(3, kind, address) as [holder, second, third]:
        holder.ask("lock")
        holder.process.send_signal(signal.SIGSTOP)
        second.tell("lock")
        got = second.answer(2 * LEASE)
        third.tell("lock")
        holder.process.send_signal(signal.SIGCONT)
        was_its_own = holder.ask("unlock")
        if got is None:
            return "keeps the lock"
        third_got = third.answer(got + LEASE / 2 - time.monotonic())
    if third_got is not None:
        return "**deletes the next one's: two are in**"
    return "loses it, and is not told" if was_its_own else "loses it, and is told"


def fast_clock(kind, address, folder):
    """A worker whose clock is a minute ahead asks for a lock that another worker holds."""
    offset = pathlib.Path(folder, "offset")
    offset.write_bytes(struct.pack("q", 60 * 10**9))
    clock = {"LD_PRELOAD": os.environ["DISTLOCK_CLOCK_SHIM"], "DISTLOCK_CLOCK_OFFSET_FILE": str(offset)}
    with workers(1, kind, address, **clock) as [holder, ahead]:
        holder.ask("lock")
        ahead.tell("lock")
        return "waits" if ahead.answer(LEASE / 2) is None else "**gets in: two are in**"


def row(kind, folder, unpacked):
    if not kind.is_there():
        raise Missing(kind.package)
    with SERVERS[kind.server](folder, unpacked) as address:
        return [kind.name, free_cycle(kind, address), *hand_off(kind, address, folder), *in_a_loop(kind, address),
                killed_at_worst(kind, address), paused_holder(kind, address), fast_clock(kind, address, folder)]


def main(unpacked, *names):
    head = ["Lock", "Free cycle µs", "Hand-off ms", "Longest wait ms", "Least share in a loop",
            "Longest wait there ms", "A killed holder blocks others for", "A holder pauses past its lease",
            "A waiter's clock is a minute fast"]
    rows, skipped = [head, ["---"] * len(head)], []
    for kind in LOCKS:
        if names and kind.name not in names:
            continue
        print(f"== {kind.name}", file=sys.stderr)
        with tempfile.TemporaryDirectory() as folder:
            try:
                rows.append(row(kind, folder, unpacked))
            except Missing as package:
                skipped.append(f"skipped: {kind.name}. Install the package {package}.\n")
    widths = [max(map(len, column)) for column in zip(*rows)]
    for cells in rows:
        print("| " + " | ".join(cell.ljust(width) for cell, width in zip(cells, widths)) + " |")
    print(*skipped, sep="", end="")


signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are stopped too
main(*sys.argv[1:])
