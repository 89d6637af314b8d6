"""A sleeper hands its queue over to an awake neighbour, which is then responsible for it."""

import pytest

from tests.topologies.planning.gossip_runs import GossipRun
from tests.topologies.simulating import simulate

pytestmark = pytest.mark.experiment

READINGS = {"kind": "temperature", "period_s": 60, "devices": "cam1"}
PHOTOGRAPHS = {"kind": "humidity", "period_s": 300, "payload_bytes": 200_000, "devices": "cam1"}
CHUNKS = 196
ALONE = {
    "architectures": ["gossip"],
    "duration_s": 900,
    "warmup_s": 0,
    "deadline_s": 20,
    "network": {"shape": "star", "birdhouses": 1, "relays": 0},
    "links": {"radio": {"profile": "wifi-good", "loss_ratio": 0}},
    "device": [{"devices": "cam1", "sleep": True}],
    "sensor": [READINGS],
}
DETOUR = ALONE | {
    "network": {"shape": "star", "birdhouses": 2, "relays": 0, "sink_at": ["hub", "cam2"]},
    "link": [{"between": ["cam1", "cam2"], "profile": "wifi-good"}],
}
SINK_CUT = {"kind": "partition", "groups": [["sink"]], "at_s": 100, "for_s": 400}
HUB_CRASH = {"kind": "crash", "device": "hub", "at_s": 400, "for_s": 2}


def each_once(run):
    return run.delivered == dict.fromkeys(run.made_s, 1)


def test_a_reading_costs_one_datagram_each_way_and_no_membership():
    run = GossipRun(ALONE)
    assert len(run.on_time) == len(run.made_s) == run.sent["Handover"] == run.sent["Receipt"]
    assert run.world.node("hub/gossip").config.neighbours == ("sink",)


def test_a_dead_neighbour_is_replaced_within_the_wake_up():
    first = GossipRun(DETOUR).records("copied")[0]["to"]
    run = GossipRun(DETOUR | {"fault": [{"kind": "crash", "device": first, "at_s": 100}]})
    assert len(run.on_time) == len(run.made_s) == len(run.records("woke"))


def test_a_neighbour_that_is_cut_off_delays_only_one_reading():
    first = GossipRun(DETOUR).records("copied")[0]["to"]
    others = [name for name in ("hub", "cam2", "sink") if name != first]
    cuts = [{"kind": "link-down", "between": [first, name], "at_s": 100, "for_s": 600} for name in others]
    run = GossipRun(DETOUR | {"fault": cuts})
    assert len(run.on_time) == len(run.made_s) - 1
    assert each_once(run)


def test_acknowledged_items_survive_the_neighbours_crash():
    run = GossipRun(ALONE | {"sensor": [READINGS, PHOTOGRAPHS], "fault": [SINK_CUT, HUB_CRASH]})
    assert each_once(run)


@pytest.mark.parametrize(("kind", "repeated"), [("link-down", False), ("crash", True)])
def test_a_photograph_resumes_after_a_sleep_unless_the_neighbour_restarted(kind, repeated):
    slow = {"radio": {"profile": "wifi-good", "loss_ratio": 0, "rate_kbps": 20}}
    spec = ALONE | {"links": slow, "sensor": [PHOTOGRAPHS], "deadline_s": 600}
    (made_s,) = GossipRun(spec).made_s.values()
    run = GossipRun(spec | {"fault": [{"kind": kind, "devices": "hub", "at_s": made_s + 60, "for_s": 60}]})
    assert each_once(run)
    assert len(run.records("woke")) > 1
    assert (run.sent["HandoverChunk"] > 1.3 * CHUNKS) == repeated


def test_readings_overtake_a_photograph_that_lorawan_cannot_carry():
    sensors = [READINGS | {"period_s": 300}, PHOTOGRAPHS]
    lora = {"radio": {"profile": "lorawan-sf7", "shared": True}}
    run = GossipRun(ALONE | {"links": lora, "sensor": sensors, "duration_s": 4000, "deadline_s": 1000})
    assert set(run.delivered) == {
        record["id"] for record in run.records("generated") if record["kind"] == "temperature"
    }


def test_receipts_that_missed_their_receive_window_do_not_pile_up():
    spec = ALONE | {
        "duration_s": 4000,
        "deadline_s": 1000,
        "network": {"shape": "star", "birdhouses": 4, "relays": 0},
        "links": {"radio": {"profile": "lorawan-sf9", "shared": True}},
        "device": [{"devices": "cam*", "sleep": True}],
        "sensor": [{"kind": "temperature", "period_s": 300}],
    }
    assert each_once(GossipRun(spec))


def test_the_ledger_blames_no_crash_after_the_handover(tmp_path):
    cut = {"kind": "partition", "groups": [["sink"]], "at_s": 100}
    faults = [cut, HUB_CRASH, HUB_CRASH | {"device": "cam1"}]
    fates = simulate(ALONE | {"fault": faults}, tmp_path / "run").summary.ledger.fates
    assert fates.no_path
    assert not fates.lost


@pytest.mark.parametrize(
    ("faults", "options", "cause", "device"),
    [
        ([SINK_CUT, {"kind": "lose-disk", "device": "hub", "at_s": 399}, HUB_CRASH], {}, "disk-lost", "hub"),
        ([SINK_CUT], {"memory_bytes": 1000}, "evicted", "hub"),
        ([HUB_CRASH | {"at_s": 100, "for_s": 400}], {"memory_bytes": 30}, "queue-full", "cam1"),
    ],
)
def test_the_ledger_names_where_a_reading_was_lost(faults, options, cause, device, tmp_path):
    ledger = simulate(ALONE | {"fault": faults, "gossip": options}, tmp_path / "run").summary.ledger
    (reason,) = (entry for entry in ledger.reasons if entry.cause == cause)
    assert device in reason.text
    assert all(f"gossip.{key}" in reason.keys for key in options)
