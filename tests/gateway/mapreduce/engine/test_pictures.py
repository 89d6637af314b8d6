"""Jobs copy large observations chunk by chunk, and pictures only if they can look into them."""

import tracemalloc
from random import Random
from zlib import crc32

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.mapreduce import JobSource
from gateway.mapreduce.compute.scratch import MemoryScratch
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.engine import split_reader
from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.sql.export import export_source
from gateway.observations.readings import JPEG_START
from gateway.storage.large_observations import CHUNK_BYTES, Manifest
from gateway.storage.series.block import Block
from gateway.storage.series.codec import encode_blocks
from tests.gateway.mapreduce.scene import IMPORT, Scene

CHECKSUMS = JobSource(
    "checksums",
    "checksums.py",
    IMPORT + "import zlib\n"
    "job = Observations().key('sequence').aggregate(crc=(lambda record: zlib.crc32(record.payload), Max()))",
)
PICTURES = [JPEG_START + Random(size).randbytes(size) for size in (63_000, 200_000, 150_000, 300_000)]


def scene_with(payloads):
    """Return a scene, and the chunk keys of each payload."""
    scene, chunk_keys = Scene("paxos", hosts=3, groups=1), []
    for number, payload in enumerate(payloads):
        observation = Observation(ObservationId("cam", number), "photograph", 1.0, 1.0, payload)
        manifest = Manifest.of(observation)
        chunk_keys.append(manifest.chunk_keys())
        for place, key in enumerate(manifest.chunk_keys()):
            scene.do((b"SET", key, payload[place * CHUNK_BYTES : (place + 1) * CHUNK_BYTES]))
        scene.do((b"SET", observation.key(), manifest.encode()))
    return scene, chunk_keys


def test_user_code_gets_intact_pictures_which_the_worker_never_holds_whole(monkeypatch):
    scene, chunk_keys = scene_with(PICTURES)
    scene.do((b"DEL", chunk_keys[1][2]), (b"SET", chunk_keys[2][1], bytes(CHUNK_BYTES)))
    append = MemoryScratch.append

    def append_little(scratch, name, data):
        assert len(data) < 2 * CHUNK_BYTES
        append(scratch, name, data)

    monkeypatch.setattr(MemoryScratch, "append", append_little)
    job = scene.finished(scene.submit(CHECKSUMS))
    expected = [((number,), {"crc": crc32(PICTURES[number])}) for number in (0, 3)]
    assert list(scene.result(job.id).rows()) == expected


def test_a_picture_within_the_range_of_a_block_is_read_with_its_rows():
    scene, _ = scene_with(PICTURES[:1])
    rows = [Observation(ObservationId("cam", n), "photograph", n - 0.5, 1.0, b"none") for n in (1, 2)]
    scene.do((b"SET", *encode_blocks(Block.of({row.key(): row for row in rows}, 0)).popitem()))
    job = scene.finished(scene.submit(CHECKSUMS))
    checksums = [row["crc"] for _, row in scene.result(job.id).rows()]
    assert (job.records, checksums) == (3, list(map(crc32, [PICTURES[0], b"none", b"none"])))


@pytest.mark.parametrize(
    "source", [ready_made("count", {}), export_source(Selection())], ids=["count", "sql"]
)
def test_a_job_without_user_code_copies_large_readings_but_no_pictures(source):
    reading = msgspec.msgpack.encode({"value": 7, "note": "x" * 70_000})
    scene, _ = scene_with([*PICTURES, reading])
    job = scene.finished(scene.submit(source))
    assert (job.state, job.records) == ("done", 5)
    assert len(reading) < job.read_bytes < len(reading) + 1000


@pytest.mark.parametrize("start", [JPEG_START, b"\x89PNG\r\n\x1a\n"], ids=["JPEG", "PNG"])
def test_asking_for_the_value_of_a_picture_does_not_copy_it(start):
    record = Record("cam", 1, "photograph", 1.0, 1.0, start + bytes(4 << 20))
    tracemalloc.start()
    try:
        assert record.value is None
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < len(record.payload)


def test_a_job_fails_before_its_input_fills_the_disk(monkeypatch):
    monkeypatch.setattr(split_reader, "_SMALL_SPLIT_BYTES", 100_000)
    scene, _ = scene_with(PICTURES)
    for host in scene.hosts:
        scene.world.hosts[host].disk.size_bytes = 50 << 20
    job = scene.finished(scene.submit(CHECKSUMS))
    assert job.state == "failed"
    assert "too full for a copy of the input" in job.problem


def test_a_job_fails_at_its_first_attempt_if_the_store_is_full():
    scene, _ = scene_with(PICTURES[:1])
    for host in scene.hosts:
        scene.world.hosts[host].disk.size_bytes = 900_000
    job = scene.finished(scene.submit(CHECKSUMS))
    assert job.state == "failed"
    assert job.problem.startswith("the result cannot be stored: the disk is full on ")
