"""The RocksDB disk against the simulation's map, under crashes and under damage."""

import errno
import os
import shutil
import signal
import traceback
from contextlib import ExitStack, closing
from itertools import count, islice
from random import Random
from typing import NamedTuple
from unittest.mock import Mock

import pytest

from tests.waiting import until
from underlay.hosting.disks.opening import lose, open_disk, rot
from underlay.hosting.disks.rocks import disk as rocks
from underlay.hosting.disks.rocks import gaps, prefetch, reserve, tables
from underlay.hosting.disks.rocks.journal import segments
from underlay.kernel.system import folder_lock
from underlay.store import Damaged, OrderedMap, Store, delete_range, snapshot

NODES = ("g1", "g10")
CRASHED = 9


@pytest.fixture
def path(tmp_path, monkeypatch):
    monkeypatch.setattr(rocks, "SEGMENT_BYTES", 6000)
    monkeypatch.setattr(gaps, "SAMPLED_WRITES", 2)
    monkeypatch.setattr(gaps, "SAMPLES_MAX", 1500)
    monkeypatch.setattr(prefetch, "COLD_BYTES", 0)
    monkeypatch.setattr(prefetch, "SAMPLED_GETS", 0)
    monkeypatch.setattr(prefetch, "KEPT_VALUE_BYTES_MAX", 30)
    return tmp_path / "store"


def opened(path, large=True, **more):
    return closing(open_disk(path, large=large, **more))


def contents(path):
    with opened(path) as disk:
        return [dict(disk.store(node).scan()) for node in NODES]


def items(commits, seed=0):
    rng = Random(seed)
    return [{rng.randbytes(8): rng.randbytes(100) for _ in range(10)} for _ in range(commits)]


def after(batches):
    return [{key: value for batch in batches for key, value in batch.items()}] * len(NODES)


def write(disk, batches):
    for batch in batches:
        for node in NODES:
            for key, value in batch.items():
                disk.store(node).put(key, value)
        disk.commit()


def run_without_closing(work):
    """Run all of `work` in a process that then dies, without closing the disk that `work` returns."""
    crashes(step=None, work=work)


def crashes(step, work):
    """Run `work` in a process that dies at its change to a file number `step`. Return whether it got there.

    If that change is a write, a random part of it reaches the file.
    """
    if pid := os.fork():
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        assert status in (0, CRASHED)
        return status == CRASHED
    steps = count()
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.alarm(60)

    def watch(owner, name):
        real = getattr(owner, name)

        def call(*arguments, **keywords):
            if next(steps) == step:
                if name == "pwrite":
                    fd, data, offset = arguments
                    real(fd, data[: Random(step).randrange(len(data))], offset)
                os._exit(CRASHED)
            return real(*arguments, **keywords)

        setattr(owner, name, call)

    try:
        for name in ("pwrite", "fsync", "fdatasync", "rename", "unlink"):
            watch(os, name)
        for name in ("write", "flush"):
            watch(tables.Tables, name)
        _still_open = work()
        os._exit(0)
    finally:
        traceback.print_exc()
        os._exit(1)


class StorePair(NamedTuple):
    """A store on the real disk, and the simulation's map that it must equal. Both may be snapshots."""

    real: Store
    model: Store


class RandomHistory:
    """Applies the same random operations to a disk and to the simulation's maps, and compares their reads."""

    def __init__(self, rng, disk, committed):
        self.committed = committed
        """Each node's records at the last commit. The disk must have exactly these when it is reopened."""
        self._rng = rng
        self._disk = disk
        self._stores = {node: StorePair(disk.store(node), OrderedMap(committed[node])) for node in NODES}
        self._views = list(self._stores.values())
        """The live stores, and all snapshots so far."""
        self._open_scans = []

    def step(self):
        """Apply one random operation, and then compare one lookup and one scan."""
        rng = self._rng
        stores = self._stores[rng.choice(NODES)]
        key = self._random_key()
        end = rng.choice([None, self._random_key(), self._random_key()])
        # One number selects the operation: 87 % are writes, 3.5 % commits and 0.5 % snapshots.
        roll = rng.random()
        value = rng.randbytes(rng.randrange(40))
        for store in stores:
            self._write(store, roll, key, end, value)
        if rng.random() < 0.05:  # A prefetch must not change what any read returns.
            stores.real.prefetch([self._random_key() for _ in range(50)])
        if roll > 0.995:
            self._views.append(StorePair(snapshot(stores.real), snapshot(stores.model)))
        elif roll > 0.96:
            self._commit()

        view = rng.choice([stores, rng.choice(self._views)])
        read_key = self._random_key()
        assert view.real.get(read_key) == view.model.get(read_key)
        self._open_scan(view, read_key, end)
        self._assert_an_open_scan_continues_equally()

    def assert_all_views_are_equal(self):
        for view in self._views:
            assert list(view.real.scan()) == list(view.model.scan())

    def _random_key(self):
        """Keys are short and have few different bytes, so they often repeat or are prefixes of each other."""
        return bytes(self._rng.choices(b"\0\1ab\xff", k=self._rng.randrange(5)))

    @staticmethod
    def _write(store, roll, key, end, value):
        if roll < 0.7:
            store.put(key, value)
        elif roll < 0.85:
            store.delete(key)
        elif roll < 0.87:
            delete_range(store, key, end)
        elif roll < 0.872:
            store.wipe()

    def _commit(self):
        self._disk.commit()
        self.committed = {node: dict(stores.model.scan()) for node, stores in self._stores.items()}

    def _open_scan(self, view, start, end):
        """The last 20 scans stay open too, so that they are continued after later writes."""
        scans = view.real.scan(start, end), view.model.scan(start, end)
        self._open_scans = [*self._open_scans[-20:], scans]

    def _assert_an_open_scan_continues_equally(self):
        real, model = self._rng.choice(self._open_scans)
        assert list(islice(real, 5)) == list(islice(model, 5))


@pytest.mark.sweep(3)
def test_one_history_gives_the_same_records_as_in_the_simulation(path, seed):
    """All reads equal those of the simulation's map. Reopening the disk keeps exactly what was committed."""
    rng = Random(seed)
    committed = {node: {} for node in NODES}
    for _ in range(3):
        with opened(path) as disk:
            history = RandomHistory(rng, disk, committed)
            for _ in range(2500):
                history.step()
            history.assert_all_views_are_equal()
        committed = history.committed
        assert contents(path) == list(committed.values())
        assert len(segments(path)) == 1


@pytest.mark.integration
@pytest.mark.slow
def test_a_crash_at_any_step_of_commits_and_checkpoints_keeps_what_was_acknowledged(path):
    batches, acknowledged = items(5), path.with_name("acknowledged")

    def work():
        disk = open_disk(path, large=True)
        for number, batch in enumerate(batches, 1):
            write(disk, [batch])
            os.truncate(acknowledged, number)
        disk.close()

    for step in count():
        lose(path)
        acknowledged.write_bytes(b"")
        crashed = crashes(step, work)
        number = acknowledged.stat().st_size
        assert contents(path) in (after(batches[:number]), after(batches[: number + 1])), step
        if not crashed:
            break
    assert step > 30


@pytest.mark.integration
@pytest.mark.slow
def test_a_migration_that_is_interrupted_twice_loses_nothing(path, monkeypatch):
    monkeypatch.setattr(rocks, "COPIED_KEYS", 15)
    for step in count():
        lose(path)
        with opened(path, large=False) as old:
            write(old, items(3, step))
        assert path.is_file()
        crashed = crashes(step, lambda: open_disk(path, large=True))
        crashes(Random(step).randrange(8), lambda: open_disk(path, large=True))
        assert contents(path) == after(items(3, step)), step
        assert list(path.parent.iterdir()) == [path]
        if not crashed:
            break
    assert step > 15


def test_a_migration_without_space_leaves_the_old_log(path, monkeypatch):
    def full(_):
        raise OSError(errno.ENOSPC, "No space left on device")

    with opened(path, large=False) as old:
        write(old, items(1))
    before = {file: file.read_bytes() for file in path.parent.iterdir()}
    monkeypatch.setattr(tables.Tables, "flush", full)
    with pytest.raises(OSError, match="No space"):
        open_disk(path, large=True)
    assert {file: file.read_bytes() for file in path.parent.iterdir()} == before


def flip(file):
    data = bytearray(file.read_bytes())
    data[len(data.rstrip(b"\0")) // 3] ^= 4
    file.write_bytes(data)


def halve(file):
    os.truncate(file, len(file.read_bytes().rstrip(b"\0")) // 2)


@pytest.mark.integration
@pytest.mark.parametrize("harm", [flip, halve, os.unlink])
def test_harm_to_any_file_is_reported_or_loses_nothing(path, harm):
    batches = items(7)
    with opened(path) as disk:
        write(disk, batches[:3])

    def killed_during_a_checkpoint():
        rocks.RocksDisk._begin_checkpoint = lambda *_, **__: None
        write(disk := open_disk(path), batches[3:])
        return disk

    run_without_closing(killed_during_a_checkpoint)
    assert len(segments(path)) == 2
    files, reported = [file for file in path.rglob("*") if file.is_file() and file.stat().st_size], set()
    for number, file in enumerate(files):
        copy = shutil.copytree(path, path.with_name(str(number)))
        harm(copy / file.relative_to(path))
        try:
            assert contents(copy) == after(batches), file
        except Damaged:
            reported.add(file)
            with pytest.raises(Damaged):
                contents(copy)
    assert reported >= {*segments(path), max(path.rglob("*.sst"), key=os.path.getsize)}


@pytest.mark.parametrize("large", [False, True])
def test_after_damage_each_node_must_wipe_its_own_store(path, large):
    with opened(path, large) as disk:
        write(disk, items(1))
    rot(path, 4321)
    for nodes, node in zip([(), NODES], NODES, strict=True):
        with opened(path, nodes=nodes) as disk:
            with pytest.raises(Damaged):
                disk.store(node).get(b"a")
            disk.store(node).wipe()
            disk.store(node).put(b"a", b"1")
            assert list(disk.store(node).scan()) == [(b"a", b"1")]
            disk.commit()
    assert contents(path) == [{b"a": b"1"}] * 2
    assert path.with_name("store.damaged").exists()
    with opened(path) as disk:
        assert disk.store("added later").get(b"a") is None


def test_a_damaged_block_is_found_when_it_is_read_and_healed_without_a_restart(path):
    with opened(path) as disk:
        write(disk, after(items(50))[:1])
    flip(max(path.rglob("*.sst"), key=os.path.getsize))
    with opened(path) as disk:
        first, second = map(disk.store, NODES)
        view = snapshot(second)
        with pytest.raises(Damaged, match="checksum"):
            list(first.scan())
        first.wipe()
        first.put(b"a", b"1")
        disk.commit()
        assert list(first.scan()) == [(b"a", b"1")]
        for lost in (second, view):
            with pytest.raises(Damaged):
                lost.get(b"a")


def test_damage_that_a_prefetch_meets_is_reported_to_the_reader(path):
    stored = after(items(25))[:1]
    with opened(path) as disk:
        write(disk, stored)
    flip(max(path.rglob("*.sst"), key=os.path.getsize))
    with opened(path) as disk:
        for node in NODES:
            disk.store(node).prefetch(stored[0])
        with pytest.raises(Damaged, match="checksum"):
            [disk.store(node).get(key) for node in NODES for key in stored[0]]


@pytest.mark.timeout(60)
def test_deletions_give_room_back_on_a_full_disk_without_further_writes(path, monkeypatch):
    monkeypatch.setattr(rocks, "free_bytes", lambda _: 3_000_000)
    monkeypatch.setattr(rocks, "RECLAIM_S", 0.0)
    with opened(path) as disk:
        disk.store("g1").put(b"a", Random(0).randbytes(800_000))
        disk.commit()
    with opened(path) as disk:
        assert disk.room_bytes < 200_000
        disk.store("g1").delete(b"a")
        disk.commit()
        until(lambda: disk.room_bytes >= 800_000)


@pytest.mark.timeout(60)
@pytest.mark.parametrize("interrupted_checkpoint", [False, True])
def test_deletions_give_room_back_with_less_free_space_than_the_journal_takes(
    path, monkeypatch, interrupted_checkpoint
):
    monkeypatch.setattr(rocks, "SEGMENT_BYTES", 1 << 30)
    monkeypatch.setattr(rocks, "free_bytes", lambda _: 4_000_000)
    monkeypatch.setattr(rocks, "RECLAIM_S", 0.0)
    monkeypatch.setattr(rocks, "MEASURED_S", 0.0)
    values = {b"%d" % number: Random(number).randbytes(1_000_000) for number in range(6)}
    flush, flushed_bytes = tables.Tables.flush, []

    def measured_flush(self):
        before_bytes = self.size_bytes
        flush(self)
        flushed_bytes.append(self.size_bytes - before_bytes)

    with opened(path) as disk:
        for key, value in values.items():
            disk.store("g1").put(key, value)
        disk.commit()
        if interrupted_checkpoint:
            disk._journal.rotate()
    with opened(path) as disk:
        store = disk.store("g1")
        store.delete(b"5")
        disk.commit()
        assert disk._checkpoint is None  # The remaining values do not fit.
        view = snapshot(store)
        for key in (b"1", b"2", b"3", b"4"):
            store.delete(key)
        disk.commit()
        assert disk._checkpoint is None  # A flush would keep them for the view.
        monkeypatch.setattr(tables.Tables, "flush", measured_flush)
        del view
        until(lambda: disk.room_bytes > 0)
        assert flushed_bytes == [pytest.approx(1_000_000, rel=0.1)]
    assert contents(path)[0] == {b"0": values[b"0"]}


@pytest.mark.timeout(60)
def test_the_reserve_file_is_kept_until_it_lets_a_compaction_finish(path, monkeypatch):
    monkeypatch.setattr(rocks, "RECLAIM_S", 0.0)
    monkeypatch.setattr(rocks, "MEASURED_S", 0.0)
    file = path / reserve.FILE_NAME
    store_and_delete(path, deleted=1)
    with opened(path) as disk:
        until(lambda: disk.room_bytes > 0 and file.exists())

    # Another program takes all free space. Nine values do not fit in the reserve, but five do.
    monkeypatch.setattr(rocks, "free_bytes", lambda _: 0 if file.exists() else reserve.STEP_BYTES)
    with opened(path) as disk:
        disk._compact(disk._tables)
        assert file.exists()
        for number in range(1, 5):
            disk.store("g1").delete(b"%d" % number)
        disk.commit()
        until(lambda: disk.room_bytes > 0 and disk._tables.size_bytes < 5_100_000)
        assert not file.exists()


def test_a_second_failed_compaction_on_a_full_disk_asks_for_a_restart(path, monkeypatch):
    store_and_delete(path, deleted=8)
    failed = []
    with opened(path) as disk:
        monkeypatch.setattr(rocks, "free_bytes", lambda _: 6_000_000)
        monkeypatch.setattr(tables.Tables, "compact", lambda _: failed.append(1))
        monkeypatch.setattr(tables.Tables, "failures", property(lambda _: len(failed)))
        disk._compact(disk._tables)
        with pytest.raises(OSError, match="opened again"):
            disk._compact(disk._tables)


def store_and_delete(path, deleted):
    """Leave ten values of 1 MB in the tables, of which some are deleted, and no reserve file."""
    with opened(path) as disk:
        for number in range(10):
            disk.store("g1").put(b"%d" % number, Random(number).randbytes(1_000_000))
        disk.commit()
        disk._journal.rotate()
        disk._begin_checkpoint(disk._tables, disk._journal)
        disk._checkpoint.result()
        for number in range(deleted):
            disk.store("g1").delete(b"%d" % number)
        disk.commit()
    (path / reserve.FILE_NAME).unlink(missing_ok=True)


@pytest.mark.timeout(60)
def test_deletions_give_room_back_with_less_free_space_than_the_tables_take(path, monkeypatch):
    store_and_delete(path, deleted=8)
    monkeypatch.setattr(rocks, "free_bytes", lambda _: 6_000_000)
    with opened(path) as disk:
        until(lambda: disk.room_bytes > 0)


@pytest.mark.timeout(60)
@pytest.mark.parametrize("obstacle", ["no space", "another host's turn"])
def test_a_postponed_compaction_runs_without_a_further_deletion(path, monkeypatch, obstacle):
    store_and_delete(path, deleted=3)
    monkeypatch.setattr(rocks, "RECLAIM_S", 0.0)
    monkeypatch.setattr(rocks, "free_bytes", lambda _: 11_000_000)
    with opened(path) as disk:
        with ExitStack() as blocked:
            if obstacle == "no space":
                blocked.enter_context(monkeypatch.context()).setattr(rocks, "free_bytes", lambda _: 6_000_000)
            else:
                blocked.enter_context(folder_lock(path.parent.parent))
            assert disk.room_bytes < 0
            disk._checkpoint.result()
            assert disk._tables.size_bytes > 10_000_000
        until(lambda: disk.room_bytes > 0)


@pytest.mark.parametrize(("data_bytes", "reserve_bytes"), [(5 << 20, 5 << 20), (5 << 30, 1 << 30)])
def test_the_reserve_for_compaction_grows_with_the_data_up_to_a_limit(
    path, monkeypatch, data_bytes, reserve_bytes
):
    monkeypatch.setattr(rocks, "free_bytes", lambda _: 4 << 30)
    monkeypatch.setattr(tables.Tables, "size_bytes", data_bytes)
    with opened(path) as disk:
        assert 0 < (4 << 30) - reserve_bytes - disk.room_bytes < 3 << 20


def test_a_running_compaction_takes_neither_room_nor_the_free_space_of_a_gateway(path, monkeypatch):
    store_and_delete(path, deleted=0)
    monkeypatch.setattr(rocks, "MEASURED_S", 0.0)
    monkeypatch.setattr(rocks.Deletions, "are_worth_compacting", lambda *_: False)

    def free_bytes(_=None):
        files = [*path.rglob("*.sst"), *path.glob(reserve.FILE_NAME)]
        return (88 << 20) - sum(file.stat().st_blocks * 512 for file in files)

    def compact_range(*_):
        (path / "tables" / "999999.sst").write_bytes(Random(0).randbytes(10_000_000))
        assert free_bytes() > 64 << 20
        assert disk.room_bytes == before_bytes

    monkeypatch.setattr(rocks, "free_bytes", free_bytes)
    with opened(path) as disk:
        before_bytes = disk.room_bytes
        database = disk._tables._db = Mock(wraps=disk._tables._db)
        database.compact_range.side_effect = compact_range
        disk._compact(disk._tables)
        database.compact_range.assert_called_once()
        assert disk.room_bytes <= before_bytes - 10_000_000  # A file that stays does count.


def test_a_disk_in_use_is_refused(path):
    with opened(path), pytest.raises(OSError, match="lock"):
        open_disk(path)


@pytest.fixture
def short_steps(path, monkeypatch):
    """Make every call of RocksDB fail that steps over more than 50 dead records."""
    monkeypatch.setattr(rocks, "SEGMENT_BYTES", 1 << 30)
    unlimited = tables.rocksdict.ReadOptions

    def limited():
        options = unlimited()
        options.set_max_skippable_internal_keys(50)
        return options

    monkeypatch.setattr(tables.rocksdict, "ReadOptions", limited)


@pytest.mark.parametrize("order", [sorted, reversed, lambda keys: Random(0).sample(keys, len(keys))])
def test_no_scan_steps_over_many_deleted_keys(path, short_steps, order):
    left = {b"%03d" % number: b"" for number in range(500)}
    with opened(path) as disk:
        write(disk, [left])
        store = disk.store("g1")
        for number, key in enumerate(order(list(left))):
            store.delete(key)
            del left[key]
            if number % 3 == 0:
                disk.commit()
                assert dict(store.scan()) == left
        disk.store("g10").wipe()
        write(disk, [back := {b"100": b"", b"300": b""}])
        assert [dict(snapshot(disk.store(node)).scan()) for node in NODES] == [back, back]


def test_scans_of_a_queue_do_not_step_over_its_old_deletions(path, short_steps):
    with opened(path) as disk:
        queue = disk.store("g1")
        for number in range(100):
            queue.put(b"q%03d" % number, b"")
            disk.commit()
            assert next(queue.scan(b"q", b"r")) == (b"q%03d" % number, b"")
            queue.delete(b"q%03d" % number)


def test_small_commits_share_writes_to_the_tables_and_each_is_readable_and_durable(tmp_path, monkeypatch):
    expected = {b"%04d" % number: bytes(124) for number in range(100)}
    write_to_tables, key_counts = tables.Tables.write, []

    def counted(self, ranges, prefix, batch):
        write_to_tables(self, ranges, prefix, batch)
        key_counts.append(len(batch))

    with opened(tmp_path / "store") as disk:
        monkeypatch.setattr(tables.Tables, "write", counted)
        for key, value in expected.items():
            disk.store("g1").put(key, value)
            disk.commit()
            assert disk.store("g1").get(key) == value
        assert key_counts == [64, 1], "Compare one client's writes in `bench.kv` before changing this count."
    assert contents(tmp_path / "store") == [expected, {}]
