"""Measures the cost of executing an operation on the key-value machine and of checkpointing it.

`python -m bench.machine` prints microseconds per operation, the median of five runs. Changed records are
written to an in-memory store after every 1,000 operations.
"""

from __future__ import annotations

import gc
import time
from collections.abc import Callable
from random import Random
from statistics import median

from kv.machine import KeyValueMachine
from kv.operations import Command, Operation
from kv.state.records import Records, apply
from underlay.store import OrderedMap

OPERATIONS = 50_000
SESSIONS = 64
TAKEN_EVERY = 1_000
VALUE = b"x" * 64

MIXES: dict[str, Callable[[bytes, int], Command]] = {
    "SET": lambda key, number: (b"SET", key, VALUE),
    "SET with a deadline": lambda key, number: (b"SET", key, VALUE, b"PX", b"60000"),
    "APPEND of 3 bytes": lambda key, number: (b"APPEND", key, b"abc"),
    "INCR": lambda key, number: (b"INCR", key),
    "SET and DEL by turns": lambda key, number: (b"DEL", key) if number % 2 else (b"SET", key, VALUE),
}


def measure(make: Callable[[bytes, int], Command], tagged: bool, seed: int) -> tuple[float, float]:
    """Microseconds an operation to execute it, and to take its records."""
    rng = Random(seed)
    pattern = b"{a}key:%03d" if tagged else b"key:%03d"
    operations = [
        Operation(make(pattern % rng.randrange(1000), number), 1 + number % SESSIONS, number + 1)
        for number in range(OPERATIONS)
    ]
    machine, store = KeyValueMachine(), OrderedMap()
    machine.open(Records(store))
    executed_s = taken_s = 0.0
    gc.collect()
    for first in range(0, OPERATIONS, TAKEN_EVERY):
        began_s = time.perf_counter()
        for number in range(first, first + TAKEN_EVERY):
            machine.execute(operations[number], number / 10_000)
        executed_s += time.perf_counter() - began_s
        began_s = time.perf_counter()
        machine.save()
        apply(store, b"", machine.records.take_changes().items())
        taken_s += time.perf_counter() - began_s
    return executed_s / OPERATIONS * 1e6, taken_s / OPERATIONS * 1e6


def main() -> None:
    print("| 1,000 keys, 64 sessions | execute, one slot | execute, 1,000 slots | its records |")
    print("|---|---|---|---|")
    for name, make in MIXES.items():
        together = [measure(make, True, seed) for seed in range(5)]
        apart = [measure(make, False, seed) for seed in range(5)]
        one, many = median(e for e, _ in together), median(e for e, _ in apart)
        taken = median(t for _, t in together)
        print(f"| {name} | {one:.1f} µs | {many:.1f} µs | {taken:.1f} µs |")
    machine = KeyValueMachine()
    for number in range(1000):
        machine.execute(Operation((b"SET", b"key:%d" % number, VALUE)), 1.0)
    reads = [(b"GET", b"key:%d" % (number % 1000)) for number in range(OPERATIONS)]
    began_s = time.perf_counter()
    for read in reads:
        machine.query(read)
    print(f"| GET, asked | {(time.perf_counter() - began_s) / OPERATIONS * 1e6:.1f} µs | the same | - |")


if __name__ == "__main__":
    main()
