"""Rotation and reading of process logs."""

from __future__ import annotations

import os
from math import inf
from pathlib import Path

import pytest

from tests.underlay.emulation.lab import line, plan
from tests.waiting import until
from underlay.emulation.run import control
from underlay.emulation.run.fabric import Emulation
from underlay.hosting.logs import LAST_LINES, files_of, last_lines, trim
from underlay.plan import ProgramPlan

COUNTER = ProgramPlan("counter", ("/bin/sh", "-c", "n=0; while :; do echo $((n += 1)); done"))


def test_a_full_log_is_truncated_while_it_is_open(tmp_path: Path) -> None:
    log = tmp_path / "b.log"
    with log.open("ab", buffering=0) as writing:
        for n in range(10_000, 11_000):
            writing.write(b"%d\n" % n)
            trim(log, 300)
            assert all(file.stat().st_size <= 300 for file in tmp_path.iterdir())
            assert last_lines(log) == tuple(str(k) for k in range(max(10_000, n - LAST_LINES + 1), n + 1))
    text = "".join(file.read_text() for file in files_of(log))
    assert text.endswith("".join(f"{n}\n" for n in range(11_000 - 300 // 6, 11_000)))


@pytest.mark.emulation
def test_a_program_that_prints_without_end_does_not_fill_the_disk(tmp_path: Path) -> None:
    run_plan = plan(line("ab"), {}, inf, programs={"b": (COUNTER,)}, trace_bytes_max=24_000)

    def while_it_is_up() -> None:
        (run,) = (run for run in control.runs() if run.startswith(f"{os.getpid()}-"))

        def texts() -> list[str]:
            return [log.read_text() for log in control.logs("b", run) if "counter" in log.name]

        def newest() -> int:
            # A file may begin or end within a number. Joined, two parts would give one that is never reached.
            return max((int(line) for text in texts() for line in text.split("\n")[1:-1]), default=0)

        try:
            until(lambda: "".join(texts())[:2] not in ("", "1\n"))  # what came first is gone
            seen = newest()
            until(lambda: newest() > seen)
        finally:
            control.stop(run)

    Emulation().run(run_plan, tmp_path / "run", verify=False, on_start=while_it_is_up)
