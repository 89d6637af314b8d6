"""A flipped bit in any file of RocksDB gives the right data or `Damaged`, and a wipe then heals the disk."""

import os
import shutil
import signal
import traceback
from contextlib import closing, suppress
from random import Random

import pytest

from tests.flips import files_by_kind, flip, flip_somewhere
from underlay.hosting.disks.opening import open_disk
from underlay.hosting.disks.rocks import gaps
from underlay.store import Damaged, snapshot

pytestmark = pytest.mark.integration

STORED = {b"%03d" % number: Random(number).randbytes(200) for number in range(300)}
DELETED = list(STORED)[::7]
LEFT = {key: value for key, value in STORED.items() if key not in DELETED}
KINDS = {".sst", "MANIFEST-", "CURRENT", "IDENTITY", "OPTIONS-", "rocksdict-config.json", "journal-", "seal"}


@pytest.fixture(autouse=True)
def _every_deletion_looks_for_its_neighbours(monkeypatch):
    monkeypatch.setattr(gaps, "SAMPLED_WRITES", 1)


def in_a_process(work, *arguments):
    """The exit status of `work`, which ends like a killed process. A hang gives -SIGALRM."""
    if pid := os.fork():
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    try:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(60)
        _still_open = work(*arguments)
        os._exit(0)
    finally:
        traceback.print_exc()
        os._exit(1)


def fill(path):
    """The values are in tables, and the deletions only in the journal."""
    with closing(open_disk(path, large=True)) as disk:
        for key, value in STORED.items():
            disk.store("g1").put(key, value)
        disk.commit()
        disk._journal.rotate()
        disk._begin_checkpoint(disk._tables, disk._journal)
    disk = open_disk(path)
    for key in DELETED:
        disk.store("g1").delete(key)
    disk.commit()
    return disk


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    path = tmp_path_factory.mktemp("original") / "store"
    assert in_a_process(fill, path) == 0
    return path


def read(disk):
    assert [disk.store("g1").get(key) for key in STORED] == [LEFT.get(key) for key in STORED]


def scrub(disk):
    assert dict(disk.store("g1").scan_disk(b"")) == LEFT


def take_snapshot(disk):
    view = snapshot(disk.store("g1"))
    assert dict(view.scan()) == LEFT == {key: view.get(key) for key in LEFT}


def write(disk):
    for key in DELETED:
        disk.store("g1").delete(key)
    disk.commit()


def compact(disk):
    if disk._tables is not None:
        disk._begin_checkpoint(disk._tables, disk._journal, compact=True)
        disk._checkpoint.exception()
    write(disk)


USES = (read, scrub, take_snapshot, write, compact)


def use_and_heal(path, use, harm_while_open=lambda: None):
    with closing(open_disk(path, nodes=["g1"])) as disk:
        store = disk.store("g1")
        harm_while_open()
        try:
            use(disk)
            scrub(disk)
        except Damaged:
            store.wipe()
            for key, value in LEFT.items():
                store.put(key, value)
            disk.commit()
            scrub(disk)
            return
    with closing(open_disk(path)) as disk, suppress(Damaged):  # Some files are read only at a start.
        scrub(disk)


@pytest.mark.sweep(3)
def test_a_flip_in_every_kind_of_file(original, tmp_path, seed):
    rng, kinds = Random(seed), files_by_kind(original)
    assert kinds.keys() >= KINDS
    for kind, files in kinds.items():
        path = shutil.copytree(original, tmp_path / "store")
        flip_somewhere(path / rng.choice(files).relative_to(original), rng)
        assert in_a_process(use_and_heal, path, rng.choice(USES)) == 0, kind
        shutil.rmtree(path)


@pytest.mark.sweep(1)
@pytest.mark.parametrize("use", USES)
def test_a_flip_in_a_table_of_an_open_disk(original, tmp_path, use, seed):
    path = shutil.copytree(original, tmp_path / "store")
    table = max(path.rglob("*.sst"), key=os.path.getsize)

    def harm():
        flip_somewhere(table, Random(f"{seed} {use.__name__}"))

    assert in_a_process(use_and_heal, path, use, harm) == 0


def test_a_damaged_block_that_the_replay_meets(original, tmp_path):
    path = shutil.copytree(original, tmp_path / "store")
    table = max(path.rglob("*.sst"), key=os.path.getsize)
    flip(table, table.stat().st_size // 2, 4)
    assert in_a_process(use_and_heal, path, read) == 0
    assert (tmp_path / "store.damaged").exists()


def test_a_record_of_the_manifest_that_looks_recycled(original, tmp_path):
    path = shutil.copytree(original, tmp_path / "store")
    (manifest,) = path.rglob("MANIFEST-*")
    second = 7 + int.from_bytes(manifest.read_bytes()[4:6], "little")
    flip(manifest, second + 6, 2)
    assert in_a_process(use_and_heal, path, read) == 0
    assert (tmp_path / "store.damaged").exists()
