"""Trace rotation keeps the newest whole lines within the size limit."""

from __future__ import annotations

import os
from math import inf
from pathlib import Path

import msgspec
import pytest

from tests.underlay.emulation.lab import Caller, line, plan
from tests.waiting import until
from underlay.emulation.run import control
from underlay.emulation.run.fabric import Emulation
from underlay.faults import Crash, Restart
from underlay.hosting.trace_file import RotatingFile, rotated_path, trace_file
from underlay.tracing.trace import read_trace

BOUND_BYTES = 24_000


def written(path: Path, first: int, last: int, bytes_max: int | None) -> None:
    with trace_file(path, bytes_max) as file:
        for n in range(first, last):
            file.write(b"%d\n" % n)


def kept(path: Path) -> list[int]:
    files = [file for file in (rotated_path(path), path) if file.exists()]
    return [int(number) for file in files for number in file.read_bytes().split()]


@pytest.mark.parametrize("pause", [1, 10, 333, 999])
def test_the_newest_lines_are_kept_however_often_it_is_opened_anew(tmp_path: Path, pause: int) -> None:
    path = tmp_path / "trace"
    for first in range(0, 999, pause):
        written(path, first, min(first + pause, 999), 300)
        assert all(file.stat().st_size <= 300 for file in tmp_path.iterdir())
    numbers = kept(path)
    assert numbers == list(range(numbers[0], 999))
    assert len(numbers) > 300 / 4, "one file was full"


def test_without_a_bound_everything_is_kept(tmp_path: Path) -> None:
    path = tmp_path / "trace"
    written(path, 0, 500, None)
    written(path, 500, 999, None)
    assert kept(path) == list(range(999))
    assert [file.name for file in tmp_path.iterdir()] == ["trace"]


@pytest.mark.parametrize(("there", "whole"), [("1\n2\n3", [1, 2]), ("1", []), ("1\n2\n", [1, 2])])
def test_a_torn_last_line_is_removed(tmp_path: Path, there: str, whole: list[int]) -> None:
    path = tmp_path / "trace"
    path.write_text(there)
    file = RotatingFile(path, 300)
    file.write(b"7\n")
    file.close()
    assert kept(path) == [*whole, 7]


def test_a_torn_line_does_not_count_towards_the_limit(tmp_path: Path) -> None:
    path = tmp_path / "trace"
    path.write_text("1\ntorn")
    file = RotatingFile(path, 4)
    file.write(b"2\n")
    file.close()
    assert path.read_text() == "1\n2\n"


@pytest.mark.emulation
def test_a_network_that_stays_up_keeps_to_its_bound_through_crashes(tmp_path: Path) -> None:
    """The ether, the run itself and devices; each life of a device goes on where the last one ended."""
    run_plan = plan(
        line("ab"), {"a": lambda: Caller("b/echo", period_s=0.003)}, inf, trace_bytes_max=BOUND_BYTES
    )
    run_plan = msgspec.structs.replace(run_plan, usage_interval_s=0.02)
    shards = tmp_path / "run" / "shards"
    seen: list[str] = []

    def lives() -> list[int]:
        files = [file for file in (rotated_path(shards / "2-a.jsonl"), shards / "2-a.jsonl") if file.exists()]
        records = [record for file in files for record in read_trace(file)]
        return [record["incarnation"] for record in records if record["event"] == "node-started"]

    def while_it_is_up() -> None:
        (run,) = (run for run in control.runs() if run.startswith(f"{os.getpid()}-"))
        try:
            for n in (2, 3):
                control.inject(Crash("a"), run)
                control.inject(Restart("a"), run)
                until(lambda n=n: n in lives())  # type: ignore[misc]
            for name in ("2-a.jsonl", "2-b.jsonl", "1-ether.jsonl"):
                until(rotated_path(shards / name).exists)
            seen.extend(shard.name for shard in shards.iterdir())
            assert sum(shard.stat().st_size for shard in shards.glob("2-a.*")) <= BOUND_BYTES
            assert sum(shard.stat().st_size for shard in shards.glob("1-*")) <= BOUND_BYTES
        finally:
            control.stop(run)

    Emulation().run(run_plan, tmp_path / "run", verify=False, on_start=while_it_is_up)
    devices = sorted(name for name in seen if name.startswith("2-"))
    assert devices == ["2-a.jsonl", "2-a.jsonl.1", "2-b.jsonl", "2-b.jsonl.1"]
    assert not (tmp_path / "run" / "trace.jsonl").exists()


def test_a_trace_is_read_up_to_the_line_that_is_being_written(tmp_path: Path) -> None:
    path = tmp_path / "trace"
    path.write_text('{"n":1}\n{"t":2,')
    records = read_trace(path)
    assert next(records) == {"n": 1}
    with path.open("a") as file:
        file.write('"n":2}\n{"n":3}\n')
    assert list(records) == []
    assert [record["n"] for record in read_trace(path)] == [1, 2, 3]
