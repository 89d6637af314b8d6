"""Tables go to the disk while they are written, and the store works without that."""

import errno
import os
import threading
from contextlib import closing
from pathlib import Path
from queue import SimpleQueue

import pytest

from underlay.hosting.disks.rocks import writeback
from underlay.hosting.disks.rocks.tables import Tables
from underlay.kernel.inotify import WriteWatch

pytestmark = pytest.mark.linux


def test_each_piece_of_a_table_is_written_back_before_the_table_is_complete(tmp_path, monkeypatch):
    sizes = SimpleQueue()
    monkeypatch.setattr(writeback._libc, "sync_file_range", lambda fd, *_: sizes.put(os.fstat(fd).st_size))
    with closing(writeback.Writeback(tmp_path)), (tmp_path / "7.sst").open("wb", buffering=0) as table:
        for count in (1, 2, 3):
            (tmp_path / "LOG").write_text("not a table")
            table.write(bytes(1000))
            assert sizes.get() == 1000 * count
    assert sizes.empty()


def test_the_kernel_accepts_the_call_for_a_flushed_table_and_closing_ends_the_thread(tmp_path, monkeypatch):
    real, results = writeback._libc.sync_file_range, []
    monkeypatch.setattr(writeback._libc, "sync_file_range", lambda *given: results.append(real(*given)))
    before = threading.active_count()
    with closing(Tables(tmp_path, create=True)) as tables:
        tables.write((), b"", {b"a": b"1"})
        tables.flush()
    assert set(results) == {0}
    assert threading.active_count() <= before


def test_a_user_without_free_watches_has_a_working_store(tmp_path, monkeypatch):
    def exhausted(_):
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(writeback, "WriteWatch", exhausted)
    with closing(Tables(tmp_path, create=True)) as tables:
        tables.write((), b"", {b"a": b"1"})
        tables.flush()
        assert tables.get(b"a") == b"1"


def test_a_watch_ends_even_if_its_queue_has_overflowed(tmp_path):
    events_max = int(Path("/proc/sys/fs/inotify/max_queued_events").read_text())
    with (
        closing(WriteWatch(tmp_path)) as watch,
        (tmp_path / "a").open("wb", buffering=0) as first,
        (tmp_path / "b").open("wb", buffering=0) as second,
    ):
        for file in [first, second] * events_max:
            file.write(b"x")
        watch.stop()
        assert len(list(watch)) == events_max
