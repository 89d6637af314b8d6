"""A device's queue has the same capacity in every architecture, and keeps what the releases wrote."""

from pathlib import Path
from random import Random
from types import SimpleNamespace

import msgspec
import pytest

import birdhouse
from edge.caching import outbox as caching
from edge.caching.mirror import Mirror
from edge.coap.messages import CHANGED
from edge.gossip.custody import Custody
from edge.mqtt import outbox as mqtt
from edge.observation import Observation, ObservationId
from edge.queues.device_queue import DeviceQueue, Lane
from tests.edge.sleepers import HOUR, simulate
from topologies.planning.building import build_experiment
from topologies.spec.reader import parse_spec
from topologies.studies.fixes.candidates import candidates
from underlay.errors import InputError
from underlay.store import OrderedMap

pytestmark = pytest.mark.experiment

FLOODING = pytest.param(str(Path(__file__).parents[3] / "examples/flooding.py"), id="flooding")
ARCHITECTURES = ["star", "caching", "gossip"]
PHOTOGRAPHS = {"kind": "photograph", "period_s": 100, "payload_bytes": 4000}
OUTAGE = {"kind": "link-down", "between": ["cam1", "hub"], "at_s": 0, "for_s": 1000}
TEN_IN_AN_OUTAGE = {"duration_s": 3000, "deadline_s": 2000, "fault": [OUTAGE]}


def observation(number, size_bytes=10):
    return Observation(ObservationId("cam", number), "motion", 0.0, 0.0, bytes(size_bytes))


def line(birdhouses):
    return {"shape": "line", "birdhouses": birdhouses, "relays": 0, "sink_at": ["hub"]}


def cameras(queue_bytes, sleep=False):
    return [{"devices": "cam*", "queue_bytes": queue_bytes, "sleep": sleep}]


@pytest.mark.parametrize("seed", range(5))
def test_the_queue_behaves_like_a_plain_list(seed):
    rng, queue = Random(seed), DeviceQueue(6000, entries_max=12)
    sizes, in_flight = {}, set()

    def waiting(*allowed):
        return [n for n in sizes if sizes[n] in allowed and n not in in_flight]

    def sending_order():
        return waiting(20) + waiting(1400) + waiting(1401)

    for number in range(1, 300):
        size = sizes[number] = rng.choice([20, 20, 1400, 1401])
        queue.add(observation(number, size), None, parts=1 + size // 1000)
        discarded = []
        while sum(sizes.values()) > 6000 or len(sizes) > 12:
            reading_bytes = sum(size for size in sizes.values() if size <= 1400)
            if not waiting(1401) and reading_bytes <= 6000 and len(sizes) <= 12:
                break
            discarded.append((waiting(1401) or waiting(20, 1400))[0])
            del sizes[discarded[-1]]
        assert [entry.number for entry in queue.trim()] == discarded

        if rng.random() < 0.6 and sending_order():
            in_flight.add(sending_order()[0])
            queue.take(*Lane)
        elif in_flight:
            chosen = rng.choice(sorted(in_flight))
            in_flight.remove(chosen)
            if rng.random() < 0.5:
                queue.put_back([chosen])
            else:
                queue.remove(queue.in_flight[chosen])
                del sizes[chosen]
        assert [entry.number for entry in queue.waiting(*Lane)] == sending_order()
        assert (len(queue), set(queue.in_flight)) == (len(sizes), in_flight)


@pytest.mark.parametrize("payload_bytes", [20, 4000])
@pytest.mark.parametrize("sleep", [False, True])
@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_a_queue_for_six_payloads_keeps_six(architecture, sleep, payload_bytes, tmp_path):
    sensor = PHOTOGRAPHS | {"payload_bytes": payload_bytes}
    device = cameras(6 * payload_bytes, sleep)
    summary, _ = simulate(tmp_path, architecture, sensor=[sensor], device=device, **TEN_IN_AN_OUTAGE)
    assert (summary.ledger.fates.on_time, summary.ledger.fates.lost) == (6, 4)
    assert "device.queue_bytes" in summary.ledger.reasons[0].keys


@pytest.mark.parametrize("payload_bytes", [20, 4000])
@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_a_neighbours_copies_do_not_extend_a_queue(architecture, payload_bytes, tmp_path):
    sensor = PHOTOGRAPHS | {"payload_bytes": payload_bytes, "devices": "cam2"}
    keys = TEN_IN_AN_OUTAGE | {"network": line(2), "device": cameras(6 * payload_bytes)}
    summary, _ = simulate(tmp_path, architecture, sensor=[sensor], **keys)
    assert (summary.ledger.fates.on_time, summary.ledger.fates.lost) == (6, 4)


def test_a_queue_larger_than_gossips_usual_memory_drains_through_a_neighbour(tmp_path):
    sensor = PHOTOGRAPHS | {"payload_bytes": 900_000, "devices": "cam2"}
    keys = TEN_IN_AN_OUTAGE | {"network": line(2), "device": cameras(12_000_000)}
    keys |= {"duration_s": 1200, "deadline_s": 200}
    summary, _ = simulate(tmp_path, "gossip", sensor=[sensor], **keys)
    assert summary.ledger.fates.on_time + summary.ledger.fates.late == 10


@pytest.mark.parametrize("hops", [1, 2])
@pytest.mark.parametrize("queued", [1, 4])
@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_an_overloaded_link_still_finishes_photographs(architecture, queued, hops, tmp_path):
    """The last link has time for 30 of the 120 payloads. Headers and pauses may take a third of that."""
    sensor = {"kind": "photograph", "period_s": 5, "payload_bytes": 20_000, "devices": f"cam{hops}"}
    keys = {
        "duration_s": 700,
        "deadline_s": 100,
        "network": line(hops),
        "link": [{"between": ["cam1", "hub"], "profile": "ideal", "rate_kbps": 8}],
        "device": cameras(queued * 20_000),
    }
    summary, _ = simulate(tmp_path, architecture, sensor=[sensor], **keys)
    assert summary.ledger.fates.on_time + summary.ledger.fates.late >= 20


@pytest.mark.parametrize("sleep", [False, True])
@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_the_default_is_4_mb(architecture, sleep, tmp_path):
    sensor = PHOTOGRAPHS | {"payload_bytes": 500_000}
    keys = {"duration_s": 1010, "deadline_s": 10, "fault": [OUTAGE | {"for_s": 2000}]}
    summary, _ = simulate(tmp_path, architecture, sleep, sensor=[sensor], **keys)
    assert summary.ledger.fates.lost == 2


@pytest.mark.parametrize("sleep", [False, True])
@pytest.mark.parametrize("key", ["star.queue_bytes", "caching.log_bytes", "gossip.memory_bytes"])
def test_an_architectures_option_overrides_the_device(key, sleep, tmp_path):
    architecture, option = key.split(".")
    keys = TEN_IN_AN_OUTAGE | {architecture: {option: 35_500}, "device": cameras(8000, sleep)}
    summary, _ = simulate(tmp_path, architecture, sensor=[PHOTOGRAPHS], **keys)
    (reason,) = summary.ledger.reasons
    assert summary.ledger.fates.lost == 2
    assert key in reason.keys
    assert "device.queue_bytes" not in reason.keys


@pytest.mark.parametrize("architecture", [*ARCHITECTURES, "unconfirmed", "declaring", FLOODING])
def test_every_sleeper_discards_the_same_observations(architecture, tmp_path):
    """The readings need two packets in some protocols. There is room for all five, and for one photograph."""
    sensors = [PHOTOGRAPHS, {"kind": "temperature", "period_s": 100, "payload_bytes": 1200}]
    device = cameras(10_000, {"batch": 10})
    _, records = simulate(tmp_path, architecture, sensor=sensors, device=device, duration_s=1400)
    photographs = [record["id"] for record in records("generated") if record["kind"] == "photograph"]
    assert [record["id"] for record in records("discarded")] == photographs[:4]
    assert len(records("delivered")) == 6


@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_an_unfinished_photograph_displaces_no_reading(architecture, tmp_path):
    sensors = [PHOTOGRAPHS | {"period_s": 4}, {"kind": "temperature", "period_s": 300}]
    summary, _ = simulate(
        tmp_path, architecture, sensor=sensors, device=cameras(4000, True), **TEN_IN_AN_OUTAGE
    )
    readings = summary.ledger.by_kind["temperature"]
    assert readings.on_time == readings.scheduled > 0


@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_a_sleeper_sends_no_photograph_to_a_silent_peer(architecture, tmp_path):
    sensor = PHOTOGRAPHS | {"payload_bytes": 30_000}
    # On a channel, the radio's own retries would count each packet several times.
    links = {"radio": {"profile": "802.11ah", "loss_ratio": 0, "shared": False}}
    fault = [{"kind": "crash", "device": "hub", "at_s": 0}]
    summary, records = simulate(
        tmp_path, architecture, True, sensor=[sensor], links=links, fault=fault, route_convergence_s=5000
    )
    assert 0 < summary.row["bytes_on_air"] < 15_000 * len(records("woke"))


@pytest.mark.parametrize("architecture", ["caching", "gossip"])
def test_a_peer_that_keeps_losing_parts_cannot_keep_a_sleeper_awake(architecture, tmp_path, monkeypatch):
    assemble = Custody.assemble

    def forgetful(custody, part, now):
        if part.chunk == part.count - 1:
            custody._arriving.clear()
            part = msgspec.structs.replace(part, chunk=0)
        return assemble(custody, part, now)

    monkeypatch.setattr(Custody, "assemble", forgetful)
    monkeypatch.setattr(Mirror, "on_push", lambda *_: CHANGED)
    sensor = PHOTOGRAPHS | {"payload_bytes": 40_000}
    links = {"radio": HOUR["links"]["radio"] | {"delay_ms": 200}}
    _, records = simulate(
        tmp_path, architecture, sensor=[sensor], links=links, duration_s=200, deadline_s=100
    )
    assert any(record.get("backoff_s") for record in records("slept"))


def test_the_star_continues_a_released_durable_queue():
    store = OrderedMap()
    entry = [7, "cam:0", "topic", observation(0).encode()]
    store.put(b"outbox:00000000000000000007", msgspec.msgpack.encode(entry))
    queue = DeviceQueue(100)
    outbox = mqtt.Outbox(queue, durable=True)
    outbox.load(store)
    outbox.add(store, observation(1), "topic")
    assert outbox.acknowledge(store, queue.take(*Lane).number) == mqtt.Entry(*entry)
    assert [key for key, _ in store.scan()] == [b"outbox:00000000000000000008"]


def test_caching_continues_a_released_durable_queue():
    ctx = SimpleNamespace(store=OrderedMap(), when_durable=lambda _: None)
    ctx.store.put(b"queued:\0\0\0\0\0\0\0\x07", observation(0).encode())
    outbox = caching.Outbox(100, durable=True, part_bytes=1024)
    outbox.open(ctx)
    outbox.add(ctx, observation(1))
    assert list(outbox.ids()) == ["cam:0", "cam:1"]
    outbox.remove(ctx, next(outbox.due("hub"))[0])
    assert [key for key, _ in ctx.store.scan()] == [b"queued:\0\0\0\0\0\0\0\x08"]


@pytest.mark.parametrize("sensor", [PHOTOGRAPHS, {"kind": "photograph", "period_s": 100}])
def test_a_queue_that_cannot_hold_one_observation_is_refused(sensor):
    with pytest.raises(InputError, match="cam1 is smaller than one photograph"):
        birdhouse.check(HOUR | {"sensor": [sensor], "device": cameras(3999)})


def test_a_queue_on_a_device_without_sensors_is_reported():
    checked = birdhouse.check(HOUR | {"device": [{"devices": "hub", "queue_bytes": 1000}]})
    assert "device[0].queue_bytes" in [diagnostic.key for diagnostic in checked.diagnostics]


def test_a_spec_may_still_ignore_the_warning_about_unequal_buffers():
    assert not birdhouse.check(HOUR | {"ignore": ["default-buffer-overflow"]}).warnings


def test_the_search_for_fixes_tries_a_larger_queue_on_the_device(tmp_path):
    summary, _ = simulate(tmp_path, "star", sensor=[PHOTOGRAPHS], device=cameras(8000), **TEN_IN_AN_OUTAGE)
    experiment = build_experiment(parse_spec((tmp_path / "run/spec.toml").read_text()), "star")
    changes = [candidate.change for candidate in candidates(experiment, summary.ledger)]
    assert {"device.0.queue_bytes": 32_000} in changes
    assert not any("star.queue_bytes" in change for change in changes)


def test_the_default_holds_several_very_large_payloads():
    spec = parse_spec('sensor = [{ kind = "photograph", period_s = 10, payload_bytes = 3_000_000 }]')
    assert build_experiment(spec, "caching").queue_bytes("cam1") == 12_000_000
