"""Gossip's pictures: losses do not stall them, and on demand only the devices on their way fetch them."""

import pytest

from tests.topologies.planning.gossip_runs import GossipRun

pytestmark = pytest.mark.experiment

CHUNKS = 10
ON_DEMAND = {"pictures": "on-demand"}
CLEAN = {"profile": "wifi-good", "loss_ratio": 0}


def camera(shape, birdhouses, radio, size_bytes=10_000, period_s=10, **keys):
    """The last birdhouse takes about three pictures."""
    sensor = {"kind": "photograph", "payload_bytes": size_bytes, "period_s": period_s}
    return {
        "duration_s": 4 * period_s,
        "warmup_s": 0,
        "deadline_s": period_s,
        "network": {"shape": shape, "birdhouses": birdhouses, "relays": 0},
        "links": {"radio": radio},
        "sensor": [sensor | {"devices": f"cam{birdhouses}"}],
        **keys,
    }


def stores(run, birdhouses):
    devices = ["sink", "hub", *(f"cam{n + 1}" for n in range(birdhouses))]
    return [run.world.node(f"{device}/gossip").item_store for device in devices]


@pytest.mark.parametrize(
    ("radio", "size_bytes", "deadline_s"),
    [
        ({"profile": "wifi-edge"}, 60_000, 6),
        ({"profile": "wifi-edge"}, 70_000, 6),
        ({"profile": "802.15.4-edge", "shared": False}, 10_000, 20),
    ],
)
def test_losses_do_not_stall_a_picture_over_five_hops(radio, size_bytes, deadline_s):
    run = GossipRun(camera("line", 5, radio, size_bytes, deadline_s))
    assert len(run.on_time) == len(run.made_s)
    assert {record["hops"] for record in run.records("delivered")} == {6}


def test_chunks_go_by_unicast_where_most_broadcasts_would_be_lost():
    channel = {"name": "air", "members": ["hub", "cam*"], "profile": "802.15.4-edge"}
    run = GossipRun(camera("star", 6, {}, period_s=40, channel=[channel]))
    assert len(run.on_time) == len(run.made_s)


@pytest.mark.parametrize(
    ("keys", "copies"),
    [({}, 6), ({"gossip": ON_DEMAND}, 2), ({"gossip": ON_DEMAND, "subscribers": "all"}, 6)],
    ids=["everywhere", "only hub and sink", "all subscribe"],
)
def test_the_copies_of_a_picture_in_a_star(keys, copies, monkeypatch):
    monkeypatch.setattr("edge.gossip.messages.Part.counted_as", "Part")  # apart from the tombstones
    run = GossipRun(camera("star", 5, CLEAN | {"shared": False}, **keys))
    assert run.delivered.keys() == run.made_s.keys()
    assert run.sent["Part"] == copies * CHUNKS * len(run.made_s)


def test_a_broadcast_offer_does_not_cut_the_sink_off_the_tree(monkeypatch):
    """Its tombstones would reach nobody, and every birdhouse would fetch the picture."""
    monkeypatch.setattr("edge.gossip.messages.Part.counted_as", "Part")
    run = GossipRun(camera("star", 5, CLEAN, gossip=ON_DEMAND))
    assert not run.sent["Prune"]
    assert run.sent["Part"] == 2 * CHUNKS * len(run.made_s)


def test_a_request_on_a_channel_asks_for_several_chunks():
    run = GossipRun(camera("line", 2, CLEAN, size_bytes=100_000))
    sent = [record for record in run.records("messages-sent") if record["device"] == "cam1"]
    requests = sum(record["count"] for record in sent if record["message"] == "Graft")
    assert 0 < requests < 25 * len(run.made_s)


@pytest.mark.parametrize("shared", [False, True], ids=["links", "channel"])
def test_tombstones_free_the_copies_and_make_the_digests_agree(shared):
    run = GossipRun(camera("line", 3, CLEAN | {"shared": shared}, gossip=ON_DEMAND))
    assert len(run.on_time) == len(run.made_s)
    assert len({store.hash for store in stores(run, 3)}) == 1
    assert all(0 <= store.bytes < 10_000 for store in stores(run, 3))


def test_a_picture_that_no_sink_fetches_is_copied_and_outlives_its_camera():
    faults = [
        {"kind": "crash", "device": "sink", "at_s": 0, "for_s": 20},
        {"kind": "crash", "device": "cam3", "at_s": 19},
    ]
    run = GossipRun(camera("line", 3, CLEAN, gossip=ON_DEMAND, fault=faults))
    assert run.delivered[next(iter(run.made_s))] == 1


def test_a_backlog_is_not_copied_while_the_sink_works_through_it():
    """The camera takes a picture every 2 s and sends one in 4 s, so the last ones are late."""
    radio = {"profile": "ideal", "rate_kbps": 22}
    times = {"deadline_s": 20, "cooldown_s": 60, "duration_s": 90}
    run = GossipRun(camera("star", 2, radio, period_s=2, gossip=ON_DEMAND, **times))
    assert run.delivered.keys() == run.made_s.keys()
    assert len(run.on_time) < len(run.made_s)
    sent_by_hub = [record for record in run.records("messages-sent") if record["device"] == "hub"]
    chunks_and_tombstones = sum(record["count"] for record in sent_by_hub if record["message"] == "Gossip")
    assert chunks_and_tombstones < 1.5 * CHUNKS * len(run.made_s)


@pytest.mark.sweep(2)
@pytest.mark.parametrize("shared", [False, True], ids=["links", "channel"])
def test_on_demand_survives_losses_and_a_crash_on_the_way(seed, shared):
    radio = {"profile": "wifi-edge", "shared": shared}
    crash = {"kind": "crash", "device": "hub", "at_s": 8, "for_s": 12}
    times = {"deadline_s": 120, "duration_s": 150}
    run = GossipRun(camera("grid", 5, radio, gossip=ON_DEMAND, fault=[crash], seed=seed, **times))
    assert run.delivered == dict.fromkeys(run.made_s, 1)


def test_a_sleeper_stays_awake_while_a_duty_cycle_stretches_its_chunks():
    radio = {"profile": "lorawan-sf7", "loss_ratio": 0.02}
    run = GossipRun(camera("star", 1, radio, 4000, 4000, device=[{"devices": "cam1", "sleep": True}]))
    assert len(run.on_time) == len(run.made_s)
