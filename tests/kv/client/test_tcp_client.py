"""The asyncio client against real hosts on loopback, including host crashes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from kv.client.directory import CONTROLLER
from kv.client.retry_policy import RetryPolicy
from kv.client.tcp_client import OutcomeUnknown, Page, Store, StoreFailed, value_of
from kv.slots import slot_of
from kv.tiers import Kind, tier
from tests.kv.loopback import HOSTS, Running
from underlay.node import device_of

pytestmark = pytest.mark.integration


@pytest.fixture(params=["paxos", "sharded"])
def running(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Running]:
    kind: Kind = request.param
    cluster = Running(tier(kind, HOSTS, groups=2), tmp_path)
    with cluster.hosts:
        cluster.hosts.start()
        yield cluster


def test_versioned_puts_locks_and_transactions(running: Running) -> None:
    tokens = []

    async def increment(store: Store) -> None:
        async with store.lock(b"lock") as token:
            tokens.append(token)
            await store.set(b"n", b"%d" % (int(await store.get(b"n") or 0) + 1))

    async def use(store: Store) -> None:
        version = await store.put(b"k", b"v", 0)
        assert await store.put(b"k", b"w", 0) is None
        assert await store.get_versioned(b"k") == (b"v", version)
        await asyncio.gather(*(increment(store) for _ in range(8)))
        assert await store.get(b"n") == b"8"
        assert tokens == sorted(set(tokens))
        largest = bytes(1_048_576)
        assert await store.set(b"k", largest)
        outcomes = await store.transaction((b"GETDEL", b"k"), (b"SET", b"{k}2", largest))
        assert [outcome.value for outcome in outcomes] == [largest, "OK"]
        with pytest.raises(StoreFailed, match=r"value of 1048577 bytes .* 1048576"):
            await store.set(b"k", largest + b"x")
        with pytest.raises(StoreFailed, match="CROSSSLOT"):
            await store.transaction((b"DEL", b"n"), (b"DEL", b"k"))

    running.use(use)


def test_each_method_of_the_store_has_its_effect(running: Running) -> None:
    async def use(store: Store) -> None:
        assert await store.get(b"k") is None
        assert await store.set(b"k", b"v")
        assert not await store.set(b"k", b"w", only_if="NX")
        assert await store.append(b"k", b"w") == 2
        assert await store.get(b"k") == b"vw"
        assert await store.incr(b"n", 5) == 5
        assert await store.delete(b"n") == 1
        with pytest.raises(StoreFailed, match="not an integer"):
            await store.incr(b"k")
        keys = [b"obs:{cam1}:%03d" % number for number in range(25)]
        await asyncio.gather(*(store.set(key, key[-3:]) for key in keys))
        pages: list[Page] = []
        async for page in store.pages(b"obs:{cam1}:", b"obs:{cam1};", 10):
            pages.append(page)
            await store.set(b"obs:{cam1}:024", b"later")
        assert [len(page.items) for page in pages] == [10, 10, 5]
        assert {page.revision for page in pages} == {pages[0].revision}
        assert pages[-1].items[-1] == (keys[-1], b"024")
        large = [b"big:{large}:%d" % n for n in range(5)]
        for key in large:
            await store.set(key, key * 4000)
        scanned = [
            item async for page in store.pages(b"big:{large}:", b"big:{large};") for item in page.items
        ]
        assert scanned == [(key, key * 4000) for key in large]
        assert sorted([key async for key in store.scan(b"obs:*", 7)]) == keys
        for group, replicas in store.directory.groups.items():
            told = []
            while not (all(told) and any(status.role == "leader" for status in told)):
                told = [await store.status(replica) for replica in replicas]
            assert [status.group for status in told] == [group] * 3

    running.use(use)


def test_a_killed_leader_costs_time_and_nothing_else(running: Running) -> None:
    async def use(store: Store) -> None:
        for number in range(30):
            assert await store.append(b"k", b"%02d" % number) == 2 * number + 2
            if number == 10:
                reply = await store.do((b"GET", b"k"))
                running.hosts.kill(device_of(reply.replica))
        assert await store.get(b"k") == b"".join(b"%02d" % number for number in range(30))

    running.use(use, RetryPolicy(try_s=0.3))


@pytest.mark.slow
def test_without_a_majority_nothing_is_promised(running: Running) -> None:
    async def use(store: Store) -> None:
        assert value_of(await store.do((b"SET", b"k", b"v"), deadline_s=40.0)) == "OK"
        for device in running.hosts.running[1:]:
            running.hosts.kill(device)
        with pytest.raises(OutcomeUnknown):
            await store.set(b"k", b"w")
        with pytest.raises(StoreFailed, match="TRYAGAIN"):
            await store.get(b"k")

    running.use(use, RetryPolicy(deadline_s=3.0, try_s=0.3))


def test_the_controller_is_a_group_of_its_own(tmp_path: Path) -> None:
    cluster = Running(tier("sharded", HOSTS, groups=2), tmp_path)

    async def use(store: Store) -> None:
        await store.set(b"k", b"v")
        current = store.directory.configuration
        others = {
            name: group
            for name, group in current.groups.items()
            if name != store.directory.group_of(slot_of(b"k"))
        }
        store.directory.configuration = replace(current, number=0, groups=others)
        assert [key async for key in store.scan()] == [b"k"], "a scan asks it for new groups"
        reply = await store.do((b"BH.MOVE", b"0-9", b"g2"), group=CONTROLLER)
        assert reply.outcome is not None
        assert reply.outcome.value == 2

    with cluster.hosts:
        cluster.hosts.start()
        cluster.use(use)
