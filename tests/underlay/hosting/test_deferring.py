"""What reaches the disk when writes are deferred, and when records are large."""

import os
from contextlib import closing
from random import Random

import pytest

from underlay.hosting.disks import log_file, store_log
from underlay.hosting.disks.store_log import Disk

pytestmark = pytest.mark.linux

DEFERRED = {"node": (b"later",)}


@pytest.fixture(autouse=True)
def no_sync(monkeypatch):
    monkeypatch.setattr(log_file, "sync_data", lambda _: None)
    monkeypatch.setattr(store_log, "sync_path", lambda _: None)


def test_a_key_that_is_deleted_in_time_is_never_written(tmp_path):
    with closing(Disk(tmp_path / "store", DEFERRED)) as disk:
        disk.store("node").put(b"later", b"photograph")
        assert not disk.dirty
        disk.store("node").delete(b"later")
        assert not disk.dirty
        disk.commit()
    assert not (tmp_path / "store").exists()


def test_a_crash_loses_only_deferred_writes_and_revives_no_key(tmp_path, monkeypatch):
    monkeypatch.setattr(store_log, "COMPACTED_BYTES_MIN", 100)
    monkeypatch.setattr(log_file, "ALLOCATED_BYTES", 4096)
    rng, committed = Random(0), {}
    for _ in range(100):
        with closing(Disk(tmp_path / "store", DEFERRED)) as disk:
            store, model = disk.store("node"), dict(committed)
            assert dict(store.scan()) == committed
            for _ in range(5):
                for key in rng.choices([b"now", b"later1", b"later2"], k=rng.randrange(5)):
                    if rng.random() < 0.5:
                        model[key] = rng.randbytes(4)
                        store.put(key, model[key])
                    else:
                        model.pop(key, None)
                        store.delete(key)
                if disk.dirty or rng.random() < 0.2:
                    disk.commit()
                    committed = dict(model)
                assert committed.get(b"now") == model.get(b"now")
                assert committed.keys() <= model.keys()


def test_photographs_between_small_records_are_written_once(tmp_path, monkeypatch):
    written, pwrite = [], os.pwrite

    def counting(*arguments):
        written.append(pwrite(*arguments))
        return written[-1]

    monkeypatch.setattr(os, "pwrite", counting)
    with closing(log_file.LogFile.create(tmp_path / "log")) as log:
        for size_bytes in [100, 100_000] * 10:
            log.append(bytes(size_bytes))
    assert sum(written) < 1.01 * log.end
