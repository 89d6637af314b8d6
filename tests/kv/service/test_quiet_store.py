"""A store without writes gives the space of deleted data back."""

from contextlib import suppress
from random import Random

import pytest
import redis

from kv.machine.keyspace import HISTORY
from kv.objects import objects
from kv.service.bootstrap import ensure_store
from kv.service.service import load
from tests import waiting
from tests.kv.service.running import do, running
from tests.kv.state.group import PROTOCOLS, Group
from tests.ports import free_port
from underlay.hosting.disks.rocks import garbage, reserve
from underlay.hosting.disks.rocks.garbage import Garbage

MIB = 1 << 20


def size_bytes(folder):
    with suppress(FileNotFoundError):  # A compaction has deleted a file meanwhile.
        return sum(file.stat().st_size for file in folder.rglob("*") if file.name != reserve.FILE_NAME)
    return size_bytes(folder)


@pytest.mark.integration
@pytest.mark.slow
def test_a_real_host_shrinks_to_its_live_data(tmp_path, monkeypatch):
    monkeypatch.setattr(objects, "UNREFERENCED_S", 1.0)
    monkeypatch.setattr(objects, "_SWEEP_CHECKS", 1)
    monkeypatch.setattr(garbage, "QUIET_S", 0.2)
    # A sample of the few deletions after a compaction can be off by more than the bound below allows.
    monkeypatch.setattr(garbage, "SAMPLED_DELETIONS", 1)
    folder, rng = tmp_path / "kv", Random(0)
    ensure_store(folder, "paxos", hosts=1, port=free_port())
    with running(folder):
        for _ in range(40):
            do(folder, b"SET", b"k", last := rng.randbytes(MIB))
        assert size_bytes(folder / "store1") > 40 * MIB
        with redis.Redis("127.0.0.1", load(folder).port) as client, client.pipeline(False) as pipeline:
            for _ in range(HISTORY):
                pipeline.incr("n")
            pipeline.execute()
        waiting.until(lambda: size_bytes(folder / "store1") < 4 * MIB + garbage.GARBAGE_BYTES_MIN)
        assert do(folder, b"GET", b"k") == last


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_all_values_of_one_large_deletion_go_after_their_last_revision(protocol, monkeypatch):
    monkeypatch.setattr(objects, "UNREFERENCED_S", 5.0)
    group, keys = Group(protocol, history=3), [b"{k}%d" % number for number in range(120)]
    for key in keys:
        group.do((b"SET", key, key.ljust(33_000)))
    group.do((b"DEL", *keys))

    def stored():
        return {len(list(group.server(name).objects._blobs.after())) for name in group.names}

    group.do(*[(b"INCR", b"n")] * 2)
    group.run(35.0)
    assert stored() == {len(keys)}
    group.do((b"INCR", b"n"))
    group.run(35.0)
    assert stored() == {0}
    assert group.server(group.leader()).machine.wakes_at_s is None


@pytest.mark.parametrize(
    ("deleted", "written_bytes", "due"),
    [
        pytest.param(8000, 0, True, id="most of it was deleted"),
        pytest.param(8000, 2 * MIB, False, id="it is busy"),
        pytest.param(300, 1000, False, id="little was deleted"),
    ],
)
def test_only_much_garbage_in_a_quiet_database_is_worth_a_compaction(deleted, written_bytes, due):
    estimate = Garbage(lambda _: bytes(48_000), now_s=0.0)
    estimate.collected()
    for _ in range(deleted):
        estimate.deleting(b"", [b"k"], ranges=False)
    estimate.written(written_bytes)
    assert not estimate.due(59.0, 400 * MIB)
    assert estimate.due(60.0, 400 * MIB) is due
