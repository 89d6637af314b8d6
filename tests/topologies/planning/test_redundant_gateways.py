"""Redundant gateways: their placement, their shares, and failover without loss or needless duplicates."""

from __future__ import annotations

from collections import Counter
from functools import partial
from random import Random
from typing import Any

import msgspec
import pytest

from edge.mqtt.messages import CLIENT
from edge.mqtt.model_client import ModelClient
from edge.mqtt.packets import PORT
from edge.mqtt.paho_binding import PahoBinding
from edge.observation import ObservationId
from edge.sensors.sensor import SensorConfig, Sensors
from edge.star.config import PublishConfig, StarConfig
from edge.star.node import Star
from gateway.ingest.precedence import preference, shard_of
from tests.topologies.planning.plans import plan_of, simulated
from topologies.network.topology import build_topology
from topologies.planning.building import build_experiment
from topologies.planning.deployment import live_plan, ports_to_forward
from topologies.planning.experiment import SHARDS_PER_GATEWAY
from topologies.spec.reader import parse_spec
from underlay.errors import InputError
from underlay.plan import BindingPlan, DevicePlan, NodePlan, merge_plans

pytestmark = pytest.mark.experiment

LOSSLESS = ("star", "caching", "gossip")
"""The architectures that promise to lose nothing when a gateway fails."""

SPEC = """
seed = {seed}
duration_s = 60
warmup_s = 4
deadline_s = 20
cooldown_s = 20
route_convergence_s = 1
[network]
shape = "tree"
birdhouses = 6
relays = 2
uplinks = 2
ring = true
[links.radio]
profile = "wifi-good"
[storage]
kind = "sharded"
hosts = 3
groups = 1
gateways = {gateways}
[[sensor]]
kind = "temperature"
period_s = 0.5
{more}
"""
CRASH = """
[[fault]]
kind = "crash"
device = "{}"
at_s = {}
for_s = {}
"""
CUT = """
[[fault]]
kind = "link-down"
between = ["{}", "{}"]
at_s = {}
for_s = {}
"""
PROGRAM = """
[[program]]
name = "weather"
devices = "relay1"
argv = ["weather"]
"""


def records_of(architecture: str, more: str = "", seed: int = 1, gateways: int = 2) -> list[dict[str, Any]]:
    spec = parse_spec(SPEC.format(seed=seed, gateways=gateways, more=more), file="s.toml")
    return simulated(plan_of(spec, architecture))


def stored_at(records: list[dict[str, Any]]) -> dict[str, Counter[str]]:
    """By observation, how often each gateway saw it into the tier."""
    stores: dict[str, Counter[str]] = {}
    for record in records:
        if record["event"] == "stored":
            stores.setdefault(record["id"], Counter())[record["device"]] += 1
    return stores


def assert_all_stored(records: list[dict[str, Any]]) -> None:
    generated_ids = {record["id"] for record in records if record["event"] == "generated"}
    assert generated_ids
    assert set(stored_at(records)) == generated_ids
    looked = [record for record in records if record["event"] == "read-back"]
    assert looked
    assert [record["missing"] for record in looked] == [[]] * len(looked)


def test_each_stands_where_the_sink_does_and_hears_the_others() -> None:
    spec = parse_spec(SPEC.format(seed=1, gateways=3, more=""), file="s.toml")
    topology = build_topology(spec)
    assert topology.sinks == ("sink", "sink2", "sink3")
    neighbours = topology.network.neighbours()
    heard = set(neighbours["sink"]) - {*topology.sinks}
    assert heard == {"hub", "relay2", "store1", "store2", "store3"}
    for sink in topology.sinks:
        assert set(neighbours[sink]) == heard | ({*topology.sinks} - {sink})


@pytest.mark.parametrize(
    ("changes", "complaint"),
    [
        ("[star]\nqos = 0", "star.qos: failover between gateways requires persistent sessions"),
        (
            "[star]\npersistent = false",
            "star.persistent: failover between gateways requires persistent sessions",
        ),
        ("[gateways.sink2]", "gateways.sink2: sink2 already has a gateway"),
        ('[[sensor]]\nkind = "humidity"\nperiod_s = 1\ndevices = "sink2"', "sensor: sink2 is a sink"),
    ],
    ids=["no acknowledgements", "no sessions", "another gateway there", "a sensor there"],
)
def test_an_invalid_gateway_setup_is_one_clear_error(changes: str, complaint: str) -> None:
    spec = parse_spec(SPEC.format(seed=1, gateways=2, more=changes), file="s.toml")
    with pytest.raises(InputError) as caught:
        plan_of(spec)
    assert complaint in str(caught.value)


def test_in_a_network_that_is_up_each_gateway_has_servers_and_the_sinks_share_a_name() -> None:
    """One that another hands on to is no substitute for it, and has its device's name only."""
    nested = """
[gateway.destination.archive]
type = "gateway"
device = "relay1"
[[gateway.route]]
to = "archive"
[gateways.relay1]
"""
    experiment = build_experiment(
        parse_spec(SPEC.format(seed=1, gateways=2, more=nested), file="s.toml"), "caching"
    )
    plan = live_plan(experiment)
    ways = {way.name: way.device for way in ports_to_forward(experiment, plan, {})}
    doors = {"http": "sink", "http-sink2": "sink2", "http-relay1": "relay1"}
    doors |= {name.replace("http", "coap-ingest"): device for name, device in doors.items()}
    names = {"dns": "sink", "dns-sink2": "sink2"}
    redis = {f"redis-store{n}": f"store{n}" for n in (1, 2, 3)}
    caches = {name: device for name, device in ways.items() if name == "coap"}
    assert ways == {**doors, **names, **redis, **caches}
    assert plan.name_servers == ("sink", "sink2")
    served = {
        device: any(node.name == "jobs" for node in plan.devices[device].nodes) for device in plan.devices
    }
    assert [device for device, has in served.items() if has] == ["relay1", "sink", "sink2"]


@pytest.mark.parametrize("architecture", LOSSLESS)
@pytest.mark.slow
def test_without_faults_each_device_is_kept_by_its_own_gateway_once(architecture: str) -> None:
    records = records_of(architecture, gateways=3)
    assert_all_stored(records)
    sinks = ("sink", "sink2", "sink3")
    for id_, times in stored_at(records).items():
        device = ObservationId.parse(id_).device
        first = preference(shard_of(device, SHARDS_PER_GATEWAY * len(sinks)), sinks)[0]
        assert times == {first: 1}, id_


@pytest.mark.sweep(1)
@pytest.mark.parametrize("architecture", LOSSLESS)
def test_one_that_fails_and_returns_costs_no_observation(architecture: str, seed: int) -> None:
    assert_all_stored(records_of(architecture, CRASH.format("sink", 12, 14), seed))


@pytest.mark.parametrize("gateways", [1, 2])
def test_what_a_program_publishes_to_the_star_is_kept_though_no_sensor_of_the_spec_does(
    gateways: int,
) -> None:
    """The relay's program is a model here: a star's node, which takes no part in the experiment."""
    more = PROGRAM + CRASH.format("sink", 12, 8)
    plan = plan_of(parse_spec(SPEC.format(seed=1, gateways=gateways, more=more), file="s.toml"))
    sensor = SensorConfig("humidity", 0.5, 4.0, 40.0, 0, 1)
    program = DevicePlan(
        nodes=(
            NodePlan("program", partial(Star, StarConfig(("hub",), PublishConfig())), 7900),
            NodePlan("its-sensor", partial(Sensors, (sensor,), "program"), 7901),
        ),
        bindings=(BindingPlan(CLIENT, ModelClient, PahoBinding, PORT),),
    )
    devices = {**plan.devices, "relay1": merge_plans(plan.devices["relay1"], program)}
    records = simulated(msgspec.structs.replace(plan, devices=devices))
    assert {record["device"] for record in records if record["event"] == "generated"} >= {"cam1", "relay1"}
    assert_all_stored(records)


@pytest.mark.sweep(1)
@pytest.mark.parametrize("architecture", LOSSLESS)
@pytest.mark.slow
def test_both_in_turn_and_together_for_a_while_cost_no_observation(architecture: str, seed: int) -> None:
    """Each is down for less than the star's sessions and the caches' logs last."""
    faults = CRASH.format("sink", 10, 6) + CRASH.format("sink2", 14, 6) + CRASH.format("sink", 25, 0.3)
    assert_all_stored(records_of(architecture, faults, seed))


@pytest.mark.parametrize("architecture", LOSSLESS)
def test_one_that_hears_the_others_and_no_birdhouse_is_stood_in_for(architecture: str) -> None:
    cut = CUT.format("hub", "sink", 12, 20) + CUT.format("relay2", "sink", 12, 20)
    records = records_of(architecture, cut)
    assert_all_stored(records)


@pytest.mark.parametrize("architecture", LOSSLESS)
def test_those_that_do_not_hear_each_other_keep_everything_between_them(architecture: str) -> None:
    """A partition of the tier's network beside the birdhouses': some is kept twice, under one key."""
    apart = CUT.format("sink", "sink2", 12, 15) + "".join(
        CUT.format(f"store{n}", "sink2", 12, 15) for n in (1, 2, 3)
    )
    assert_all_stored(records_of(architecture, apart))


@pytest.mark.sweep(1)
@pytest.mark.parametrize("architecture", LOSSLESS)
def test_temporary_faults_lose_nothing(architecture: str, seed: int) -> None:
    assert_all_stored(records_of(architecture, some_faults(seed), seed, gateways=2 + seed % 2))


def some_faults(seed: int) -> str:
    """A few faults of gateways and of their links, all over by 40 s."""
    rng = Random(f"side by side {seed}")
    sinks = ("sink", "sink2")
    faults = ""
    for _ in range(rng.randint(2, 5)):
        at_s, for_s = (
            round(rng.uniform(5, 30), 2),
            round(rng.choice((0.3, 1.5, 4, 9)) * rng.uniform(0.7, 1.1), 2),
        )
        sink = rng.choice(sinks)
        match rng.choice(("crash", "crash", "pause", "cut off", "cut from the tier", "apart")):
            case "cut off":
                faults += CUT.format("hub", sink, at_s, for_s) + CUT.format("relay2", sink, at_s, for_s)
            case "cut from the tier":
                faults += "".join(CUT.format(f"store{n}", sink, at_s, for_s) for n in (1, 2, 3))
            case "apart":
                faults += CUT.format(*sinks, at_s, for_s)
            case kind:
                faults += CRASH.format(sink, at_s, for_s).replace("crash", kind)
    return faults
