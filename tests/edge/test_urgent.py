"""An urgent reading overtakes pictures and outlasts them. Its latency agrees with arithmetic."""

from itertools import product

import pytest

import birdhouse
from edge.caching.log import Log
from edge.events import Delivered
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import ItemId, StreamId
from edge.mqtt.messages import Received
from edge.observation import Observation, ObservationId
from edge.queues.device_queue import DeviceQueue, Lane
from edge.star.config import SubscribeConfig
from edge.star.subscriber import Subscriber
from tests.parity.figures import valid
from tests.scripted import ScriptedContext
from tests.topologies.laws.generator import merged
from topologies.metrics.records.trace_data import TraceData
from underlay.errors import InputError
from underlay.store import OrderedMap

ARCHITECTURES = ("star", "caching", "gossip")
RATE_BPS, DELAY_S, WINDOW_SEGMENTS, PICTURE_BYTES = 400_000, 0.02, 8, 200_000
SLOW = {"profile": "ideal", "rate_kbps": RATE_BPS / 1000, "delay_ms": 1000 * DELAY_S, "queue_bytes": 30_000}
FAST = {"profile": "ideal", "rate_kbps": 100_000, "delay_ms": 0}
LINKS = {"own link": {"radio": SLOW, "backhaul": FAST}, "shared uplink": {"radio": FAST, "backhaul": SLOW}}
PICTURE_S = PICTURE_BYTES * 1500 / 1448 * 8 / RATE_BPS
"""A TCP segment has 1448 bytes in a packet of 1500."""
WINDOW_S = WINDOW_SEGMENTS * 1500 * 8 / RATE_BPS
SLEEPS = {"device": [{"devices": "cam1", "sleep": {"batch": 1}}]}
ALARMS = frozenset({"alarm"})


def site(where="own link", *, urgent=True, **keys):
    """cam1 takes one picture, which needs 4 s on the slow link. It or its neighbour raises alarms."""
    alarm = {"kind": "alarm", "payload_bytes": 50, "period_s": 0.37, "urgent": urgent}
    spec = {
        "warmup_s": 2,
        "duration_s": 18,
        "deadline_s": 8,
        "network": {"shape": "star", "birdhouses": 1 if where == "own link" else 2, "relays": 0},
        "links": LINKS[where],
        "tcp": {"window_segments": WINDOW_SEGMENTS},
        "sensor": [
            {"kind": "photograph", "payload_bytes": PICTURE_BYTES, "period_s": 8, "devices": "cam1"},
            alarm | {"devices": "cam1" if where == "own link" else "cam2"},
        ],
    }
    return merged(spec, keys)


def run(spec, architecture, folder, fabric="simulation"):
    return birdhouse.run(spec, architecture, fabric=fabric, out=folder, report=False)


def times_s(result, kind):
    """When each observation of a kind was generated, and when it reached a sink."""
    trace = TraceData.of(result.folder)
    times = []
    for id_, made in trace.made.items():
        arrivals_s = [t_s for device, t_s in trace.arrived.get(id_, {}).items() if device.startswith("sink")]
        if made.kind == kind:
            times.append((made.t_s, min(arrivals_s, default=float("inf"))))
    return times


def alarms_during_the_picture(result):
    """For each alarm well within the first transfer: its latency, its time since the picture was taken, and
    whether it overtook the picture."""
    taken_s, stored_s = times_s(result, "photograph")[0]
    alarms = [
        (arrived_s - made_s, made_s - taken_s, arrived_s < stored_s)
        for made_s, arrived_s in times_s(result, "alarm")
        if 0.5 < made_s - taken_s < PICTURE_S - 1
    ]
    assert len(alarms) >= 3
    return alarms


def assert_agrees_with_arithmetic(result, *, urgent, band_s):
    """An alarm waits for the rest of the picture. An urgent one waits only for TCP's window in the link's
    queue, less what is on the way back as acknowledgements. Those come for every second segment."""
    for latency_s, since_s, _ in alarms_during_the_picture(result):
        expected_s = (
            WINDOW_S - DELAY_S - WINDOW_S / WINDOW_SEGMENTS if urgent else PICTURE_S - since_s + DELAY_S
        )
        assert latency_s == pytest.approx(expected_s, abs=band_s)


@pytest.mark.parametrize(("where", "urgent"), list(product(LINKS, (False, True))))
def test_the_stars_latency_agrees_with_arithmetic(where, urgent, tmp_path):
    result = run(site(where, urgent=urgent), "star", tmp_path)
    # The band is one packet for an urgent alarm. Otherwise the alarms ahead of it add their own time.
    assert_agrees_with_arithmetic(result, urgent=urgent, band_s=0.035 if urgent else 0.1)


@pytest.mark.emulation
@pytest.mark.slow
@pytest.mark.parametrize(("where", "urgent"), list(product(LINKS, (False, True))))
def test_the_stars_latency_on_mininet(where, urgent, tmp_path):
    result = run(site(where, urgent=urgent, fabric={"dilation": 1}), "star", tmp_path, "mininet")
    alarms = alarms_during_the_picture(result)
    print(result.summary.run.validity, alarms)
    assert [overtook for _, _, overtook in alarms] == [urgent] * len(alarms)
    if valid([result.summary]):
        assert_agrees_with_arithmetic(result, urgent=urgent, band_s=0.05 if urgent else 0.1)


@pytest.mark.parametrize(
    ("architecture", "where", "keys"),
    [
        *product(("caching", "gossip"), LINKS, [{}]),
        *product(ARCHITECTURES, ["own link"], [SLEEPS]),
        ("caching-stock", "own link", {}),
        ("star", "own link", SLEEPS | {"star": {"qos": 0}}),
        ("star", "own link", SLEEPS | {"star": {"qos": 2, "durable_queue": True}}),
        ("star", "own link", {"star": {"qos": 0}}),
        ("star", "own link", {"star": {"qos": 2}, "tls": True}),
        ("star", "shared uplink", {"subscribers": "all"}),
        ("star", "shared uplink", {"viewer": [{"devices": "hub", "kind": "alarm"}]}),
        ("star", "shared uplink", {"storage": {"kind": "paxos", "gateways": 2}}),
        ("star", "shared uplink", {"storage": {"kind": "paxos"}, "gateway": {"source": [{"topic": "a/+"}]}}),
    ],
    ids=str,
)
def test_an_urgent_alarm_overtakes(architecture, where, keys, tmp_path):
    result = run(site(where, **keys), architecture, tmp_path)
    assert all(latency_s < 1.2 for latency_s, _, _ in alarms_during_the_picture(result))
    assert result.summary.by_kind["alarm"].ratio == 1
    assert not result.verdict.named("broken")


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.slow
@pytest.mark.parametrize(
    ("architecture", "keys"),
    [("caching", {}), ("gossip", {}), ("star", SLEEPS), ("star", {"star": {"qos": 2}, "tls": True})],
    ids=str,
)
def test_an_urgent_alarm_overtakes_on_mininet(architecture, keys, tmp_path):
    result = run(site(fabric={"dilation": 1}, **keys), architecture, tmp_path, "mininet")
    alarms = alarms_during_the_picture(result)
    print(result.summary.run.validity, alarms)
    assert all(overtook for _, _, overtook in alarms)
    assert result.summary.by_kind["alarm"].undelivered == 0


@pytest.mark.parametrize(("identifier", "delivered"), [(2, False), (1, True)])
def test_the_first_connection_ignores_only_copies_queued_under_its_settings(identifier, delivered):
    ctx = ScriptedContext()
    subscriber = Subscriber(SubscribeConfig(identifier=2, urgent_filters=("birdhouse/+/alarm",)))
    payload = Observation(ObservationId("shed", 1), "alarm", 0.0, 0.0, b"1").encode()
    copy = Received("hub", 1, "birdhouse/shed/alarm", payload, 1, False, False, (identifier,))
    subscriber.on_message(ctx, copy)
    assert bool(ctx.events(Delivered)) == delivered


def test_both_connections_fail_over_and_count_as_one(tmp_path):
    keys = {
        "duration_s": 90,
        "deadline_s": 30,
        "star": {"standby": True},
        "network": {"relays": 1},
        "fault": [{"kind": "stop-service", "service": "broker", "device": "hub", "at_s": 10}],
    }
    usual, urgent = (run(site(urgent=flag, **keys), "star", tmp_path / str(flag)) for flag in (False, True))
    assert urgent.summary.delivery.ratio == 1
    assert urgent.summary.by_kind["alarm"].p50_s < WINDOW_S
    usual_changes, changes = (
        {
            device: [change[1:] for change in log]
            for device, log in TraceData.of(result.folder).sightings.sessions.items()
        }
        for result in (usual, urgent)
    )
    assert changes == usual_changes


@pytest.mark.parametrize(("architecture", "keys"), list(product(ARCHITECTURES, ({}, SLEEPS))), ids=str)
def test_a_full_queue_drops_pictures_first(architecture, keys, tmp_path):
    outage = {
        "duration_s": 130,
        "deadline_s": 70,
        "device": [{"devices": "cam1", "queue_bytes": 450_000}],
        "fault": [{"kind": "link-down", "devices": "cam1", "at_s": 3, "for_s": 50}],
    }
    by_kind = run(merged(site(**keys), outage), architecture, tmp_path).summary.by_kind
    assert by_kind["alarm"].undelivered == 0
    assert 0 < by_kind["photograph"].ratio_ever < 1


@pytest.mark.parametrize(
    ("architecture", "keys"),
    [
        ("star", {"star": {"broker_queue_bytes": PICTURE_BYTES}}),
        ("caching", merged(SLEEPS, {"caching": {"log_bytes": 450_000}})),
        ("gossip", merged(SLEEPS, {"gossip": {"memory_bytes": 450_000}})),
    ],
)
def test_a_hub_that_waits_for_the_sink_drops_pictures_first(architecture, keys, tmp_path):
    cut = {"kind": "link-down", "between": ["hub", "sink"], "at_s": 3, "for_s": 60}
    spec = site(duration_s=130, deadline_s=70, fault=[cut], **keys)
    by_kind = run(spec, architecture, tmp_path).summary.by_kind
    assert by_kind["alarm"].undelivered == 0
    assert 0 < by_kind["photograph"].ratio_ever < 1


@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_an_urgent_reading_wakes_a_sleeper_from_its_schedule_and_its_backoff(architecture, tmp_path):
    keys = {
        "duration_s": 400,
        "deadline_s": 100,
        "device": [{"devices": "cam1", "sleep": {"interval_s": 3600, "timeout_s": 5}}],
        "fault": [{"kind": "link-down", "devices": "cam1", "at_s": 3, "for_s": 200}],
    }
    spec = site(**keys) | {"sensor": [{"kind": "alarm", "payload_bytes": 50, "period_s": 10, "urgent": True}]}
    alarms = times_s(run(spec, architecture, tmp_path), "alarm")
    assert max(arrived_s - made_s for made_s, arrived_s in alarms if made_s > 210) < 1


def test_the_second_connection_does_not_ping(tmp_path):
    def traffic_bytes(urgent):
        sensors = [
            {"kind": "photograph", "payload_bytes": 2000, "period_s": 3600},
            {"kind": "alarm", "payload_bytes": 50, "period_s": 3600, "urgent": urgent},
        ]
        spec = site(duration_s=36_000, deadline_s=20) | {"sensor": sensors}
        return run(spec, "star", tmp_path / str(urgent)).summary.traffic.bytes_on_air

    assert traffic_bytes(True) == pytest.approx(traffic_bytes(False), rel=0.05)


@pytest.mark.parametrize(
    ("sensor", "architecture", "problem"),
    [
        ({"kind": "clip", "payload_bytes": 1401, "urgent": True}, "star", "too large to overtake"),
        ({"kind": "alarm", "payload_bytes": 50}, "star", "urgent in another"),
        ({"kind": "clip", "payload_bytes": 1400, "urgent": True}, "caching", "does not fit into one part"),
        ({"kind": "clip", "payload_bytes": 1400, "urgent": True}, "gossip", "does not fit into one part"),
    ],
)
def test_refuses_what_cannot_overtake(sensor, architecture, problem, tmp_path):
    with pytest.raises(InputError, match=problem):
        run(site(sensor=[sensor | {"period_s": 1}], **SLEEPS), architecture, tmp_path)


def test_names_an_architecture_in_which_nothing_overtakes():
    spec = site(architectures=["star", "offload"])
    (warning,) = (found for found in birdhouse.check(spec).diagnostics if found.key == "sensor[1].urgent")
    assert "not in offload" in warning.message


def observation(number, kind, size_bytes):
    return Observation(ObservationId("cam1", number), kind, 0.0, 0.0, bytes(size_bytes))


def test_a_queue_sends_urgent_readings_first_and_drops_them_last():
    queue = DeviceQueue(1000, prefer_readings=False, urgent_kinds=ALARMS)
    dropped = []
    for number, kind in enumerate(["alarm", "photograph", "alarm", "alarm", "alarm"]):
        queue.add(observation(number, kind, 300), number)
        dropped += [entry.item for entry in queue.trim()]
    assert dropped == [1, 0]
    assert [entry.item for entry in queue.waiting(*Lane)] == [2, 3, 4]


def test_old_alarms_leave_three_quarters_of_a_history_to_pictures():
    log, store = Log(40_000, urgent_kinds=ALARMS), OrderedMap()
    queue = DeviceQueue(40_000, prefer_readings=False, urgent_kinds=ALARMS, is_history=True)
    items, stream = ItemStore(40_000), StreamId("cam1", 7)
    for number in range(1100):
        new = observation(number, "alarm", 100) if number < 1000 else observation(number, "photograph", 2000)
        log.append(store, new)
        queue.add(new, new.kind)
        queue.trim()
        # With its overhead, an alarm takes 500 bytes of the item store, and a picture 2000.
        key = ItemId(stream.urgent_twin() if number < 1000 else stream, number)
        items.add_whole(key, [bytes(192 if number < 1000 else 1692)], now=0.0)
    expected = ["alarm"] * 100 + ["photograph"] * 15
    assert [entry.kind for _, entry in log] == [entry.item for entry in queue.waiting(*Lane)] == expected
    assert [key.stream.is_urgent for key in items.items] == [True] * 20 + [False] * 15


def test_a_durable_log_keeps_its_gaps_after_a_restart():
    log, store = Log(5000, durable=True, urgent_kinds=ALARMS), OrderedMap()
    for number, kind in enumerate(["alarm", *["photograph"] * 4]):
        log.append(store, observation(number, kind, 50 if kind == "alarm" else 2000))
    restarted = Log(5000, durable=True, urgent_kinds=ALARMS)
    restarted.open(store)
    assert [position for position, _ in restarted] == [0, 3, 4]
    assert (restarted.at(1), restarted.newest()) == (None, log.newest())


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.parametrize("storage", [{}, {"kind": "paxos", "gateways": 2}], ids=["a sink", "two gateways"])
def test_a_live_network_stores_urgent_and_unknown_kinds_once(storage):
    spec = site(architectures=["star"], storage=storage)
    spec["links"] = {"radio": FAST}
    with birdhouse.live(spec) as network:
        for kind in ("alarm", "level"):
            publish = ["mosquitto_pub", "-h", "hub", "-q", "1", "-t", f"birdhouse/shed/{kind}", "-m", "1"]
            network.exec("cam1", publish, check=True)
        network.wait_for(
            lambda: network.observations("shed", "level") and network.observations("shed", "alarm")
        )
        network.wait_for(lambda: network.observations("cam1", "alarm"))
        assert sorted(stored.kind for stored in network.observations("shed")) == ["alarm", "level"]
