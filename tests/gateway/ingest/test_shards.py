"""Sharded MQTT ingest: ownership, failover and per-device order."""

from __future__ import annotations

import asyncio
import subprocess
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from edge.events import Stored
from edge.mqtt.messages import CLIENT
from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.model_client import ModelClient
from edge.mqtt.mosquitto import mosquitto
from edge.mqtt.paho_binding import PahoBinding
from edge.mqtt.session import SessionConfig
from edge.observation import Observation, ObservationId, Observed
from edge.sensors.sensor import SensorConfig, Sensors
from edge.sink import Kept
from edge.star.config import PublishConfig, StarConfig
from edge.star.node import Star
from gateway.ingest.precedence import preference, shard_of
from gateway.ingest.shards import ShardsConfig, shard_plan
from tests.addresses import own_addresses
from tests.edge.mqtt.loopback import Broker
from tests.gateway.ingest.disks import on_disk
from tests.ports import free_port
from tests.waiting import until
from underlay.faults import AnyFault, Crash, LinkDown, LinkUp, Restart
from underlay.hosting.loopback import LocalDevices, Site
from underlay.links.link import LinkSpec
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer
from underlay.plan import BindingPlan, DevicePlan, NodePlan
from underlay.simulation.scenario import plan_of
from underlay.simulation.world import World
from underlay.tracing.trace import Record

CAMS = tuple(f"cam{n}" for n in range(1, 9))
GATEWAYS = ("gate1", "gate2", "gate3")
CRASH_S, RESTART_S, OBSERVED_UNTIL_S, END_S = 20.0, 40.0, 60.0, 100.0
RADIO = LinkSpec(rate_kbps=500.0, delay_ms=10.0, loss_ratio=0.02)
WIRE = LinkSpec(rate_kbps=100_000.0, delay_ms=1.0)
SHARDS = 6


class SlowSink(Node):
    """A sink that takes its time, so that there is always something that is not acknowledged."""

    protocol = Protocol("sink")

    def __init__(self, delay_s: float = 0.3) -> None:
        self._delay_s = delay_s
        self.held = 0
        self.held_max = 0

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Observed):
            self.held += 1
            self.held_max = max(self.held, self.held_max)
            id_ = str(message.observation.id)
            first = ctx.store.get(id_.encode()) is None
            if first:
                ctx.store.put(id_.encode(), b"%.6f" % ctx.now)
            ctx.set_timer((id_, sender, first, message.receipt), self._delay_s)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        assert isinstance(timer, tuple)
        id_, sender, first, receipt = timer
        self.held -= 1
        if first:
            ctx.emit(Stored(id_))
        ctx.send(sender, Kept(receipt))


def config(listed: tuple[str, ...]) -> ShardsConfig:
    session = SessionConfig(keepalive_s=5, receive_maximum=5 if listed else 5 * SHARDS)
    return ShardsConfig(
        GATEWAYS,
        ("hub",),
        listed,
        shards=SHARDS,
        deliver_to="sink",
        session=session,
        beat_s=0.5,
        timeout_s=2.0,
    )


def simulated(*faults: tuple[float, AnyFault], listed: tuple[str, ...] = CAMS, seed: int = 0) -> World:
    shards = shard_plan(config(listed))
    nodes: dict[str, dict[str, Callable[[], Node]]] = {"hub": {}}
    for gateway in GATEWAYS:
        nodes[gateway] = {"sink": SlowSink, **{plan.name: plan.make for plan in shards.nodes}}
    for i, cam in enumerate(CAMS):
        sensor = SensorConfig("temperature", 0.5, 5.0 + 0.05 * i, OBSERVED_UNTIL_S, i, seed)
        star = StarConfig(("hub",), PublishConfig(), session=SessionConfig(keepalive_s=5))
        nodes[cam] = {"star": partial(Star, star), "sensors": partial(Sensors, (sensor,), "star")}
    client = BindingPlan(CLIENT, ModelClient, PahoBinding, 1883)
    gates = [(a, b, WIRE) for n, a in enumerate(GATEWAYS) for b in GATEWAYS[n + 1 :]]
    world = World(
        plan_of(
            nodes,
            [*gates, *(("hub", gate, WIRE) for gate in GATEWAYS), *(("hub", cam, RADIO) for cam in CAMS)],
            faults=faults,
            bindings={**{cam: [client] for cam in CAMS}, **dict.fromkeys(GATEWAYS, shards.bindings)},
            programs={"hub": [mosquitto(BrokerConfig())]},
            seed=seed,
            duration_s=END_S,
            route_convergence_s=None,  # a link that is down leads nowhere
        )
    )
    world.run_until(END_S)
    world.finish()
    return world


def records_of(records: list[Record], event: str) -> list[Record]:
    return [record for record in records if record["event"] == event]


def kept_by_device(records: list[Record]) -> dict[str, list[int]]:
    """What was kept of each device, in the order in which it first was, at whichever gateway."""
    by_device: dict[str, dict[int, None]] = {}
    for record in sorted(records_of(records, "stored"), key=lambda record: float(record["t"])):
        id_ = ObservationId.parse(record["id"])
        by_device.setdefault(id_.device, {})[id_.sequence] = None
    return {device: list(sequences) for device, sequences in by_device.items()}


def holders(records: list[Record], from_s: float, to_s: float) -> dict[str, set[str]]:
    """Gateways that kept something of each device meanwhile."""
    gateways: dict[str, set[str]] = {}
    for record in records_of(records, "stored"):
        if from_s <= float(record["t"]) < to_s:
            gateways.setdefault(ObservationId.parse(record["id"]).device, set()).add(record["device"])
    return gateways


def assert_all_in_order(records: list[Record]) -> None:
    counts = Counter(ObservationId.parse(record["id"]).device for record in records_of(records, "generated"))
    kept = kept_by_device(records)
    assert {device: len(sequences) for device, sequences in kept.items()} == counts
    for device, sequences in kept.items():
        assert sequences == sorted(sequences), device


def expected(device: str, *, without: str = "") -> set[str]:
    order = preference(shard_of(device, SHARDS), GATEWAYS)
    return {next(gateway for gateway in order if gateway != without)}


def test_every_gateway_has_its_share() -> None:
    firsts = Counter(preference(n, GATEWAYS)[0] for n in range(SHARDS))
    assert set(firsts.values()) == {SHARDS // len(GATEWAYS)}
    assert all(sorted(preference(n, GATEWAYS)) == sorted(GATEWAYS) for n in range(SHARDS))
    spread = Counter(shard_of(f"cam{n}", SHARDS) for n in range(6000))
    assert all(900 < count < 1100 for count in spread.values())


@pytest.mark.sweep(3)
def test_while_all_are_well_each_device_has_its_gateway(seed: int) -> None:
    records = simulated(seed=seed).records()
    assert_all_in_order(records)
    assert holders(records, 10.0, END_S) == {cam: expected(cam) for cam in CAMS}


@pytest.mark.sweep(5)
@pytest.mark.parametrize("dead", GATEWAYS)
def test_a_devices_order_survives_a_gateways_failure_and_return(dead: str, seed: int) -> None:
    records = simulated((CRASH_S, Crash(dead)), (RESTART_S, Restart(dead)), seed=seed).records()
    assert_all_in_order(records)
    assert holders(records, CRASH_S + 12.0, RESTART_S) == {cam: expected(cam, without=dead) for cam in CAMS}
    assert holders(records, RESTART_S + 10.0, END_S) == {cam: expected(cam) for cam in CAMS}


@pytest.mark.sweep(3)
def test_a_gateway_that_reaches_no_broker_is_passed_over(seed: int) -> None:
    """It hears the other gateways, and they hear nothing from it."""
    records = simulated(
        (CRASH_S, LinkDown("hub", "gate1")), (RESTART_S, LinkUp("hub", "gate1")), seed=seed
    ).records()
    assert_all_in_order(records)
    meanwhile = holders(records, CRASH_S + 10.0, RESTART_S)
    assert meanwhile == {cam: expected(cam, without="gate1") for cam in CAMS}


@pytest.mark.sweep(3)
def test_gateways_that_do_not_hear_each_other_lose_nothing(seed: int) -> None:
    """Each thinks itself the only one, and the broker lets one in at a time."""
    pairs = [(a, b) for n, a in enumerate(GATEWAYS) for b in GATEWAYS[n + 1 :]]
    down = [(CRASH_S, LinkDown(a, b)) for a, b in pairs]
    world = simulated(*down, *((RESTART_S, LinkUp(a, b)) for a, b in pairs), seed=seed)
    assert_all_in_order(world.records())


@pytest.mark.sweep(5)
@pytest.mark.parametrize("dead", GATEWAYS[:2])
def test_the_wildcard_shard_fails_over(dead: str, seed: int) -> None:
    records = simulated((CRASH_S, Crash(dead)), (RESTART_S, Restart(dead)), listed=(), seed=seed).records()
    assert_all_in_order(records)
    first, second = ({cam: {gateway} for cam in CAMS} for gateway in GATEWAYS[:2])
    assert holders(records, 10.0, CRASH_S) == first
    assert holders(records, CRASH_S + 12.0, RESTART_S) == (second if dead == GATEWAYS[0] else first)
    assert holders(records, RESTART_S + 10.0, END_S) == first


@pytest.mark.sweep(5)
@pytest.mark.parametrize("listed", [CAMS, ()], ids=["listed", "anybody"])
def test_what_waited_for_a_broker_that_forgot_its_sessions_is_not_swallowed(
    listed: tuple[str, ...], seed: int
) -> None:
    """Devices that are back before their shard is hear that nobody is subscribed. What the broker had in its
    hands may be lost, a queue of 20 s not."""
    records = simulated(
        (CRASH_S, Crash("hub")), (RESTART_S, Restart("hub")), listed=listed, seed=seed
    ).records()
    counts = Counter(ObservationId.parse(record["id"]).device for record in records_of(records, "generated"))
    kept = kept_by_device(records)
    for cam in CAMS:
        assert counts[cam] - len(kept[cam]) <= PublishConfig().in_flight_max, cam


def test_unacknowledged_messages_are_limited_by_the_receive_maximum() -> None:
    """While the sink is slow the broker holds the rest back: five of each of its shards."""
    world = simulated((CRASH_S, Crash("gate2")), (RESTART_S, Restart("gate2")))
    for gateway in GATEWAYS:
        sink = world.node(f"{gateway}/sink")
        assert isinstance(sink, SlowSink)
        assert 0 < sink.held_max <= 5 * SHARDS


# ------------------------------------------------------------------------------------------ the real programs

REAL_CAMS, REAL_GATEWAYS = CAMS[:4], GATEWAYS[:2]
MADE = 60
"""Observations of each camera."""


class FastSensor(Node):
    """A sensor that hands the star ten observations a second, as many as the file `allowed` has bytes."""

    protocol = Protocol("sensors")

    def __init__(self, allowed: Path) -> None:
        self._allowed = allowed

    def on_start(self, ctx: Context) -> None:
        ctx.set_timer(0, 0.5)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        assert isinstance(timer, int)
        if timer >= self._allowed.stat().st_size:
            ctx.set_timer(timer, 0.1)
            return
        id_ = ObservationId(ctx.device, timer)
        ctx.send(f"{ctx.device}/star", Observed(Observation(id_, "temperature", float(timer), 0.0, b"21.5")))
        if timer + 1 < MADE:
            ctx.set_timer(timer + 1, 0.1)


class LoopbackNetwork:
    """mosquitto, and cameras and gateways in processes of their own, on loopback."""

    def __init__(self, folder: Path, listed: tuple[str, ...] = REAL_CAMS) -> None:
        self._folder = folder
        self._port = port = free_port()
        addresses = own_addresses(("hub", *REAL_CAMS, *REAL_GATEWAYS))
        quick = SessionConfig(backoff_base_s=0.1, backoff_max_s=0.3, receive_maximum=5)
        shards = ShardsConfig(
            REAL_GATEWAYS, ("hub",), listed, deliver_to="sink", session=quick, beat_s=0.1, timeout_s=1.5
        )
        paho = partial(PahoBinding, port=port)
        part = shard_plan(shards, paho, port)
        star = StarConfig(("hub",), PublishConfig(), session=quick)
        camera = DevicePlan(
            (
                NodePlan("star", partial(Star, star), 7000),
                NodePlan("sensors", partial(FastSensor, folder / "allowed"), 7001),
            ),
            (BindingPlan(CLIENT, ModelClient, paho, port),),
        )
        gateway = DevicePlan((NodePlan("sink", partial(SlowSink, 0.02), 7002), *part.nodes), part.bindings)
        devices = {**dict.fromkeys(REAL_CAMS, camera), **dict.fromkeys(REAL_GATEWAYS, gateway)}
        self._hub = addresses["hub"]
        self.broker = Broker(folder / "broker", self._hub, port, BrokerConfig())
        self.hosts = LocalDevices(Site(folder, devices, addresses, trace_bytes_max=1 << 24))

    @contextmanager
    def running(self, first: Callable[[], None] = lambda: None) -> Iterator[None]:
        """As long as the block lasts. `first` is done when there is a broker and nobody else."""
        asyncio.run(self.broker.start())
        try:
            first()
            with self.hosts:
                self.allow(1)  # order holds only once the gateways have subscribed
                self.hosts.start(*REAL_GATEWAYS)
                self.hosts.start(*REAL_CAMS)
                self.until_kept([0])
                yield
        finally:
            self.broker.kill()

    def allow(self, count: int) -> None:
        """Cameras observe until they have made so many, so that they cannot outrun the test."""
        (self._folder / "allowed").write_bytes(bytes(count))

    def until_kept(self, numbers: Iterable[int]) -> None:
        wanted = {ObservationId(camera, n) for n in numbers for camera in REAL_CAMS}
        until(lambda: wanted <= set(self.kept()), pause_s=0.05)

    def publish(self, device: str, numbers: Iterable[int], *options: str) -> None:
        """As anybody can: with a program that knows nothing of birdhouses."""
        to = ("-h", self._hub, "-p", str(self._port), "-t", f"birdhouse/{device}/temperature", "-q", "1")
        for n in numbers:
            seen = Observation(ObservationId(device, n), "temperature", float(n), 0.0, b"21.5").encode()
            subprocess.run(["mosquitto_pub", *to, "-s", *options], input=seen, check=True, timeout=10.0)

    def kept(self, *gateways: str) -> list[ObservationId]:
        """What these keep, all of them where none is named; in the order in which it first was."""
        entries = (
            item for gateway in gateways or REAL_GATEWAYS for item in kept_on_disk(self._folder, gateway)
        )
        return list(dict.fromkeys(id_ for _, id_ in sorted(entries)))

    def busiest(self) -> str:
        """The gateway that has kept most."""
        return max(REAL_GATEWAYS, key=lambda gateway: len(self.kept(gateway)))

    def numbers(self, camera: str) -> list[int]:
        """Of the camera's observations, in that order."""
        return [id_.sequence for id_ in self.kept() if id_.device == camera]


@pytest.mark.needs("mosquitto")
@pytest.mark.slow
def test_a_gateway_that_is_killed_under_load_is_replaced_in_order(tmp_path: Path) -> None:
    """kill -9 of one of two, with mosquitto and paho: what each camera published is kept, and in its
    order; the other takes over the sessions, and gives them back."""
    real = LoopbackNetwork(tmp_path)
    with real.running():
        real.allow(20)
        real.until_kept(range(10))
        dead = real.busiest()
        real.hosts.kill(dead)
        real.allow(40)
        real.until_kept(range(30))
        real.hosts.start(dead)
        real.allow(MADE)
        real.until_kept(range(MADE))
    for camera in REAL_CAMS:
        assert real.numbers(camera) == list(range(MADE)), camera


@pytest.mark.needs("mosquitto", "mosquitto_pub")
@pytest.mark.slow
def test_what_an_unlisted_client_publishes_outlives_the_gateway_that_had_its_session(tmp_path: Path) -> None:
    """The cameras are not listed either; what the phone published before there was a gateway is retained."""
    real = LoopbackNetwork(tmp_path, listed=())
    with real.running(lambda: real.publish("phone", [0], "--retain")):
        until(lambda: real.numbers("phone") == [0], pause_s=0.05)
        real.allow(MADE)
        real.publish("phone", range(1, 20))
        dead = real.busiest()
        real.hosts.kill(dead)
        real.publish("phone", range(20, 40))
        until(lambda: len(real.numbers("phone")) == 40, pause_s=0.05)
        real.hosts.start(dead)
        real.publish("phone", range(40, MADE))
        until(lambda: len(real.kept()) == MADE * (1 + len(REAL_CAMS)), pause_s=0.05)
    for device in ("phone", *REAL_CAMS):
        assert real.numbers(device) == list(range(MADE)), device


@pytest.mark.needs("mosquitto")
@pytest.mark.slow
def test_a_broker_that_is_killed_under_load_loses_only_what_it_had_acknowledged(
    tmp_path: Path,
) -> None:
    """kill -9 of mosquitto, which comes back with nothing of what it knew. All that is observed during
    the outage and after it is kept. The simulated test bounds what is lost from before."""
    real = LoopbackNetwork(tmp_path)
    with real.running():
        real.allow(20)
        real.until_kept(range(10))
        real.broker.kill()
        real.allow(MADE)
        asyncio.run(real.broker.start())
        real.until_kept([*range(10), *range(20, MADE)])


def kept_on_disk(folder: Path, gateway: str) -> list[tuple[float, ObservationId]]:
    """When it was kept and what, in that order."""
    items = on_disk(folder, gateway, "sink")
    entries = ((float(value), ObservationId.parse(key.decode())) for key, value in items)
    return sorted(entries, key=lambda item: item[0])
