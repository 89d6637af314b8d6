"""The forecast and the progress of long simulations, on a clock that the tests set."""

import io
import sys
import threading
from itertools import count

import pytest

import topologies
from birdhouse.cli.options import log_once
from tests.topologies.running.small_spec import SPEC
from topologies.running import comparison, progress
from topologies.running.progress import Progress, Step

YEAR_S = 365 * 86_400


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.fixture
def play(monkeypatch):
    """Give steps to a `Progress` at their times. Returns what it says, by time."""

    def play(steps, architectures=("star",), at_once=1, say=None):
        now, printed = [0.0], {}
        monkeypatch.setattr(progress, "monotonic", lambda: now[0])
        with Progress(say or (lambda text: printed.update({now[0]: text})), architectures, at_once) as shown:
            for now[0], step in sorted(steps, key=lambda entry: entry[0]):
                shown.update(step)
        return printed

    return play


def run(took_s, name="star", start_s=0, set_up_s=0):
    """A step each second. The set-up covers almost no virtual time."""
    times_s = range(set_up_s or 1, took_s + 1)
    shares = {0: 0.0} | {t: max(1e-6, (t - set_up_s) / (took_s - set_up_s)) for t in times_s}
    steps = [*shares.items(), (took_s, None)]
    return [(start_s + t, Step(f"{name} {start_s}", name, share)) for t, share in steps]


def test_a_long_run_says_so_first_and_then_rarely(play):
    assert play(run(120)) == {
        3: "simulating will take about 2 min",
        33: "27 % simulated, about 87 s left",
        63: "52 % simulated, about 57 s left",
        93: "77 % simulated, about 27 s left",
    }


def test_a_line_has_the_virtual_time_that_the_run_has_reached(play):
    """A run simulates 10 min in each second, so a year takes 14.6 h."""
    printed = play([(t, Step("star", "star", 600 * t / YEAR_S, time_s=600 * t)) for t in range(40)])
    assert printed[37] == "0 % simulated (at 6 h 10 min), about 14.6 h left"


def test_lines_get_rarer_in_a_run_of_hours(play):
    printed = play(run(4 * 3600))
    assert printed[7] == "simulating will take about 4.0 h"
    assert len(printed) < 30


@pytest.mark.parametrize("steps", [run(10), run(9, set_up_s=2)], ids=["steady", "with a slow set-up"])
def test_a_run_of_up_to_ten_seconds_is_silent(play, steps):
    assert play(steps) == {}


def test_a_run_of_over_ten_seconds_says_so_once(play):
    assert play(run(20)) == {3: "simulating will take about 20 s"}


@pytest.mark.parametrize(("speed", "forecast"), [(1000, "8.8 h"), (1, "365 days")])
def test_a_simulated_year_is_forecast_within_ten_seconds(play, speed, forecast):
    times_s = [0, *progress.pause_times(YEAR_S)]
    printed = play([(time_s / speed, Step("star", "star", time_s / YEAR_S)) for time_s in times_s])
    assert min(printed) < 10
    assert printed[min(printed)] == f"simulating will take about {forecast}"


def test_many_short_runs_add_up_and_share_the_workers(play):
    steps = [step for n in range(100) for name in "ab" for step in run(2, name, start_s=2 * n)]
    assert next(iter(play(steps, "ab" * 100, at_once=2).values())) == "simulating will take about 3 min"


def test_a_slow_architecture_is_announced_when_it_begins(play):
    printed = play(run(5) + run(75, "gossip", start_s=5), ["star", "gossip"])
    assert next(iter(printed.items())) == (8, "simulating will take about 80 s")


def test_a_terminal_gets_one_line_that_stays_below_messages_and_is_erased(play, monkeypatch):
    monkeypatch.setattr(sys, "stderr", Terminal())
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "80")
    say = log_once()
    play(run(120), say=say)
    first, rest = sys.stderr.getvalue().split("\n")
    assert first == "birdhouse: simulating will take about 2 min"
    assert "\rbirdhouse: 50 % simulated, about 60 s left\x1b[K" in rest
    assert rest.endswith("\rbirdhouse: writing the results\x1b[K\r\x1b[K")
    say.status("busy")
    say("a warning")
    assert sys.stderr.getvalue().endswith("\r\x1b[Kbirdhouse: a warning\n\rbirdhouse: busy\x1b[K")


@pytest.fixture
def spec(tmp_path):
    (tmp_path / "small.toml").write_text(SPEC, encoding="utf-8")
    return tmp_path / "small.toml"


def test_a_run_is_announced_and_its_pauses_leave_the_trace_as_it_is(spec, tmp_path, monkeypatch):
    def trace(name):
        result = topologies.run(
            spec, fabric="simulation", report=False, out=tmp_path / name, say=lines.append
        )
        return (result.folder / "trace.jsonl").read_bytes()

    lines = []
    monkeypatch.setattr(progress, "monotonic", count(0.0, 0.1).__next__)
    paused = trace("paused")
    assert sum(line.startswith("simulating will take") for line in lines) == 1
    monkeypatch.setattr(progress, "pause_times", lambda _: ())
    assert trace("at once") == paused


@pytest.mark.integration
@pytest.mark.parametrize(
    ("workers", "threads"), [(1, 1), (2, 1), (2, 2)], ids=["here", "in forks", "in fresh interpreters"]
)
def test_each_run_of_a_comparison_reports_from_start_to_end(spec, tmp_path, monkeypatch, workers, threads):
    steps = []
    monkeypatch.setattr(Progress, "update", lambda _, step: steps.append(step))
    monkeypatch.setattr(threading, "active_count", lambda: threads)
    topologies.compare(spec, fabric="simulation", report=False, out=tmp_path / "out", workers=workers)
    for name in ("star", "gossip"):
        shares = [step.share for step in steps if step.run == name and not step.stage]
        assert (shares[:2], shares[-2:]) == ([0, 0.001], [1, None])
        stages = [step.stage.name for step in steps if step.run == name and step.stage]
        assert (stages[0], stages[-1]) == ("reading the trace", "analysing the trace")


@pytest.mark.integration
@pytest.mark.slow
def test_a_plain_comparison_uses_all_cores(spec, tmp_path, monkeypatch):
    counts, workers = [], comparison.prompt_workers
    monkeypatch.setattr(comparison, "worker_count", lambda asked: asked or 8)
    monkeypatch.setattr(comparison, "prompt_workers", lambda n, *rest: counts.append(n) or workers(n, *rest))
    topologies.compare(spec, fabric="simulation", report=False, out=tmp_path / "out")
    assert counts == [2]
