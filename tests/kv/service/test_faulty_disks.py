"""Slow, failing and rotten disks of real hosts, on RocksDB."""

from random import Random

import pytest

from kv import service
from kv.service import scrubbing
from kv.service.hosting import read_damage
from tests.kv.service.running import PATIENCE_S, contents, do, running, until, write_backup
from underlay.hosting.process import DiskState

pytestmark = pytest.mark.integration


def all_vote(now):
    return all(replica.role in ("leader", "follower") for replica in now.replicas)


def test_slow_and_failing_disks_lose_no_acknowledged_write(tmp_path):
    folder = tmp_path / "store"
    service.restore(write_backup(tmp_path / "file", []), folder)
    with running(folder) as hosts:
        for host in hosts.running:
            hosts.disturb_disk(host, DiskState(commit_s=0.02))
        count = do(folder, b"INCR", b"n")
        hosts.disturb_disk("store1", DiskState(fails=True))
        while not (ended := hosts.ended(0.05)):
            count += 1
            assert do(folder, b"INCR", b"n") == count
        assert "DiskFailed" in ended[0].last_lines[-1]
        hosts.kill("store2")
        hosts.start("store1")
        assert service.get(folder, b"n", deadline_s=PATIENCE_S) == b"%d" % count
        assert read_damage(folder / "store1") == []


def test_a_rotten_block_that_no_client_reads_is_found_and_healed(tmp_path, monkeypatch):
    monkeypatch.setattr(scrubbing, "PAUSE_S", 0.1)
    monkeypatch.setattr(scrubbing, "STEP_S", 0.001)
    folder, rng = tmp_path / "store", Random(1)
    items = [(b"%04d" % number, rng.randbytes(1000), 0) for number in range(600)]
    service.restore(write_backup(tmp_path / "file", items), folder)
    with running(folder):
        until(folder, lambda now: all_vote(now) and now.slots)
        # A comparison reads every block, and must not leave it in a cache that the scrubber would use.
        until(folder, lambda now: all(replica.compared_unix_s for replica in now.replicas))
        for table in (folder / "store1").rglob("*.sst"):
            with table.open("r+b") as file:
                if (at := file.read().find(items[300][1][100:200])) >= 0:
                    file.seek(at)
                    file.write(bytes(8))
        until(folder, lambda _: read_damage(folder / "store1"))
        until(folder, all_vote)
        assert contents(folder) == items
