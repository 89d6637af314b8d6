"""What long work shows of its stages, on a clock that the tests set."""

from queue import SimpleQueue

import pytest

from topologies.running import progress, stage_display
from topologies.running.progress import Progress, Step
from topologies.running.stage_display import StageDisplay
from underlay.support.stages import Stage


@pytest.fixture
def now(monkeypatch):
    now = [0.0]
    for module in (stage_display, progress):
        monkeypatch.setattr(module, "monotonic", lambda: now[0])
    return now


@pytest.fixture
def play(now, monkeypatch):
    """Announce one stage each second. Returns what is shown, by time."""
    monkeypatch.setattr(stage_display, "_REDRAW_S", 3600)

    def play(stages, *, rewrites=False):
        shown = {}
        display = StageDisplay(lambda text: shown.update({now[0]: text}), rewrites=rewrites)
        for now[0], stage in enumerate(stages):
            display.update(stage)
            display.refresh()
        now[0] += 1
        display.close()
        return shown

    return play


def saving(total):
    return [Stage("saving", done, total) for done in range(total)]


def test_quick_work_is_silent(play):
    assert play(saving(10)) == {}


def test_a_log_gets_an_estimate_after_ten_seconds_and_then_rarely(play):
    assert play(saving(60)) == {
        10: "saving, 10 of 60 done, about 50 s left (10 s)",
        40: "saving, 40 of 60 done, about 20 s left (40 s)",
    }


def test_a_line_without_an_estimate_is_followed_by_one_as_soon_as_possible(play):
    assert play([Stage("listing")] * 12 + saving(20)) == {
        10: "listing (10 s)",
        13: "saving, 1 of 20 done, about 19 s left (13 s)",
    }


def test_a_terminal_is_redrawn_and_erased(play):
    assert play(saving(12), rewrites=True) == {
        10: "saving, 10 of 12 done, about 2 s left (10 s)",
        11: "saving, 11 of 12 done, about 1 s left (11 s)",
        12: "",
    }


@pytest.mark.parametrize("earlier", [Stage("listing"), Stage("saving", 0, 20)], ids=["another", "the same"])
def test_an_earlier_stage_does_not_change_the_estimate(play, earlier):
    assert play([earlier] * 6 + saving(20)) == {10: "saving, 4 of 20 done, about 16 s left (10 s)"}


def test_bytes_are_shown_in_per_cent(play):
    stages = [Stage("reading", n << 20, 25 << 20) for n in range(25)]
    assert play(stages) == {10: "reading, 40 % done, about 15 s left (10 s)"}


def test_a_quick_simulation_with_a_slow_summary_says_so_during_a_silent_step(now):
    lines = SimpleQueue()
    with Progress(lines.put, ["star"]) as shown:
        shown.update(Step("star", "star", 1.0))
        shown.update(Step("star", "star", 0.0, Stage("analysing the trace")))
        now[0] = 10
        assert lines.get(timeout=60) == "analysing the trace (10 s)"
