"""Following a file returns each line once, also across rotations."""

from __future__ import annotations

from pathlib import Path
from random import Random

import pytest

from gateway.ingest.http.clients import tail
from gateway.ingest.http.clients.tail import Tail
from underlay.hosting.trace_file import RotatingFile


def test_what_is_not_there_yet_has_no_lines(tmp_path: Path) -> None:
    path = tmp_path / "trace"
    reading = Tail(path)
    assert reading.lines() == []
    path.write_text("1\n2")
    assert reading.lines() == [b"1"]
    with path.open("a") as file:
        file.write("3\n")
    assert reading.lines() == [b"23"]
    assert reading.lines() == []
    reading.close()


@pytest.mark.parametrize("seed", range(10))
def test_each_line_is_read_once_across_rotations(tmp_path: Path, seed: int) -> None:
    """Replay: the number in brackets is the seed."""
    rng = Random(seed)
    path = tmp_path / "trace"
    writing, reading = RotatingFile(path, 400), Tail(path)
    lines: list[bytes] = []
    n = 0
    for _ in range(300):
        for _ in range(rng.randrange(40)):  # less than a file: more than one put aside at a time are lost
            writing.write(b"%d\n" % n)
            n += 1
        writing.flush()
        lines += reading.lines()
    writing.close()
    lines += reading.lines()
    reading.close()
    assert lines == [b"%d" % number for number in range(n)]
    assert path.with_name("trace.1").exists()


def test_of_much_at_once_the_newest_lines_are_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tail, "READ_BYTES_MAX", 10)
    path = tmp_path / "trace"
    path.write_text("".join(f"{n}\n" for n in range(100, 200)))
    reading = Tail(path)
    assert reading.lines() == [b"198", b"199"]
    reading.close()
