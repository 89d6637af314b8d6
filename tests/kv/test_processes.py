"""Acknowledged writes are applied exactly once while real processes are repeatedly killed under load."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path
from time import monotonic

import msgspec
import pytest

from kv.checking.history import Call
from kv.client.retry_policy import RetryPolicy
from kv.client.tcp_client import Store
from kv.operations import Command
from kv.tiers import Kind, tier
from tests.kv.checking.redis_histories import find_violation
from tests.kv.cluster import HOT_KEYS, mixed
from tests.kv.loopback import HOSTS, Running
from tests.waiting import until_async

pytestmark = pytest.mark.integration

CLIENTS = 5
ROUNDS = 4
PATIENCE = RetryPolicy(deadline_s=20.0, try_s=0.5)


class Recorder:
    """A client with its own session that makes one random call after another, and records them."""

    def __init__(self, name: str, seed: int) -> None:
        self.calls: list[Call] = []
        self._name = name
        self._rng = random.Random(f"{seed}, {name}")
        self._number = 0

    async def work(self, store: Store, stopped: asyncio.Event) -> None:
        while not stopped.is_set():
            self._number += 1
            command: Command = mixed(self._rng, b"<%s-%d>" % (self._name.encode(), self._number))
            call = Call(self._name, command, monotonic())
            outcome = (await store.do(command)).outcome
            if outcome is None:  # it may have been executed
                self.calls.append(call)
            elif outcome.executed:
                self.calls.append(msgspec.structs.replace(call, returned_s=monotonic(), outcome=outcome))
            await asyncio.sleep(self._rng.uniform(0.0, 0.02))


async def run_with_faults(running: Running, seed: int) -> list[Call]:
    """Kill and restart one host after another while clients work. Return their calls."""
    rng, stopped = random.Random(seed), asyncio.Event()
    recorders = [Recorder(f"c{number}", seed) for number in range(CLIENTS)]
    stores = [running.store(PATIENCE) for _ in recorders]
    for store in stores:
        await store.__aenter__()
    try:
        for key in HOT_KEYS:
            await stores[0].delete(key)
        pairs = zip(recorders, stores, strict=True)
        work = [asyncio.create_task(recorder.work(store, stopped)) for recorder, store in pairs]
        for _ in range(ROUNDS):
            await asyncio.sleep(rng.uniform(0.3, 1.2))
            host = rng.choice(HOSTS)
            running.hosts.kill(host)
            await asyncio.sleep(rng.uniform(0.0, 1.5))
            await asyncio.to_thread(running.hosts.start, host)
        before = sum(len(recorder.calls) for recorder in recorders)
        enough = max(before + 20 * CLIENTS, 50 * CLIENTS)
        await until_async(lambda: sum(len(recorder.calls) for recorder in recorders) > enough)
        stopped.set()
        await asyncio.gather(*work)
    finally:
        for store in stores:
            await store.__aexit__(None, None, None)
    return [call for recorder in recorders for call in recorder.calls]


@pytest.mark.timeout(120)
@pytest.mark.sweep(1)
@pytest.mark.parametrize("kind", ["paxos", "sharded", "primary-backup"])
def test_histories_are_linearizable_though_processes_are_killed(
    kind: Kind, seed: int, tmp_path: Path
) -> None:
    running = Running(tier(kind, HOSTS, groups=2, replicas=2 if kind == "primary-backup" else 3), tmp_path)
    with running.hosts:
        running.hosts.start()
        history = asyncio.run(run_with_faults(running, seed))
    assert sum(call.returned_s is not None for call in history) > 0.9 * len(history)
    violation = find_violation(history)
    assert violation is None, violation
