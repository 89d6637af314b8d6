"""Gossip's pictures: losses do not stall them, and on demand only the devices on their way fetch them."""

from statistics import median

import pytest

from tests.topologies.planning.gossip_runs import GossipRun

pytestmark = pytest.mark.experiment

CHUNKS = 10
ON_DEMAND = {"pictures": "on-demand"}
EVERYWHERE = {"pictures": "everywhere"}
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
    run = GossipRun(camera("line", 5, radio, size_bytes, deadline_s, gossip=EVERYWHERE))
    assert len(run.on_time) == len(run.made_s)
    assert {record["hops"] for record in run.records("delivered")} == {6}


@pytest.mark.slow
def test_on_demand_is_as_fast_over_five_lossy_hops():
    radio = {"profile": "802.15.4-edge", "shared": False}

    def median_s(gossip):
        runs = (GossipRun(camera("line", 5, radio, 10_000, 120, gossip=gossip, seed=n)) for n in range(1, 11))
        return median(each["t"] - run.made_s[each["id"]] for run in runs for each in run.records("delivered"))

    assert median_s(ON_DEMAND) < 1.2 * median_s(EVERYWHERE)


def test_chunks_go_by_unicast_where_most_broadcasts_would_be_lost():
    channel = {"name": "air", "members": ["hub", "cam*"], "profile": "802.15.4-edge"}
    run = GossipRun(camera("star", 6, {}, period_s=40, channel=[channel]))
    assert len(run.on_time) == len(run.made_s)


@pytest.mark.parametrize(
    ("keys", "copies"),
    [
        ({}, 2),
        ({"gossip": EVERYWHERE}, 6),
        ({"gossip": ON_DEMAND, "subscribers": "all"}, 6),
        ({"viewer": [{"devices": "cam1"}]}, 6),
        ({"viewer": [{"devices": "sink"}]}, 2),
    ],
    ids=["only hub and sink", "everywhere", "all subscribe", "a viewer", "a viewer at the sink"],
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


def test_a_neighbour_passes_on_the_pictures_of_a_camera_that_is_cut_off_from_the_hub():
    keys = {
        "channel": [{"name": "air", "members": ["hub", "cam*"], "profile": "802.11ah"}],
        "device": [{"devices": "cam*", "forwards": True}],
        "fault": [{"kind": "link-down", "between": ["cam3", "hub"], "at_s": 0}],
        "route_convergence_s": "never",
    }
    run = GossipRun(camera("star", 3, {}, **keys))
    assert len(run.on_time) == len(run.made_s)
    assert {record["hops"] for record in run.records("delivered")} == {3}


@pytest.mark.parametrize("shared", [False, True], ids=["links", "channel"])
def test_a_hub_that_missed_an_offer_gets_it_again_before_the_picture_is_copied(shared):
    times = {"duration_s": 300, "deadline_s": 240, "idle_timers": "fixed"}
    crash = {"kind": "crash", "device": "hub", "at_s": 0, "for_s": 50}
    run = GossipRun(camera("line", 3, CLEAN | {"shared": shared}, period_s=30, fault=[crash], **times))
    assert run.delivered.keys() == run.made_s.keys()
    assert max(record["t"] for record in run.records("delivered")) < 240 / 2


def test_a_carrier_takes_the_pictures_along_while_it_is_in_range():
    """A bike shuttles between the camera and the hub, and is never in range of both. A round takes 2 min."""
    track = {"path_m": [[0, 0], [1200, 0]], "speed_mps": 20, "repeat": True}
    keys = {
        "duration_s": 900,
        "deadline_s": 300,
        "network": {"shape": "custom", "hub": "hub", "relays": ["bike"]},
        "channel": [
            {
                "name": "air",
                "members": ["hub", "bike", "cam1"],
                "profile": "802.11ah",
                "signal": {"range_m": 100},
            }
        ],
        "device": [
            {"devices": "hub", "position_m": [0, 0]},
            {"devices": "cam1", "position_m": [1200, 0]},
            {"devices": "bike", "track": track},
        ],
    }
    run = GossipRun(camera("star", 1, {}, period_s=70, **keys))
    assert len(run.on_time) == len(run.made_s)


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_burst_keeps_a_slow_link_busy_although_the_sink_gives_up_waiting(seed):
    """Ten pictures come within 4 s, and each needs 2.4 s at 375 kbit/s with headers and losses."""
    spec = camera("star", 1, {"profile": "lte-m"}, 100_000, 0.4, seed=seed)
    run = GossipRun(spec | {"duration_s": 64, "deadline_s": 60, "cooldown_s": 60})
    assert run.delivered.keys() == run.made_s.keys()
    assert max(record["t"] for record in run.records("delivered")) < 1.2 * 2.4 * len(run.made_s)


def test_the_neighbours_rescue_a_picture_long_before_a_relaxed_deadline():
    keys = {
        "duration_s": 760,
        "deadline_s": 600,
        "channel": [{"name": "air", "members": ["hub", "cam*"], "profile": "802.11ah"}],
        "device": [{"devices": "cam*", "forwards": True}],
        "fault": [
            {"kind": "crash", "device": "hub", "at_s": 0, "for_s": 150},
            {"kind": "crash", "device": "cam3", "at_s": 140},
        ],
    }
    run = GossipRun(camera("star", 3, {}, period_s=30, **keys))
    early = {id_ for id_, made_s in run.made_s.items() if made_s < 140 - 31}
    assert len(early) >= 3
    assert early <= run.delivered.keys()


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
