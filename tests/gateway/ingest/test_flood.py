"""A device that floods a gateway over MQTT does not starve the other devices."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from math import inf
from pathlib import Path
from typing import Literal

import pytest

from edge.gossip.config import GossipConfig
from edge.gossip.plumtree import Plumtree
from edge.mqtt.messages import CLIENT
from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.model_client import ModelClient
from edge.mqtt.mosquitto import mosquitto
from edge.mqtt.packets import PORT
from edge.mqtt.paho_binding import PahoBinding
from edge.mqtt.session import SessionConfig
from edge.observation import Observation, ObservationId, Observed
from edge.sensors.sensor import SensorConfig, Sensors
from edge.star.config import PublishConfig, StarConfig, SubscribeConfig
from edge.star.node import Star
from gateway.delivery.spool import PREFIX, Bounds
from gateway.ingest.shards import ShardsConfig, shard_plan
from gateway.ingest.share import Share, ShareConfig
from gateway.node import Gateway, GatewayConfig
from kv.client import Client, Static
from kv.tiers import tier
from tests.addresses import own_addresses
from tests.edge.mqtt.loopback import Broker
from tests.edge.outcome import Outcome
from tests.gateway.ingest.disks import on_disk
from tests.ports import free_port
from tests.waiting import until
from underlay.faults import Heal, Partition
from underlay.hosting.loopback import LocalDevices, Site
from underlay.links.link import LinkSpec
from underlay.messages import Protocol
from underlay.node import Context, Node, Timer
from underlay.plan import BindingPlan, DevicePlan, NodePlan, Plan
from underlay.simulation import World, every_pair
from underlay.simulation.scenario import plan_of

HOSTS = ("store1", "store2", "store3")
SENSIBLE, FLOOD = ("cam1", "cam2", "cam3"), "eve"
OBSERVED_UNTIL_S, END_S = 60.0, 150.0
AWAY = ((10.0, Partition((HOSTS,))), (OBSERVED_UNTIL_S, Heal()))
DEADLINE_S = 6.0
"""Of the comparison."""
RADIO = LinkSpec(rate_kbps=500.0, delay_ms=10.0, loss_ratio=0.01)
WIRE = LinkSpec(rate_kbps=100_000.0, delay_ms=1.0)
FAR = LinkSpec(rate_kbps=100_000.0, delay_ms=100.0)
"""With batches of four that is some twenty observations of a device a second."""
SESSION = SessionConfig(keepalive_s=5)
MQTT = BindingPlan(CLIENT, ModelClient, PahoBinding, PORT)


def star(config: SubscribeConfig) -> DevicePlan:
    """One session for everybody."""
    node = partial(Star, StarConfig(("hub",), subscribe=config, session=SESSION))
    return DevicePlan((NodePlan("star", node, 0),), (MQTT,))


ONE_SESSION = star(SubscribeConfig(deliver_to="gateway"))
SHARDS = shard_plan(ShardsConfig(("sink",), ("hub",), (*SENSIBLE, FLOOD), shards=2, session=SESSION))


def flooded_network(
    seed: int,
    *,
    per_s: float = 50.0,
    bounds: Bounds,
    away: bool = True,
    subscriber: DevicePlan = ONE_SESSION,
    qos: Literal[0, 1, 2] = 1,
) -> Plan:
    """Three cameras that observe twice a second and one that does as often as it likes, all through one
    broker to a gateway whose storage tier is far, or away for most of the time."""
    store = tier("paxos", HOSTS)
    nodes: dict[str, dict[str, Callable[[], Node]]] = {
        host: {node.name: node.make for node in plans} for host, plans in store.nodes().items()
    }

    def connect(lanes: int) -> Client[Context]:
        return Client(store.directory(), lanes=lanes)

    keeper = partial(Gateway, connect, GatewayConfig(bounds=bounds))
    nodes["hub"] = {}
    nodes["sink"] = {"gateway": keeper, **{node.name: node.make for node in subscriber.nodes}}
    for i, cam in enumerate((*SENSIBLE, FLOOD)):
        period_s = 1 / per_s if cam == FLOOD else 0.5
        sensor = SensorConfig("temperature", period_s, 5.0 + 0.05 * i, OBSERVED_UNTIL_S, i, seed)
        config = StarConfig(("hub",), PublishConfig(qos), session=SESSION)
        nodes[cam] = {"star": partial(Star, config), "sensors": partial(Sensors, (sensor,), "star")}
    return plan_of(
        nodes,
        [
            *(("hub", cam, RADIO) for cam in (*SENSIBLE, FLOOD)),
            ("hub", "sink", WIRE),
            *(("sink", host, WIRE if away else FAR) for host in HOSTS),
            *((a, b, WIRE) for a, b in every_pair(HOSTS)),
        ],
        faults=AWAY if away else (),
        bindings={**{cam: [MQTT] for cam in (*SENSIBLE, FLOOD)}, "sink": subscriber.bindings},
        programs={"hub": [mosquitto(BrokerConfig())]},
        seed=seed,
        duration_s=END_S,
    )


def ids(outcome: Outcome, event: str, *devices: str) -> list[str]:
    """Of these devices' observations, in order."""
    return [record["id"] for record in outcome.of(event) if record["id"].partition(":")[0] in devices]


def assert_others_have_their_share(outcome: Outcome) -> None:
    """Everything of the sensible ones arrives in time and is stored; what the flood loses is said."""
    generated = ids(outcome, "generated", *SENSIBLE)
    late = [id_ for id_ in generated if outcome.arrived_s.get(id_, inf) > outcome.made_s[id_] + DEADLINE_S]
    assert late == []
    assert set(ids(outcome, "stored", *SENSIBLE)) == set(generated)
    lost = ids(outcome, "dead-lettered", FLOOD)
    assert lost
    stored = ids(outcome, "stored", FLOOD)
    assert sorted(lost + stored) == sorted(ids(outcome, "generated", FLOOD))
    assert stored == sorted(stored, key=lambda id_: int(id_.partition(":")[2]))


@pytest.mark.sweep(1)
@pytest.mark.parametrize("subscriber", [ONE_SESSION, SHARDS], ids=["one session", "shards"])
@pytest.mark.slow
def test_while_the_tier_is_away_others_pass_the_flood(subscriber: DevicePlan, seed: int) -> None:
    bounds = Bounds(bytes_max=80_000)
    assert_others_have_their_share(Outcome(flooded_network(seed, bounds=bounds, subscriber=subscriber)))


@pytest.mark.sweep(1)
def test_where_the_tier_is_slow_others_pass_the_flood(seed: int) -> None:
    bounds = Bounds(entries_max=100, batch_max=4)
    assert_others_have_their_share(Outcome(flooded_network(seed, bounds=bounds, away=False)))


@pytest.mark.parametrize("qos", [0, 2])
@pytest.mark.slow
def test_without_acknowledgements_to_withhold_it_is_the_same(qos: Literal[0, 2]) -> None:
    """What waits then is in the subscriber's memory, which the flood would fill."""
    subscriber = star(SubscribeConfig(qos, deliver_to="gateway"))
    bounds = Bounds(bytes_max=80_000)
    assert_others_have_their_share(Outcome(flooded_network(0, bounds=bounds, subscriber=subscriber, qos=qos)))


@pytest.mark.sweep(3)
def test_equal_senders_are_throttled_without_loss(seed: int) -> None:
    outcome = Outcome(flooded_network(seed, per_s=2.0, bounds=Bounds(bytes_max=15_000)))
    assert outcome.of("spool-full")
    assert outcome.of("dead-lettered") == []
    assert {record["id"] for record in outcome.of("stored")} == set(outcome.made_s)


def gateway_without_store() -> Gateway:
    """A gateway whose storage tier never comes."""
    bounds = Bounds(entries_max=1000)
    return Gateway(lambda lanes: Client(Static(("away/store",)), lanes=lanes), GatewayConfig(bounds=bounds))


def spooled(items: Iterable[tuple[bytes, bytes]]) -> Counter[str]:
    """How many observations of each device are in the gateway's store."""
    return Counter(Observation.decode(data).id.device for key, data in items if key.startswith(PREFIX))


@pytest.mark.parametrize("keeper", ["gateway", "share"])
@pytest.mark.slow
def test_where_gossip_brings_it_others_pass_the_flood_too(keeper: str) -> None:
    """However much of it there is: what a peer has in its hands for the keeper is bounded for all
    together."""
    nodes: dict[str, dict[str, Callable[[], Node]]] = {
        cam: {"gossip": partial(Plumtree, GossipConfig(("sink",)))} for cam in ("cam1", FLOOD)
    }
    nodes["away"] = {}
    nodes["sink"] = {
        "gossip": partial(Plumtree, GossipConfig(("cam1", FLOOD), deliver_to=keeper)),
        "share": partial(Share, ShareConfig(("sink",), 1)),
        "gateway": gateway_without_store,
    }
    world = World(plan_of(nodes, [("sink", "cam1", WIRE), ("sink", FLOOD, WIRE)]))

    def observe(cam: str, number: int) -> None:
        seen = Observation(ObservationId(cam, number), "temperature", 0.0, world.now, b"")
        world.inject(f"{cam}/gossip", Observed(seen))
        world.run_until(world.now + 0.002)

    observe("cam1", 0)
    for n in range(GossipConfig(()).pending_max + 100):
        observe(FLOOD, n)
    observe("cam1", 1)
    world.run_until(world.now + 1.0)
    assert spooled(world.durable("sink/gateway").items())["cam1"] == 2


class Burst(Node):
    """A sensor that hands the star so many observations, and so many at a time."""

    protocol = Protocol("sensors")

    def __init__(self, count: int, at_once: int) -> None:
        self._count = count
        self._at_once = at_once

    def on_start(self, ctx: Context) -> None:
        ctx.set_timer(0, 0.5)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        assert isinstance(timer, int)
        for number in range(timer, timer + self._at_once):
            id_ = ObservationId(ctx.device, number)
            seen = Observation(id_, "temperature", float(number), ctx.now, b"21.5")
            ctx.send(f"{ctx.device}/star", Observed(seen))
        if timer + self._at_once < self._count:
            ctx.set_timer(timer + self._at_once, 0.02)


@pytest.mark.needs("mosquitto")
@pytest.mark.slow
def test_with_mosquitto_and_paho_others_pass_the_flood(tmp_path: Path) -> None:
    """The broker drops nothing here, however slow this machine is: they would wait as long as the tier is
    away."""
    port = free_port()
    addresses = own_addresses(("hub", "sink", "cam1", FLOOD, "away"))
    client = BindingPlan(CLIENT, ModelClient, partial(PahoBinding, port=port), port)

    def camera(count: int, at_once: int) -> DevicePlan:
        publisher = partial(Star, StarConfig(("hub",), PublishConfig(), session=SESSION))
        sensor = partial(Burst, count, at_once)
        return DevicePlan((NodePlan("star", publisher, 7000), NodePlan("sensors", sensor, 7001)), (client,))

    subscriber = partial(Star, StarConfig(("hub",), subscribe=SubscribeConfig(deliver_to="gateway")))
    nodes = (NodePlan("star", subscriber, 7000), NodePlan("gateway", gateway_without_store, 7002))
    devices = {"sink": DevicePlan(nodes, (client,)), "cam1": camera(100, 1), FLOOD: camera(2000, 20)}
    site = Site(tmp_path, devices, addresses, ports={"store": 7003})
    broker = Broker(tmp_path / "broker", addresses["hub"], port, BrokerConfig(max_queued=10_000))
    asyncio.run(broker.start())
    try:
        with LocalDevices(site) as hosts:
            hosts.start("sink")
            hosts.start("cam1", FLOOD)
            until(lambda: spooled(on_disk(tmp_path, "sink", "gateway"))["cam1"] == 100, pause_s=0.05)
    finally:
        broker.kill()
