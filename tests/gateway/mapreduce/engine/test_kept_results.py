"""Kept results are bounded in bytes, and yet a client can fetch a result of any size."""

import pytest

from gateway.mapreduce import JobSource
from gateway.mapreduce.engine import job_log, kept_results, room
from gateway.mapreduce.engine.kept_results import AWAITED_S
from gateway.mapreduce.engine.messages import AskRows, attempt_of_key
from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.sql.export import export_source
from kv.limits import LOW_ROOM_BYTES
from kv.state.records import Records
from tests.gateway.mapreduce.scene import Scene, observations
from underlay.faults import Crash, Restart
from underlay.hosting.disks.rocks.reclaiming import SHORT_BYTES

SMALL, LARGE = 1000, 10_000
"""Sizes of results in bytes. Two small ones fit, and no large one."""
SOURCE = """
from gateway.mapreduce import Observations
job = Observations().map(lambda record: [(n, 1) for n in range(10)], lambda key, ones: "x" * {row_bytes})
"""


@pytest.fixture
def scene(monkeypatch):
    monkeypatch.setattr(kept_results, "KEPT_BYTES_MAX", 2900)
    scene = Scene("paxos", hosts=3, groups=1)
    scene.store(observations(0, devices=2, each=3))
    return scene


def finish(scene, size_bytes):
    job = scene.submit(JobSource("sized", "sized.py", SOURCE.format(row_bytes=size_bytes // 10)))
    assert scene.finished(job).state == "done"
    return job


def fetch(scene, job):
    assert len(list(scene.result(job).rows())) == 10
    return job


def stored(scene):
    scene.run(1.0)
    keys = scene.world.node("store1/g1").machine.query((b"KEYS", b"job:*")).value
    return {attempt_of_key(key).job for key in keys}


@pytest.mark.parametrize(
    ("sizes", "kept"),
    [
        pytest.param([SMALL] * 4, [2, 3], id="the oldest go first"),
        pytest.param([LARGE] * 3, [2], id="the newest stays at any size"),
        pytest.param([SMALL, LARGE, SMALL], [0, 2], id="one that never fits displaces no other"),
    ],
)
def test_which_results_are_kept(scene, sizes, kept):
    jobs = [fetch(scene, finish(scene, size)) for size in sizes]
    assert stored(scene) == {jobs[number] for number in kept}


def resize(scene, size_bytes):
    for host in scene.hosts:
        scene.world.hosts[host].disk.size_bytes = size_bytes


def submit_without_room(scene):
    """Submit a job with a result of 6 MB, and run until it has paused."""
    resize(scene, room.ROOM_BYTES_MIN)
    source = SOURCE.format(row_bytes=20_000).replace("range(10)", "range(300)")
    job = scene.submit(JobSource("sized", "sized.py", source))
    scene.run(20.0)
    return job


def test_a_large_result_waits_for_room(scene, monkeypatch):
    monkeypatch.setattr(room, "UNCHECKED_BYTES", 50_000)
    job = submit_without_room(scene)
    chunks = scene.world.node("store1/g1").machine.query((b"KEYS", b"job:*")).value
    assert 0 < len(chunks) < 60  # of about 245
    resize(scene, 1 << 30)
    assert scene.finished(job).state == "done"
    assert len(list(scene.result(job).rows())) == 300


def test_removing_a_result_does_not_copy_it_on_a_nearly_full_disk(scene, monkeypatch):
    resize(scene, 150 << 20)
    source = SOURCE.format(row_bytes=20_000).replace("range(10)", "range(300)")
    job = scene.submit(JobSource("sized", "sized.py", source))
    assert scene.finished(job).state == "done"
    scene.run(AWAITED_S)
    take_changes, written_bytes = Records.take_changes, []

    def measured(records):
        changes = take_changes(records)
        written_bytes.extend(len(value) for value in changes.values() if value)
        return changes

    monkeypatch.setattr(Records, "take_changes", measured)
    small = finish(scene, SMALL)
    assert stored(scene) == {small}
    assert 0 < sum(written_bytes) / len(scene.hosts) < 2_000_000  # of 6 MB


def test_a_store_compacts_before_a_reducer_waits_for_that():
    assert LOW_ROOM_BYTES > SHORT_BYTES > room.ROOM_BYTES_MIN


def test_a_large_result_fails_before_it_takes_the_room_of_readings(scene, monkeypatch):
    monkeypatch.setattr(room, "UNCHECKED_BYTES", 50_000)
    job = submit_without_room(scene)
    assert "too full for the result" in scene.finished(job).problem
    small = fetch(scene, finish(scene, SMALL))
    scene.run(60.0)
    assert stored(scene) == {small}


def test_results_wait_for_their_clients_but_not_for_ever(scene):
    wanted, _, newest = (finish(scene, LARGE) for _ in range(3))
    fetch(scene, wanted)
    scene.run(AWAITED_S + 1.0)
    assert stored(scene) == {newest}


def test_a_slow_second_download_outlasts_newer_jobs(scene):
    job = fetch(scene, finish(scene, LARGE))
    parts = [part for part, chunks in enumerate(scene.state(job).chunks) if chunks]
    assert len(parts) > 2
    for part in parts:
        assert scene.ask(AskRows(0, job, part)).data
        finish(scene, SMALL)
        scene.run(0.7 * AWAITED_S)
    assert job not in stored(scene)


def test_a_restart_remembers_what_was_removed_and_keeps_the_bound(scene):
    removed = fetch(scene, finish(scene, LARGE))
    awaited, newest = finish(scene, LARGE), finish(scene, LARGE)
    scene.world.apply(Crash("gw"))
    scene.world.apply(Restart("gw"))
    assert stored(scene) == {awaited, newest}
    assert "run the job again" in scene.ask(AskRows(0, removed)).problem
    scene.run(AWAITED_S)
    assert stored(scene) == {newest}


def test_a_query_gets_the_room_of_a_large_result_and_is_not_displaced(scene, monkeypatch):
    monkeypatch.setattr(kept_results, "KEPT_BYTES_MAX", 0)
    fetch(scene, finish(scene, LARGE))
    query = scene.submit(export_source(Selection()))
    scene.finished(query)
    scene.result(query)
    assert stored(scene) == {query}
    newest = finish(scene, LARGE)
    assert stored(scene) == {query, newest}


def test_the_number_of_results_is_bounded_too(scene, monkeypatch):
    monkeypatch.setattr(job_log, "FINISHED_JOBS_MAX", 1)
    _, newest = finish(scene, SMALL), finish(scene, SMALL)
    assert stored(scene) == {newest}
