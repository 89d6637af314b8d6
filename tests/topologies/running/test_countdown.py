"""The time left of a sequence of emulations, on a clock that the tests move."""

import threading
from queue import SimpleQueue

import pytest

from topologies.running import countdown


@pytest.fixture
def now(monkeypatch):
    now = [0.0]
    monkeypatch.setattr(countdown, "monotonic", lambda: now[0])
    return now


@pytest.mark.parametrize(
    ("runs", "left_s"),
    [
        pytest.param([[1]], [], id="short work is silent"),
        pytest.param([[1], [1], [1], [1]], [72, 45, 30, 15], id="the time for setting up is learned"),
        pytest.param([[2], [2], [2]], [84, 50, 25], id="a fixed factor applies to all runs"),
        pytest.param([[1], [1, 4], [1], [1]], [72, 45, 75, 30, 15], id="a repetition adds only its own time"),
    ],
)
def test_each_attempt_reports_the_time_left_of_all_runs(now, monkeypatch, runs, left_s):
    monkeypatch.setattr(countdown, "LONG_S", 50)
    lines = []
    shown = countdown.Countdown(lines.append, [10] * len(runs))
    for factors in runs:
        for factor in factors:
            with shown.attempt(factor) as on_start:
                now[0] += 5
                on_start()
                now[0] += 10 * factor
        shown.next_run()
    assert lines == [f"about {seconds} s left" for seconds in left_s]


def test_a_terminal_counts_down_and_no_thread_exists_when_the_fabric_forks(now, monkeypatch):
    monkeypatch.setattr(countdown, "_TICK_S", 0.001)
    lines, threads = SimpleQueue(), set(threading.enumerate())

    class Terminal:
        __call__ = staticmethod(pytest.fail)
        status = lines.put

    with countdown.Countdown(Terminal(), [40]).attempt(2) as on_start:
        assert lines.get_nowait() == "about 88 s left"
        assert set(threading.enumerate()) <= threads
        on_start()
        now[0] += 30
        while (line := lines.get(timeout=60)) == "about 80 s left":
            pass
        assert line == "about 50 s left"
    assert set(threading.enumerate()) <= threads
    assert [lines.get() for _ in range(lines.qsize())][-1] == ""
