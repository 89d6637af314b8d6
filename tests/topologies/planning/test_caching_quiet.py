"""Caching through specs, with sleeping birdhouses and with the idle timers of a quiet workload."""

from collections import Counter

import pytest

from tests.topologies.simulating import simulate
from topologies.metrics.records.trace_data import TraceData
from underlay.tracing.trace import read_trace

pytestmark = pytest.mark.experiment

READINGS = {"kind": "temperature", "period_s": 60}
PHOTOGRAPHS = {"kind": "photograph", "period_s": 360, "payload_bytes": 200_000}
GRID = {"shape": "grid", "birdhouses": 4, "relays": 2}
SINK_CUT = {"kind": "partition", "devices": "sink", "at_s": 0, "for_s": 200}


@pytest.fixture
def run(tmp_path):
    """By default, one birdhouse sleeps next to the hub, and makes six readings."""

    def run(*faults, sleep=True, deadline_s=30, **keys):
        spec = {
            "architectures": ["caching"],
            "warmup_s": 0,
            "duration_s": 360 + deadline_s,
            "deadline_s": deadline_s,
            "network": {"shape": "star", "birdhouses": 1, "relays": 0, "sink_at": ["hub"]},
            "device": [{"devices": "cam1", "sleep": sleep}],
            "sensor": [READINGS],
            "fault": list(faults),
        }
        return simulate(spec | keys, tmp_path / str(len(list(tmp_path.iterdir()))))

    return run


def crash(device, at_s, **keys):
    return {"kind": "crash", "device": device, "at_s": at_s} | keys


def radio(profile, **keys):
    return {"radio": {"profile": profile} | keys}


def all_on_time(result):
    fates = result.summary.ledger.fates
    return fates.on_time == fates.scheduled > 0


def mirrors_used(result):
    return [
        mirror for copies in TraceData.of(result.folder).sightings.copies.values() for _, mirror in copies
    ]


def causes(result):
    return {(*reason.fates, reason.cause, *reason.places) for reason in result.summary.ledger.reasons}


@pytest.mark.parametrize("links", [radio("wifi-good", loss_ratio=0.1), radio("lte-m"), radio("nb-iot")])
def test_a_sleeper_pushes_each_reading_and_photograph_once(run, links):
    result = run(links=links, sensor=[READINGS, PHOTOGRAPHS], deadline_s=150)
    assert all_on_time(result)
    assert mirrors_used(result) == ["hub"] * 7


@pytest.mark.parametrize("kind", ["crash", "partition"])
def test_an_interrupted_photograph_is_completed(run, kind):
    keys = {"links": radio("nb-iot"), "sensor": [PHOTOGRAPHS], "deadline_s": 900}
    healthy = run(**keys)
    (observation,) = TraceData.of(healthy.folder).made.values()
    result = run({"kind": kind, "devices": "hub", "at_s": observation.t_s + 40, "for_s": 20}, **keys)
    assert all_on_time(result)
    assert result.summary.delivery.p50_s > healthy.summary.delivery.p50_s + 15


def test_a_mirror_keeps_what_it_acknowledged_across_a_restart(run):
    fates = run(SINK_CUT, crash("hub", 190, for_s=5)).summary.ledger.fates
    assert fates.late >= 2
    assert fates.on_time + fates.late == 6


def test_the_ledger_finds_observations_at_the_mirror(run):
    result = run(SINK_CUT, {"kind": "lose-disk", "device": "hub", "at_s": 192}, crash("hub", 190, for_s=5))
    assert causes(result) == {("lost", "disk-lost", "hub")}
    assert result.summary.ledger.fates.on_time >= 2


def test_the_crash_of_a_sleeper_does_not_lose_what_its_mirror_has(run):
    fates = run(SINK_CUT | {"for_s": 389.99}, crash("cam1", 362)).summary.ledger.fates
    assert fates.under_way == 6


@pytest.mark.parametrize(("durable_log", "lost"), [(False, 2), (True, 0)])
def test_the_queue_survives_a_crash_only_on_disk(run, durable_log, lost):
    result = run(crash("cam1", 120, for_s=0.1), sleep={"batch": 3}, caching={"durable_log": durable_log})
    assert result.summary.ledger.fates.lost == lost


def test_a_full_queue_evicts_the_oldest(run):
    sensor = [READINGS | {"payload_bytes": 100}]
    result = run(sleep={"batch": 3}, sensor=sensor, caching={"log_bytes": 200}, deadline_s=100)
    assert causes(result) == {("lost", "queue-full", "cam1")}
    assert result.summary.ledger.fates.on_time == 4


def test_awake_birdhouses_can_be_mirrors(run):
    network = {"shape": "line", "birdhouses": 3, "relays": 0, "sink_at": ["hub"]}
    result = run(network=network, device=[{"devices": "cam3", "sleep": True}])
    assert all_on_time(result)
    assert set(mirrors_used(result)) == {"cam2"}


def test_a_sleeper_uses_another_mirror_and_returns(run):
    keys = {"network": GRID, "sensor": [READINGS | {"devices": "cam1"}]}
    (first,) = set(mirrors_used(run(**keys)))
    result = run(crash(first, 0, for_s=120), **keys)
    assert all_on_time(result)
    assert [mirror == first for mirror in mirrors_used(result)] == [False] * 3 + [True] * 3


def test_a_class_a_sleeper_recovers_from_a_missed_response(run):
    result = run(
        network={"shape": "star", "birdhouses": 30, "relays": 0, "sink_at": ["hub"]},
        channel=[{"name": "air", "profile": "lorawan-sf9", "members": ["hub", "cam*"]}],
        device=[{"devices": "cam*", "sleep": True}],
        sensor=[READINGS | {"period_s": 3600}],
        duration_s=18_000,
        deadline_s=3600,
    )
    assert all_on_time(result)


def test_the_sink_is_the_last_mirror(run):
    result = run({"kind": "pause", "device": "hub", "at_s": 0}, sensor=[READINGS, PHOTOGRAPHS])
    assert all_on_time(result)
    assert Counter(mirrors_used(result)) == {"sink": 7}


@pytest.mark.parametrize("seed", [1, *(pytest.param(n, marks=pytest.mark.slow) for n in (2, 3))])
@pytest.mark.parametrize(
    "faults",
    [
        [crash("hub", 20, for_s=3), crash("cam2", 70, for_s=3), crash("sink", 200, for_s=50)],
        [crash("relay1", 20), crash("cam3", 150)],
        [SINK_CUT | {"at_s": 20}],
    ],
    ids=["restarts", "crashes", "cut"],
)
def test_long_idle_timers_deliver_as_much_on_time(run, faults, seed):
    keys = {"sleep": False, "network": GRID, "seed": seed, "links": radio("wifi-good", loss_ratio=0.05)}
    quiet, fixed = (run(*faults, **keys, **more).summary for more in ({}, {"idle_timers": "fixed"}))
    assert quiet.ledger.fates == fixed.ledger.fates


@pytest.mark.parametrize(
    ("keys", "max_age_s"),
    [
        ({}, 120),
        ({"deadline_s": 160}, 40),
        ({"caching": {"max_age_s": 20}}, 20),
        ({"idle_timers": "fixed"}, 10),
    ],
)
def test_max_age_follows_the_workload_unless_it_is_given(run, keys, max_age_s):
    records = read_trace(next(run(sleep=False, **keys).folder.glob("trace.jsonl*")))
    assert {record["max_age_s"] for record in records if record["event"] == "served"} == {max_age_s}
