"""Gossip's guarantees on lossy, failing, slow and shared networks."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial
from itertools import combinations

import pytest

from edge.gossip.config import GossipConfig
from edge.gossip.plumtree import Plumtree
from edge.observation import Observation, ObservationId, Observed
from tests.edge.busy_sink import BusySink
from tests.edge.gossip.networks import RADIO, WIFI_EDGE, WIRE, GossipNetwork, line
from underlay.faults import Crash, Heal, Partition, Restart
from underlay.links.link import LinkSpec
from underlay.network import Channel, seeded
from underlay.node import Node
from underlay.simulation import World, every_pair, plan_of
from underlay.simulation.scenario import Edge

NAMES = [f"cam{i}" for i in range(12)]
MESH: list[Edge] = [
    *((f"cam{i}", f"relay{i % 3}") for i in range(12)),
    *((f"cam{i}", f"relay{(i + 1) % 3}") for i in range(12)),
    ("relay0", "relay1"),
    ("relay1", "relay2"),
    ("relay2", "relay0"),
    ("relay0", "hub"),
    ("relay1", "hub"),
]
"""Twelve birdhouses in range of two relays each, as in the quickstart."""


def test_a_settled_tree_costs_one_message_for_each_receiver() -> None:
    """After a few broadcasts, almost no payload is sent twice. The exceptions are repairs that overtake the
    tree.
    """
    gossip = GossipNetwork(MESH)
    for i in range(20):
        gossip.tell(f"cam{i % 12}")
        gossip.run(0.5)
    before = gossip.sent()["Gossip"]
    for i in range(20):
        gossip.tell(f"cam{i % 12}")
        gossip.run(0.5)
    gossip.run(2.0)
    least = 20 * (len(gossip.devices) - 1)
    assert least <= gossip.sent()["Gossip"] - before <= 1.05 * least
    assert not gossip.late(1.0)


@pytest.mark.sweep(5)
def test_a_lossy_mesh_delivers_all_within_the_deadline(seed: int) -> None:
    """A tenth of all frames is lost, six in a row on average: next to nothing takes 10 s."""
    gossip = GossipNetwork(MESH, link=WIFI_EDGE, seed=seed)
    rng = seeded(seed, "test")
    for _ in range(60):
        gossip.tell(rng.choice(gossip.devices))
        gossip.run(0.25)
    gossip.run(10.0)
    assert len(gossip.late(10.0)) <= 0.02 * len(gossip.made) * len(gossip.devices)


@pytest.mark.sweep(3)
def test_photographs_cross_slow_radios_and_readings_are_not_drowned(seed: int) -> None:
    """60 kB of a photograph over 120 kbit/s hops take a while; readings made meanwhile do not."""
    gossip = GossipNetwork(MESH, link=RADIO, seed=seed)
    gossip.run(2.0)
    photograph = gossip.tell("cam0", bytes(30_000))
    readings = []
    for i in range(20):
        gossip.run(0.5)
        readings.append(gossip.tell(f"cam{i % 12}"))
    gossip.run(60.0)
    delivered = gossip.delivered()
    assert len(delivered[photograph]) == len(gossip.devices) - 1
    late = [
        (reading, device)
        for reading in readings
        for device, t_s in delivered[reading].items()
        if t_s - gossip.made[reading] > 2.0
    ]
    assert len(late) <= 0.05 * len(readings) * len(gossip.devices), "more than losses explain"
    assert not gossip.late(60.0)


def test_a_device_catches_up_after_downtime() -> None:
    """Readings and photographs from before and during its absence."""
    gossip = GossipNetwork(MESH, faults=[(5.0, Crash("cam3")), (20.0, Restart("cam3"))])
    before = [gossip.tell("cam1"), gossip.tell("cam3"), gossip.tell("cam2", bytes(20_000))]
    gossip.run(10.0)
    during = [gossip.tell(name) for name in NAMES if name != "cam3"] + [gossip.tell("hub", bytes(5_000))]
    gossip.run(30.0)
    assert len(gossip.hashes()) == 1
    had = {
        record["id"]
        for record in gossip.records("delivered")
        if record["device"] == "cam3" and record["t"] > 20
    }
    assert had == {*before, *during}


@pytest.mark.sweep(10)
def test_partitions_heal_and_all_hold_the_same(seed: int) -> None:
    """Each retry can be lost too, so no short time holds for all seeds."""
    assert catching_up_s(seed) < 600


def test_nine_in_ten_networks_catch_up_within_a_minute() -> None:
    assert sorted(catching_up_s(seed) for seed in range(10))[8] <= 60


@cache
def catching_up_s(seed: int) -> int:
    """The time until all hold the same, after crashes, restarts and partitions at random, at 20 % loss."""
    rng = seeded(seed, "test")
    names = [f"n{i}" for i in range(8)]
    edges = [pair for pair in every_pair(names) if rng.random() < 0.4] + line(*names)
    lossy = LinkSpec(rate_kbps=1000.0, delay_ms=15.0, jitter_ms=10.0, loss_ratio=0.2, burst_frames=2.0)
    gossip = GossipNetwork(dict.fromkeys(edges), link=lossy, seed=seed)
    down: set[str] = set()
    for _ in range(40):
        gossip.run(0.5)
        fate = rng.random()
        name = rng.choice(names)
        if fate < 0.1 and len(down) < 3:
            gossip.world.apply(Crash(name))
            down.add(name)
        elif fate < 0.2 and down:
            gossip.world.apply(Restart(min(down)))
            down.remove(min(down))
        elif fate < 0.25:
            gossip.world.apply(Partition((tuple(names[:4]),)))
        elif fate < 0.3:
            gossip.world.apply(Heal())
        if name not in down:
            gossip.tell(name, bytes(rng.choice((10, 10, 10, 4000))))
    gossip.world.apply(Heal())
    for name in sorted(down):
        gossip.world.apply(Restart(name))
    for second in range(600):
        if len(gossip.hashes()) == 1:
            return second
        gossip.run(1.0)
    return 600


def test_senders_back_off_from_dead_neighbours() -> None:
    """A clique whose other half died sends less and less towards it."""
    names = [f"n{i}" for i in range(6)]
    gossip = GossipNetwork(every_pair(names), faults=[(20.0, Crash(name)) for name in names[3:]])
    for _ in range(300):
        gossip.tell("n0")
        gossip.run(0.5)
    after = [
        r for r in gossip.records("link-usage") if r["t"] > 100 and r["target"] in names[3:] and r["cut"]
    ]
    assert sum(record["cut"] for record in after) < 50 * 0.5  # one to each of 3 in two minutes or so, from 3


def test_in_a_clique_on_a_channel_a_broadcast_is_one_transmission() -> None:
    """Everybody hears everybody: nobody relays."""
    gossip = GossipNetwork(channels=[Channel("air", WIRE, tuple(combinations(NAMES, 2)))])
    for i in range(24):
        gossip.run(0.5)
        gossip.tell(NAMES[i % 12])
    gossip.run(3.0)
    assert not gossip.late(0.5)
    assert gossip.sent()["Batch"] == 24


@pytest.mark.sweep(3)
def test_on_a_channel_relays_are_found_for_those_out_of_range(seed: int) -> None:
    """A line of eight in which each hears the next two; with losses."""
    names = [f"n{i}" for i in range(8)]
    pairs = tuple((a, b) for i, a in enumerate(names) for b in names[i + 1 : i + 3])
    spec = LinkSpec(rate_kbps=250.0, delay_ms=5.0, loss_ratio=0.05)
    gossip = GossipNetwork(channels=[Channel("air", spec, pairs)], seed=seed)
    rng = seeded(seed, "test")
    for _ in range(80):
        gossip.run(0.5)
        gossip.tell(rng.choice(names))
    gossip.run(15.0)
    assert not gossip.late(15.0)
    assert gossip.sent()["Batch"] < 80 * len(names)


@pytest.mark.sweep(2)
def test_a_photograph_on_a_channel_is_sent_about_once(seed: int) -> None:
    """Eleven ask for its 20 chunks; each is broadcast, and repeated only where it was lost."""
    spec = LinkSpec(rate_kbps=250.0, delay_ms=5.0, loss_ratio=0.01)
    gossip = GossipNetwork(channels=[Channel("air", spec, tuple(combinations(NAMES, 2)))], seed=seed)
    gossip.run(2.0)
    gossip.tell("cam0", bytes(20_000))
    gossip.run(30.0)
    assert not gossip.late(30.0)
    assert 20 <= gossip.sent()["Gossip"] < 2 * 20


def test_memory_is_bounded_and_what_was_evicted_is_not_asked_for() -> None:
    """A node that holds 50 kB at most forwards 200 kB all the same."""
    gossip = GossipNetwork(line("a", "b", "c"), memory_bytes=50_000)
    for _ in range(50):
        gossip.tell("a", bytes(4000))
        gossip.run(0.5)
    gossip.run(5.0)
    assert not gossip.late(5.0)
    assert all(gossip.peer(name).item_store.bytes <= 50_000 + 5_000 for name in "abc")
    assert all(not gossip.peer(name).fetch.missing for name in "abc")
    assert gossip.peer("b").item_store.evicted > 30


@pytest.mark.parametrize(("memory_bytes", "kept"), [(1_000_000, 180), (20_000, 0)])
def test_items_wait_in_the_item_store_while_the_sink_is_busy(memory_bytes: int, kept: int) -> None:
    """They are all stored afterwards, except those that were evicted, which are traced as gone."""
    devices: dict[str, dict[str, Callable[[], Node]]] = {
        name: {"gossip": partial(Plumtree, GossipConfig(("hub",)))} for name in ("cam1", "cam2")
    }
    hub = GossipConfig(("cam1", "cam2"), deliver_to="sink", memory_bytes=memory_bytes)
    devices["hub"] = {"gossip": partial(Plumtree, hub), "sink": partial(BusySink, (0.0, 100.0))}
    world = World(plan_of(devices, [("cam1", "hub"), ("cam2", "hub")], duration_s=200.0))
    for n in range(180):
        device = f"cam{1 + n % 2}"
        seen = Observation(ObservationId(device, n), "temperature", 0.0, world.now, bytes(200))
        world.inject(f"{device}/gossip", Observed(seen))
        world.run_until(world.now + 0.5)
    assert not [record for record in world.records() if record["event"] == "stored"]
    world.run_until(150.0)
    stored = [record["id"] for record in world.records() if record["event"] == "stored"]
    gone = [record["id"] for record in world.records() if record["event"] == "discarded"]
    assert len(stored) == len(set(stored))
    assert len(stored) >= max(kept, 20_000 // 600)
    assert len(stored) + len(gone) == 180
    for device in ("cam1", "cam2"):
        numbers = [int(id_.partition(":")[2]) for id_ in stored if id_.startswith(device)]
        assert numbers == sorted(numbers)
