"""Sweeps run directly on the store's state machine, so that tests can interleave and count their commands."""

from collections import Counter
from contextlib import suppress
from random import Random

import pytest

from gateway.messages import ClockState
from gateway.storage.packing.backlog import Backlog
from gateway.storage.retention import pages
from gateway.storage.retention.census import Census
from gateway.storage.retention.recording import Recorder
from gateway.storage.retention.slot_access import Sweep
from gateway.storage.retention.sweeper import count_and_delete
from gateway.storage.script import CommandFailed
from gateway.storage.series.codec import decode_block
from kv.client.directory import Static
from kv.machine import KeyValueMachine
from kv.machine.commands import beyond_limits
from kv.operations import Operation
from tests.gateway.storage.retention.model import items_of

LATE_S = 10**9


def unpacked(items):
    """The items with each block replaced by its entries. Blocks must not overlap, nor repeat a loose key."""
    loose = {key: value for key, value in items.items() if not key.startswith(b"packed:")}
    packed, last = {}, b""
    for key in sorted(items.keys() - loose):
        block = decode_block(key, items[key])
        assert block.key(0) > last
        packed, last = packed | block.entries(), block.key(-1)
    assert not packed.keys() & loose
    return packed | loose


class Store:
    """A state machine with the censuses of some gateways. It is also the context of its writers."""

    def __init__(self, gateways=1, seed=0):
        self.machine = KeyValueMachine()
        self.rng = Random(seed)
        self.unix_now = 0
        self.other_clocks = []
        self.full = False
        self.commands = Counter()
        self.censuses = [Census(Static(["store1/g1"])) for _ in range(gateways)]

    def do(self, *command):
        assert not beyond_limits(command)
        if self.full and not self.machine.is_read(command) and command[0] != b"DEL":
            raise CommandFailed("NOSPACE")
        self.commands[command[0]] += 1
        outcome = self.machine.execute(Operation(command), self.unix_now)
        if outcome.failure.startswith("COMPACTED"):
            raise CommandFailed(outcome.failure)
        assert not outcome.failure
        return outcome.value

    def add(self, *observations, recorded=True):
        items = items_of(*observations)
        values = {one.key(): items.pop(one.key()) for one in observations}
        self.restore(items)
        self.do(*Recorder(enabled=recorded).insertion(self, values))

    def restore(self, items):
        for key, value in items.items():
            self.do(b"SET", key, value, b"NX")

    def backup(self):
        return {key: self.do(b"GET", key) for key in self.do(b"KEYS", b"*")}

    def held(self):
        return {key for key in unpacked(self.backup()) if not key.startswith(pages.PREFIX)}

    def pack(self, backlog=None):
        """Return the commands."""
        return list(self.packing(backlog))

    def packing(self, backlog=None, crash_ratio=0.0):
        """Scan, and pack readings of any age. Yields each command before it is executed."""
        if backlog is None:
            backlog = Backlog(Static(["store1/g1"]))
        yield from self.commands_of(backlog.scan(Sweep(LATE_S, self.rng, ())))
        for _ in range(1000):
            if not backlog:
                return
            try:
                for command in self.commands_of(backlog.step(Sweep(LATE_S, self.rng, ()))):
                    if self.rng.random() < crash_ratio:
                        return
                    yield command
            except CommandFailed:
                if self.full:
                    return
        pytest.fail("the packer makes no progress")

    def commands_of(self, script):
        """Run a script. Yields each command before it is executed."""
        with suppress(StopIteration):
            command, _ = next(script)
            while True:
                yield command
                try:
                    value = self.do(*command)
                except CommandFailed as error:
                    command, _ = script.throw(error)
                else:
                    command, _ = script.send(value)

    def sweep(self, retention, crash_ratio=0.0, packers=0):
        """All gateways sweep at once, each until it succeeds. Return the number of keys that they listed."""
        sweeps = []
        running = [self._steps(n, retention, crash_ratio, sweeps) for n in range(len(self.censuses))]
        running += [self.packing(crash_ratio=crash_ratio) for _ in range(packers)]
        while running:
            steps = self.rng.choice(running)
            if not all(next(steps, False) for _ in range(self.rng.choice((1, 1, 3, 30)))):
                running.remove(steps)
        return sum(sweep.listed_keys for sweep in sweeps)

    def interrupted(self, retention):
        """Sweep with the first gateway. Yields each command before it is executed."""
        return self._steps(0, retention, crash_ratio=0.0, sweeps=[])

    def _steps(self, gateway, retention, crash_ratio, sweeps):
        for attempt in range(100):
            clocks = [ClockState("sink", self.unix_now), *self.other_clocks]
            sweeps.append(Sweep(self.unix_now, self.rng, clocks))
            script = count_and_delete(self.censuses[gateway], retention, sweeps[-1])
            try:
                for command in self.commands_of(script):
                    if attempt <= 3 and self.rng.random() < crash_ratio:
                        break
                    yield command
                else:
                    return
            except CommandFailed:
                continue
            if self.rng.random() < 0.5:  # otherwise it only gave up waiting
                self.censuses[gateway] = Census(Static(["store1/g1"]))
        pytest.fail("the sweep makes no progress")
