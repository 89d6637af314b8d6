"""The time left of a sequence of emulations, on a clock that the tests move."""

import threading
from queue import SimpleQueue

import pytest

from topologies.running import countdown, time_budget
from topologies.running.time_budget import PlannedRun, TimeBudget


@pytest.fixture
def now(monkeypatch):
    now = [0.0]
    monkeypatch.setattr(countdown, "monotonic", lambda: now[0])
    monkeypatch.setattr(time_budget, "monotonic", lambda: now[0])
    return now


@pytest.mark.parametrize(
    ("runs", "left_s"),
    [
        pytest.param([[1]], [], id="short work is silent"),
        pytest.param([[1], [1], [1], [1]], [72, 45, 30, 15], id="the time for setting up is learned"),
        pytest.param([[2], [2], [2]], [84, 50, 25], id="a fixed factor applies to all runs"),
        pytest.param([[1], [1, 4], [4], [4]], [72, 45, 135, 90, 45], id="a repetition slows later runs too"),
    ],
)
def test_each_attempt_reports_the_time_left_of_all_runs(now, monkeypatch, runs, left_s):
    monkeypatch.setattr(countdown, "LONG_S", 50)
    lines = []
    monkeypatch.setattr(countdown, "roughly", lambda time_s: f"{time_s:g} s")
    budget = TimeBudget([PlannedRun("star", 10, (runs[0][0], 4))] * len(runs))
    for factors in runs:
        assert budget.begin_run() == factors[0]
        for factor in factors:
            budget.learn(factor)
            with countdown.countdown(lines.append, budget, factor, may_repeat=False) as on_start:
                now[0] += 5
                on_start()
                now[0] += 10 * factor
    assert lines == [f"about {seconds} s left" for seconds in left_s]


@pytest.mark.usefixtures("now")
def test_the_limit_is_shown_while_runs_may_start_again():
    lines = []
    budget = TimeBudget([PlannedRun("star", 52, (1, 2))] * 3)
    with countdown.countdown(lines.append, budget, budget.begin_run(), may_repeat=True):
        assert lines == ["about 3 min left, or up to 13 min if this machine falls behind"]


def test_a_terminal_counts_down_and_no_thread_exists_when_the_fabric_forks(now, monkeypatch):
    monkeypatch.setattr(countdown, "_TICK_S", 0.001)
    lines, threads = SimpleQueue(), set(threading.enumerate())

    class Terminal:
        __call__ = staticmethod(pytest.fail)
        status = lines.put

    budget = TimeBudget([PlannedRun("star", 40, (2,))])
    with countdown.countdown(Terminal(), budget, budget.begin_run(), may_repeat=False) as on_start:
        assert lines.get_nowait() == "about 88 s left"
        assert set(threading.enumerate()) <= threads
        on_start()
        now[0] += 30
        while (line := lines.get(timeout=60)) == "about 80 s left":
            pass
        assert line == "about 50 s left"
    assert set(threading.enumerate()) <= threads
    assert [lines.get() for _ in range(lines.qsize())][-1] == ""
