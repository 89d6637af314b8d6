"""No observation vanishes without a record, and none that is called lost arrives later."""

from math import inf
from random import Random

import pytest

from edge.star import Star
from tests.topologies.laws.random_specs import random_spec, simulate, with_cooldown
from topologies.metrics.ledger.books import Books
from topologies.metrics.ledger.flows import Case, Flow
from topologies.metrics.ledger.whereabouts import Whereabouts
from topologies.metrics.records.copies import CopyRecords
from topologies.metrics.trace_data import TraceData

HARSH_OPTIONS = {
    "star": ({}, {"qos": 0}, {"persistent": False}, {"durable_broker": True}, {"durable_queue": True}),
    "caching": ({}, {"log_bytes": 100}, {"durable_log": True}),
    "gossip": ({}, {"memory_bytes": 3000}),
    "unconfirmed": ({},),
}


def locations(trace):
    """By id and subscriber, for each generated observation that has not arrived."""
    manifest, found = trace.manifest, {}
    whereabouts = Whereabouts(trace, Books(trace).accounts.journeys.ways)
    for receiver in (manifest.sink, *(manifest.birdhouses if manifest.subscribers == "all" else ())):
        targets = tuple(sorted(manifest.sinks)) if receiver == manifest.sink else (receiver,)
        for source in sorted({each.source for each in trace.made.values()} - {receiver}):
            made = {id_: each for id_, each in trace.made.items() if each.source == source}
            arrived_s = [trace.arrived[id_].get(receiver, inf) for id_ in made]
            flow = Flow([each.t_s for each in made.values()], arrived_s, manifest.deadline_s)
            for id_, each in made.items():
                if receiver not in trace.arrived[id_]:
                    case = Case(id_, source, each.kind, each.size_bytes, receiver, each.t_s, inf, flow)
                    found[id_, receiver] = whereabouts.of(case, targets)
    return found


def traced(spec, folder):
    return TraceData.of(simulate(spec, folder).folder)


def harsh_spec(seed):
    """A random spec, with more ways to lose data: small memories, lost disks and sleeping devices."""
    spec, rng = random_spec(seed), Random(f"harsh {seed}")
    (architecture,) = spec["architectures"]
    spec[architecture] = rng.choice(HARSH_OPTIONS[architecture]) or spec[architecture]
    device, at_s = rng.choice(("cam1", "cam2", "hub")), rng.randint(8, 22)
    spec["fault"].append({"kind": "crash", "device": device, "at_s": at_s, "for_s": rng.choice((2, 20))})
    if rng.random() < 0.3:
        spec["fault"].append({"kind": "lose-disk", "device": device, "at_s": at_s + 1})
    if rng.random() < 0.3:
        spec |= {"network": {"shape": "star", "birdhouses": 4, "relays": 1}, "subscribers": "storage"}
        spec["device"] = [{"devices": ["cam1", "cam2"], "sleep": {"batch": 3}}]
    return spec


def check_conservation(spec, folder):
    found = locations(traced(spec, folder / "short"))
    assert {pair: each for pair, each in found.items() if not each.recorded} == {}
    arrived = traced(with_cooldown(spec, 45), folder / "long").arrived
    assert {(id_, to): each for (id_, to), each in found.items() if each.loss and to in arrived[id_]} == {}
    return found


@pytest.mark.parametrize(
    "seed", [*range(4), *(pytest.param(n, marks=pytest.mark.slow) for n in range(4, 60))]
)
def test_each_observation_is_delivered_held_or_dropped(seed, tmp_path):
    check_conservation(harsh_spec(seed), tmp_path)


def scenario(architecture, options, *faults):
    spec = random_spec(0, "star", 0) | {
        "architectures": [architecture],
        "subscribers": "storage",
        "network": {"shape": "star", "birdhouses": 2},
        "links": {"radio": {"profile": "wifi-good", "loss_ratio": 0.0}},
        "sensor": [{"kind": "temperature", "period_s": 1}],
        "fault": list(faults),
    }
    spec = {key: value for key, value in spec.items() if key not in ("star", "storage")}
    return spec | ({architecture: options} if options else {})


def outcome(trace):
    """Of an observation that cam1 generates shortly before `CRASH`."""
    found = locations(trace)["cam1:15", "sink"]
    return found.device, found.loss.reason if found.loss else found.waiting_for, found.recorded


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
    with pytest.raises(AssertionError):
        check_conservation(scenario("star", {}, CUT | {"for_s": 25}), tmp_path)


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
        ("pass", [CUT], ("cam1", "no-route", True)),
    ],
)
def test_a_users_protocol_need_not_declare_what_it_holds(line, faults, expected, tmp_path):
    file = tmp_path / "mine.py"
    file.write_text(PROTOCOL.format(line))
    assert outcome(traced(scenario(str(file), {}, *faults), tmp_path / "run")) == expected
