"""A job over the store reads only the keys that it selects, and gives the result of a full scan."""

from __future__ import annotations

from math import inf
from pathlib import Path
from random import Random

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from edge.sensors.datasets import Measurement
from gateway.mapreduce import JobSource
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.engine import publisher, range_planning
from gateway.mapreduce.engine.job_state import JobLog
from gateway.mapreduce.engine.messages import AskPlan, Submit
from gateway.mapreduce.engine.worker import WorkerConfig
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.loading.job_loading import load
from gateway.observations.formats.reading import device_name, kind_name
from gateway.observations.validation import EVENT_S_MAX
from kv.machine import KeyValueMachine, series
from kv.machine.keyspace import Keyspace
from kv.operations import Operation
from tests.gateway.mapreduce.scene import BY_KIND, IMPORT, Scene, observations, sequential
from underlay.faults import Crash, Restart

ALL_SLOTS = (0, 16_383)
DEVICES = ("cam1", "cam10", "camü", "AA:BB:0", "a\\b", "a[b", "north/soil")
DEVICE_GLOBS = (*DEVICES, *"*" * 8, "cam?", "cam[!1]", "cam[ü1]", "cam[0-9]*", "*:*", "a[[]b")
KINDS = ("t", "t-2", "t2", "température")
KIND_GLOBS = (*KINDS, *"*" * 4, "t?*", "temp?rature")
TIMES_S = (-0.0, 0.0, 0.0004, 9.9994, 9.9996, 10.0, 10.0004, 10.0006, 1.7e9, 1.7e9 + 0.0005, EVENT_S_MAX)
OTHER_KEYS = (b"", b"a{cam1}", b"obs:{cam1}", b"obs:{cam1}:t", b"z{cam1}:t:0")
HOUR = {"since": "2013-01-01T03:00", "until": "2013-01-01T05:00+01:00"}


@pytest.fixture
def small_splits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(range_planning, "KEYS_PER_SPLIT", 40)


def random_readings(rng: Random, devices: list[str]) -> dict[bytes, Observation]:
    by_key = {}
    for n, device in enumerate(devices):
        kind, t_event, payload = rng.choice(KINDS), rng.choice(TIMES_S), Measurement(n, "Cel").encode()
        reading = Observation(
            ObservationId(device_name(device), n % 2), kind_name(kind), t_event, rng.choice(TIMES_S), payload
        )
        by_key[reading.alternate_key() if reading.key() in by_key else reading.key()] = reading
    return by_key


@pytest.mark.sweep(1)
def test_ranges_hold_every_selected_key_once(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng, machine = Random(seed), KeyValueMachine()
    stored = random_readings(rng, rng.choices(DEVICES, k=300))
    for key in (*stored, *OTHER_KEYS):
        machine.execute(Operation((b"SET", key, b"v")), 1.0)
    revision = len(stored) + len(OTHER_KEYS)
    for key in rng.sample(list(stored), 20):
        machine.execute(Operation((b"DEL", key)), 1.0)
        machine.execute(Operation((b"SET", key + b":later", b"v")), 1.0)
    for _ in range(100):
        monkeypatch.setattr(series, "PAGE_WORK", rng.choice((30, 500)))
        since_s, until_s = sorted(rng.choices((-inf, -5.0, *TIMES_S, 1e14, inf), k=2))
        selection = Selection(rng.choice(KIND_GLOBS), rng.choice(DEVICE_GLOBS), since_s, until_s)
        ranges = KeyRanges.of([selection.stored.pattern], since_s, until_s)
        read, start, more = [], b"", True
        while more:
            page = ranges.command(b"BH.READSERIES", selection.slots[0], start, rng.randint(1, 50), revision)
            _, keys, _, more, start = machine.query(page).value
            read += keys
        takes = selection.takes()
        assert len(set(read)) == len(read)
        assert set(read) >= {key for key, observation in stored.items() if takes(Record.of(observation))}, (
            selection
        )
        assert all(since_s - 0.001 <= stored[key].t_event <= max(0, until_s) + 0.001 for key in read)


@pytest.mark.sweep(1)
@pytest.mark.usefixtures("small_splits")
@pytest.mark.parametrize("victim", ["gw", "store2"])
def test_the_result_is_a_full_scans_despite_moves_and_restarts(seed: int, victim: str) -> None:
    rng, scene = Random(seed), Scene(seed=seed, worker=WorkerConfig("", record_cost_s=0.1))
    stored = random_readings(rng, ["cam1"] * 500 + [*DEVICES, *(f"d{n}" for n in range(40))] * 6)
    scene.do(*((b"SET", key, observation.encode()) for key, observation in stored.items()))
    bounds = {"since": rng.choice(TIMES_S[:4]), "until": rng.choice(TIMES_S[7:-1])}
    text = "job = Observations().key('device', 'kind', 'value').aggregate(n=Count())"
    source = JobSource("j", "j.py", IMPORT + text, bounds)
    full_scan = scene.ask(Submit(0, source, trace=True)).state.id
    scene.finished(full_scan)

    job = scene.submit(source)
    scene.run(rng.uniform(0, 1))
    for first in range(0, 16_384, 2048):
        scene.do((b"BH.MOVE", b"%d-%d" % (first, first + 1023), rng.choice((b"g1", b"g2", b"g3"))))
    scene.world.apply(Crash(victim))
    scene.run(rng.uniform(0.5, 6))
    scene.world.apply(Restart(victim))
    scene.run(1.0)
    state = scene.finished(job)

    assert scene.result(job).data == scene.result(full_scan).data
    assert state.records == sum(bounds["since"] <= row.t_event < bounds["until"] for row in stored.values())
    assert state.read_bytes < scene.state(full_scan).read_bytes


def test_the_cost_of_an_hour_does_not_grow_with_the_history(monkeypatch: pytest.MonkeyPatch) -> None:
    visited, walk = [], Keyspace.walk

    def counted(*arguments, **options):
        for item in walk(*arguments, **options):
            visited.append(item[1])
            yield item

    monkeypatch.setattr(Keyspace, "walk", counted)
    costs = []
    for hours in (6, 60):
        scene = Scene()
        scene.store(stored := observations(1, devices=3, each=4 * hours))
        scene.store([msgspec.structs.replace(reading, t_event=reading.t_event - 1e6) for reading in stored])
        visited.clear()
        state = scene.finished(scene.submit(ready_made("hourly", HOUR)))
        costs.append((state.records, sum(key.startswith(b"obs:") for key in visited)))
    # Planning and reading each visit a device's three readings, and three keys from which they seek.
    # The search for blocks seeks from one more.
    assert costs == [(3 * 3, 2 * 3 * (3 + 3) + 3)] * 2


@pytest.mark.usefixtures("small_splits")
def test_one_device_gives_several_tasks_that_notice_a_new_unit_at_their_cut() -> None:
    scene = Scene()
    fields = [{"value": 1, "unit": unit} for unit in ["m"] * 100 + ["l"] * 100]
    payloads = enumerate(map(msgspec.msgpack.encode, fields))
    scene.store([Observation(ObservationId("well", n), "level", n, n, payload) for n, payload in payloads])
    source = ready_made("hourly", {"kind": "level"})
    plan = scene.ask(AskPlan(0, (ALL_SLOTS,), load(source).key_ranges))
    assert [split.keys for split in plan.splits] == [50] * 4
    state = scene.finished(scene.submit(source))
    assert (state.maps, state.records) == (4, 200)
    assert "level is in l and in m" in state.problem


@pytest.mark.integration
@pytest.mark.usefixtures("small_splits")
def test_a_split_whose_slots_scatter_stays_one_task(tmp_path: Path) -> None:
    scene = Scene(worker=WorkerConfig("", record_cost_s=0.2), ship=True)
    stored = observations(1, devices=1, each=150) + observations(2, devices=40, each=5)[5:]
    scene.store(stored)
    scene.do((b"BH.MOVE", b"0-16383", b"g1"))
    scene.run(10.0)
    job = scene.submit(BY_KIND)
    planned = scene.state(job).maps
    for group, offset in ((b"g2", 0), (b"g3", 512)):
        slots = b",".join(b"%d-%d" % (first, first + 511) for first in range(offset, 16_384, 1024))
        scene.do((b"BH.MOVE", slots, group))
    state = scene.finished(job)
    assert state.maps == planned
    assert sum(task.kind == "map" and "of g1" not in task.split for task in state.tasks) >= planned - 2
    assert scene.result(job).data == sequential(BY_KIND, stored, tmp_path).data


@pytest.mark.integration
def test_whole_slots_that_move_after_their_map_are_counted_once(tmp_path: Path) -> None:
    """Reducers hold the first output of a map, which is repeated because its worker died."""
    scene = Scene(worker=WorkerConfig("", record_cost_s=0.2))
    scene.store(stored := observations(1, devices=60, each=10))
    job = scene.ask(Submit(0, BY_KIND, trace=True)).state.id
    while sum(task.state == "completed" for task in scene.state(job).tasks) < 9:
        scene.run(1.0)
    scene.run(1.0)
    scene.world.apply(Crash("store1"))
    for first in range(0, 16_384, 2048):
        scene.do((b"BH.MOVE", b"%d-%d" % (first, first + 1023), b"g%d" % (1 + first % 3)))
    assert scene.finished(job).records == len(stored)
    assert scene.result(job).data == sequential(BY_KIND, stored, tmp_path).data


@pytest.mark.integration
def test_a_join_reads_only_its_two_kinds(tmp_path: Path) -> None:
    scene, stored, source = Scene(), observations(1, devices=2), ready_made("nearest", HOUR)
    stored += [msgspec.structs.replace(observation, kind="wind") for observation in stored]
    scene.store(stored)
    job = scene.submit(source)
    assert scene.finished(job).records == 2 * 4
    assert scene.result(job).data == sequential(source, stored, tmp_path).data


def test_a_plan_without_time_to_count_covers_all_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publisher, "_COUNT_FOR_S", 0.0)
    scene = Scene()
    scene.store(observations(1, devices=3))
    plan = scene.ask(AskPlan(0, (ALL_SLOTS,), load(ready_made("hourly", HOUR)).key_ranges))
    assert sum(split.keys for split in plan.splits) == 120


def test_a_released_log_entry_decodes_and_keeps_its_bytes() -> None:
    settings = ["j1", BY_KIND, [], "running", "", 1.0, 0.0, 3, ["key"], 0.0, 100, 600.0, [ALL_SLOTS]]
    split = [1, "g1", ["store1/g1"], [[5, 5]], 7, 40]
    data = msgspec.msgpack.encode([*settings, b"obs:*", False, [split], [], {}, "", {}])
    log = msgspec.msgpack.decode(data, type=JobLog)
    assert (log.pattern, log.ranges, msgspec.msgpack.encode(log)) == (b"obs:*", None, data)
