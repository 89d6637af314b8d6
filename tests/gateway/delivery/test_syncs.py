"""When a write returns, its files and their folders are synced, also if it repeats a killed write."""

import os
from contextlib import closing, suppress
from functools import partial
from itertools import count
from math import inf

import pytest

from gateway.delivery.destinations.columnar import ColumnarFolder
from gateway.delivery.destinations.disk import ImagesFolder
from gateway.delivery.destinations.lines import LinesFile
from kv.service.service import claim
from tests.gateway.scene import make_observations
from underlay.hosting.disks.opening import open_disk


class Killed(BaseException):
    pass


class Syncs:
    """What POSIX promises after a power cut: each file's content and folder's names at its last sync."""

    def __init__(self, root, monkeypatch):
        self.left = inf
        """The process is killed after this many more syncs."""
        self._root = root
        self._synced = {}
        for name in ("fsync", "fdatasync"):
            monkeypatch.setattr(os, name, self._sync)

    def at_risk(self):
        paths = []
        for path in self._root.rglob("*"):
            # A seal is only a hint, a claim is a lock, and RocksDB syncs its tables itself.
            if path.name in ("seal", "store.seal", "claim") or path.parent.name == "tables":
                continue
            inode = path.stat().st_ino
            is_named = (path.name, inode) in self._synced.get(path.parent.stat().st_ino, [])
            if not is_named or (path.is_file() and path.read_bytes() != self._synced.get(inode, b"")):
                paths.append(str(path.relative_to(self._root)))
        return paths

    def _sync(self, fd):
        self.left -= 1
        if self.left < 0:
            raise Killed
        inode = os.fstat(fd).st_ino
        path = next(entry for entry in (self._root, *self._root.rglob("*")) if entry.stat().st_ino == inode)
        if path.is_dir():
            self._synced[inode] = [(child.name, child.stat().st_ino) for child in path.iterdir()]
        else:
            self._synced[inode] = path.read_bytes()


def write_lines(folder):
    lines = LinesFile(folder / "all.jsonl", rotate_bytes=1)
    for observation in make_observations(1, 2):
        lines.write([observation])


def write_image(folder):
    ImagesFolder(folder).write(make_observations(1))


def write_parquet(folder):
    ColumnarFolder(folder).write(make_observations(1))


def write_store(folder, *, large=False):
    with closing(open_disk(folder / "store", large=large)) as disk:
        if disk.store("node").get(b"key") is None:  # A node acknowledges a duplicate without a write.
            disk.store("node").put(b"key", b"value")
            disk.commit()


DESTINATIONS = [write_lines, write_image, write_parquet]


@pytest.mark.parametrize("write", DESTINATIONS)
def test_a_destination_syncs_the_folders_that_it_creates(tmp_path, monkeypatch, write):
    syncs = Syncs(tmp_path, monkeypatch)
    write(tmp_path / "files" / "archive")
    assert syncs.at_risk() == []


def test_the_folder_of_a_new_host_is_synced(tmp_path, monkeypatch):
    syncs = Syncs(tmp_path, monkeypatch)
    claim(tmp_path, "host").close()
    assert syncs.at_risk() == []


@pytest.mark.parametrize(
    "write", [*DESTINATIONS, write_store, pytest.param(partial(write_store, large=True), id="rocks")]
)
def test_a_write_is_synced_wherever_an_earlier_attempt_was_killed(tmp_path, monkeypatch, write):
    for allowed in count():
        folder = tmp_path / str(allowed)
        folder.mkdir()
        syncs = Syncs(folder, monkeypatch)
        syncs.left = allowed
        with suppress(Killed):
            write(folder)
            break
        syncs.left = inf
        write(folder)
        assert syncs.at_risk() == []
    assert syncs.at_risk() == []
