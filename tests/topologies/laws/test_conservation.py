"""The place of a missing observation, and the reason for its loss, are those that a fault planted."""

import pytest

from edge.star.node import Star
from tests.topologies.laws.generator import Case
from tests.topologies.laws.laws import each_observation_is_delivered_held_or_dropped
from tests.topologies.laws.locations import locations
from tests.topologies.laws.runs import Runs
from tests.topologies.simulating import simulate
from topologies.metrics.records.copies import CopyRecords
from topologies.metrics.records.trace_data import TraceData

pytestmark = pytest.mark.smoke


def traced(spec, folder):
    return TraceData.of(simulate(spec, folder).folder)


def scenario(architecture, options, *faults):
    spec = {
        "seed": 0,
        "warmup_s": 4,
        "duration_s": 28,
        "deadline_s": 4,
        "route_convergence_s": 3,
        "architectures": [architecture],
        "network": {"shape": "star", "birdhouses": 2},
        "links": {"radio": {"profile": "wifi-good", "loss_ratio": 0.0}},
        "sensor": [{"kind": "temperature", "period_s": 1}],
        "fault": list(faults),
    }
    return spec | ({architecture: options} if options else {})


def outcome(trace):
    """Of an observation that cam1 generates shortly before `CRASH`."""
    location = locations(trace)["cam1:15", "sink"]
    return location.device, location.loss.reason if location.loss else location.waiting_for, location.recorded


CUT = {"kind": "link-down", "devices": "cam1", "at_s": 5}
CRASH = {"kind": "crash", "device": "cam1", "at_s": 20}
WIPE = {"kind": "lose-disk", "device": "cam1", "at_s": 21}
NO_SINK = {"kind": "stop-service", "device": "sink", "service": "nodes", "at_s": 5}
HUB_CRASH = CRASH | {"device": "hub"}


@pytest.mark.parametrize(
    ("architecture", "options", "faults", "device", "state"),
    [
        ("star", {}, [CUT, CRASH], "cam1", "crash"),
        ("star", {"durable_queue": True}, [CUT, CRASH], "cam1", "stored"),
        ("star", {"durable_queue": True}, [CUT, CRASH, WIPE], "cam1", "disk-lost"),
        ("star", {}, [NO_SINK, CRASH], "hub", "memory"),
        ("star", {}, [NO_SINK, HUB_CRASH], "hub", "crash"),
        ("star", {"durable_broker": True}, [NO_SINK, HUB_CRASH], "hub", "stored"),
        ("star", {"qos": 0}, [NO_SINK], "hub", "no-subscriber"),
        ("star", {"qos": 0, "persistent": False}, [NO_SINK], "hub", "no-subscriber"),
        ("star", {"broker_queue_bytes": 100}, [NO_SINK], "hub", "buffer-full"),
        ("caching", {"log_bytes": 50}, [CUT], "cam1", "evicted"),
        ("caching", {"durable_log": True}, [CUT, CRASH | {"for_s": 2}, WIPE], "cam1", "disk-lost"),
        ("gossip", {}, [NO_SINK, CRASH], "hub", "memory"),
        ("gossip", {}, [NO_SINK, CRASH, HUB_CRASH], "cam2", "memory"),
    ],
)
def test_finds_the_planted_place_and_reason(architecture, options, faults, device, state, tmp_path):
    assert outcome(traced(scenario(architecture, options, *faults), tmp_path / "run")) == (
        device,
        state,
        True,
    )


def test_gossip_loses_an_observation_with_its_last_eviction(tmp_path):
    trace = traced(scenario("gossip", {"memory_bytes": 2400}, NO_SINK, CRASH), tmp_path / "run")
    assert outcome(trace) in (("hub", "evicted", True), ("cam2", "evicted", True))


def test_a_node_that_hides_its_queue_breaks_the_law(tmp_path, monkeypatch):
    monkeypatch.setattr(Star, "in_memory", lambda _: ())
    case = Case(("seconds", "star", "spokes", "wifi"), keys={"fault": [CUT | {"for_s": 35}]})
    with pytest.raises(AssertionError):
        each_observation_is_delivered_held_or_dropped(case, Runs(tmp_path))


@pytest.mark.parametrize(
    ("faults", "place"), [([CUT, CRASH], ("cam1", "crash")), ([NO_SINK], ("hub", "memory"))]
)
def test_without_records_the_place_is_inferred(faults, place, tmp_path):
    trace = traced(scenario("star", {}, *faults), tmp_path / "run")
    trace.copies = CopyRecords()
    assert outcome(trace) == (*place, False)


PROTOCOL = """
from birdhouse import Dissemination, Message, Observation

KEPT = []

class Data(Message):
    observation: Observation

class Mine(Dissemination):
    def on_start(self, ctx):
        self.ctx, self.disk, self.kept = ctx, ctx.store, dict()

    def on_observation(self, ctx, observation):
        ctx.send("hub", Data(observation))

    def on_message(self, ctx, sender, message):
        {}
"""


@pytest.mark.parametrize(
    ("line", "faults", "expected"),
    [
        ("self.kept[message.observation.id] = [message]", [], ("hub", "memory", True)),
        ("KEPT.append(message.observation.encode())", [HUB_CRASH], ("hub", "crash", True)),
        ("ctx.set_timer(message.observation, 99)", [], ("hub", "memory", True)),
        ("ctx.store.put(*[message.observation.encode()] * 2)", [HUB_CRASH], ("hub", "stored", True)),
        ("ctx.discard(message.observation, 'bored')", [], ("hub", "discarded", True)),
        ("KEPT.append(message.observation.id)", [], ("hub", "not-sent-on", False)),
        ("pass", [CUT], ("cam1", "cut", True)),
    ],
)
def test_a_users_protocol_need_not_declare_what_it_holds(line, faults, expected, tmp_path):
    file = tmp_path / "mine.py"
    file.write_text(PROTOCOL.format(line))
    assert outcome(traced(scenario(str(file), {}, *faults), tmp_path / "run")) == expected
