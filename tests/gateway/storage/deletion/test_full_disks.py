"""Deletions on a simulated store whose disks are all full."""

import asyncio
from math import inf
from types import SimpleNamespace

import httpx
import msgspec
import pytest
from fastapi import FastAPI

from gateway.ingest.http.body_reader import BodyReader
from gateway.ingest.http.endpoints.deletions import add_deletions
from gateway.messages import Devices, TimeRange
from gateway.node import GatewayConfig
from gateway.storage.deletion.messages import (
    DIGEST_BYTES,
    ROUTE,
    Completion,
    DeletionProgress,
    DeletionRequest,
    PreviewPart,
    Selection,
)
from gateway.storage.series.codec import encode_blocks
from kv.transactions import Transaction
from tests.gateway.interleaving import PHOTOGRAPH, block_of, reading
from tests.gateway.scene import HOSTS, Scene, ToGateway
from tests.kv.maintenance.group import Group
from underlay.hosting.uploads import Uploads

CONFIG = GatewayConfig(durable_registry=True, follow_store=True, takes_imports=True)
PACKED = [reading(n, 60.0 * n) for n in range(1, 7)]
LOOSE = reading(7, 420.0)
FULL_BYTES = 900_000


@pytest.fixture
def scene():
    """Device `a` has a photograph, two blocks and a loose reading. Other writes occupy all lanes."""
    scene = Scene(config=CONFIG)
    scene.offer(PHOTOGRAPH, LOOSE)
    for rows in (PACKED[:3], PACKED[3:]):
        ((key, value),) = encode_blocks(block_of(*rows)).items()
        scene.do(b"SET", key, value)
    resize_disks(scene, FULL_BYTES)
    scene.offer(*(reading(1, device=f"d{n}") for n in range(40)))
    assert len(scene.stored) == 2
    return scene


def resize_disks(scene, size_bytes):
    for host in HOSTS:
        scene.world.hosts[host].disk.size_bytes = size_bytes
    scene.run(5.0)


def request(scene, step):
    scene.world.inject("sink/endpoint", ToGateway(DeletionRequest(1, step)))
    scene.run(1.0)
    answer = scene.world.node("sink/endpoint").answers.pop()
    assert not answer.problem
    return answer.body


def delete(scene, selection):
    """Return the numbers of deleted and blocked readings."""
    progress = request(scene, request(scene, selection).part)
    assert not progress.next
    return progress.deleted, progress.blocked


def stored(scene):
    return list(scene.ask(TimeRange("a", "level", 0.0, 1000.0), for_s=1.0).observations)


def test_a_device_is_deleted_with_its_chunks_and_leaves_the_list(scene):
    assert delete(scene, Selection("a")) == (8, 0)
    request(scene, Completion("a", forget_before_s=scene.world.now))
    assert "a" not in [device.name for device in scene.ask(Devices(), for_s=0.1)]
    assert scene.do(b"KEYS", b"*{a}*") == []


@pytest.mark.parametrize("size_bytes", [FULL_BYTES, inf])
@pytest.mark.parametrize("kind", ["paxos", "sharded"])
def test_a_deleted_reading_cannot_be_read_at_an_earlier_revision(kind, size_bytes):
    scene = Scene(kind, CONFIG)
    scene.offer(LOOSE)
    read_earlier = (b"BH.GETAT", LOOSE.key(), b"%d" % scene.do(b"BH.REVISION", LOOSE.key()))
    assert scene.do(*read_earlier) == LOOSE.encode()
    resize_disks(scene, size_bytes)
    assert delete(scene, Selection("a")) == (1, 0)
    request(scene, Completion("a", forget_before_s=None))
    assert scene.do(*read_earlier) is None


def test_a_block_that_must_keep_other_rows_stays_until_there_is_room(scene):
    selection = Selection("a", until_s=301.0)
    assert delete(scene, selection) == (4, 2)
    assert stored(scene) == [*PACKED[3:], LOOSE]
    resize_disks(scene, inf)
    assert delete(scene, selection) == (2, 0)
    assert stored(scene) == [PACKED[5], LOOSE]


def test_a_loose_reading_stays_if_its_packed_copy_would_reappear():
    scene = Scene(config=CONFIG)
    ((key, value),) = encode_blocks(block_of(*PACKED)).items()
    corrected = reading(99, PACKED[0].t_event)
    scene.do(b"MSET", key, value, corrected.key(), corrected.encode())
    resize_disks(scene, FULL_BYTES)
    assert delete(scene, Selection("a", until_s=61.0)) == (0, 1)
    assert stored(scene) == [corrected, *PACKED[1:]]


def test_a_large_part_is_received_without_the_disk(tmp_path):
    async def count_digests(_request, part):
        return DeletionProgress(len(part.digests) // DIGEST_BYTES, next=b"")

    app = FastAPI()
    bodies = BodyReader(Uploads(tmp_path, free_bytes_min=1 << 60))
    add_deletions(app, SimpleNamespace(transfer=count_digests), bodies)
    part = PreviewPart("a", "level", LOOSE.key(), LOOSE.key(), digests=bytes(30_000 * DIGEST_BYTES))

    async def post():
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://gateway") as http:
            return await http.post(ROUTE, content=msgspec.json.encode(part))

    assert asyncio.run(post()).json()["deleted"] == 30_000


@pytest.mark.parametrize(
    "commands",
    [
        [(b"SET", b"k", b"")],
        [(b"DEL", b"k"), (b"SET", b"k", b"")],
        [(b"SET", b"k", b"value"), (b"DEL", b"k")],
        [(b"DEL", b"k"), (b"INCR", b"k")],
        [()],
    ],
)
def test_a_transaction_that_stores_anything_is_refused(commands):
    group = Group("paxos")
    group.resize(FULL_BYTES, *group.replicas)
    assert group.do(*Transaction(tuple(commands)).command(b"k")).failure.startswith("NOSPACE")
