"""A service's gateway under wrong clocks: when does an observation become due?"""

from math import inf
from random import Random

import msgspec
import pytest

from gateway.messages import ClockState, ClockStep
from gateway.storage.retention.clocks import ClockHistory, cutoff_s
from tests.scripted import ScriptedContext

HOUR_S = 3600
DAY_S = 24 * HOUR_S
YEAR_S = 365 * DAY_S
START_S = 1.8e9


class Board:
    def __init__(self, last_arrival_s=inf, old_steps=(), error_s=0):
        self.ctx = ScriptedContext()
        self.ctx.store.put(b"n:clock-steps", msgspec.msgpack.encode(old_steps))
        self.true_s = START_S
        self._last_arrival_s = last_arrival_s
        self.set_clock(error_s, restart=True)

    def set_clock(self, error_s, restart):
        if restart:
            self.ctx.now = 0.0
        self.ctx.clock_step_s = self.true_s + error_s - self.ctx.now
        if restart:
            self.history = ClockHistory()
            self.history.on_start(self.ctx)
            self.history.resume(self.ctx, self._last_arrival_s)
        self.run(0)

    def run(self, for_s):
        self.ctx.now += for_s
        self.true_s += for_s
        self.history.record_time(self.ctx)

    def pause(self, for_s):
        self.true_s += for_s
        self.set_clock(0, restart=True)

    def store(self):
        return self.history.date_s(self.ctx)

    def is_due(self, stored_s, keep_s):
        return stored_s <= cutoff_s([self.history.state(self.ctx)], keep_s)


@pytest.mark.sweep(100)
def test_wrong_clocks_of_less_than_a_day_delete_nothing_early_and_leave_no_delay(seed):
    rng, board, stored = Random(seed), Board(), []
    for _ in range(6):
        errors_s = rng.choices([-START_S, -YEAR_S, -DAY_S, DAY_S, YEAR_S], k=rng.randint(1, 3))
        for error_s in (*errors_s, 0):
            board.set_clock(error_s, restart=rng.random() < 0.5)
            stored.append((board.store(), board.true_s))
            board.run(rng.randrange(100, 7 * HOUR_S))
            for stored_s, true_s in stored:
                assert not board.is_due(stored_s, keep_s=board.true_s - true_s + 1)
        assert board.is_due(board.store() - 10, keep_s=10)


BOOT_DATES = {
    "1970": lambda stopped_s, on_s: 30,
    "a fixed date": lambda stopped_s, on_s: START_S - YEAR_S,
    "the date of installation": lambda stopped_s, on_s: START_S,
    "its last date": lambda stopped_s, on_s: stopped_s,
    "a date saved hourly": lambda stopped_s, on_s: stopped_s - HOUR_S / 2,
    "the date of its last boot": lambda stopped_s, on_s: stopped_s - on_s,
}


@pytest.mark.parametrize("hours", [12, 2, 20])
@pytest.mark.parametrize("boot_dates", [*zip(BOOT_DATES), tuple(BOOT_DATES)], ids=", ".join)
def test_daily_boots_without_a_battery_delay_expiry_by_about_a_day_of_running(boot_dates, hours):
    """Several boards are a cluster. On one day, the time server is a year ahead."""
    boards = {name: Board() for name in boot_dates}
    on_s, keep_s, stored = hours * HOUR_S, 7 * DAY_S, []
    late_s = (24 / hours + 2) * DAY_S
    for day in range(1, 60):
        for name, board in boards.items():
            boot_s = BOOT_DATES[name](board.true_s, on_s)
            board.true_s = START_S + day * DAY_S
            board.set_clock(boot_s - board.true_s, restart=True)
            stored.append((board.store(), board.true_s))
            board.run(100)
            board.set_clock(YEAR_S if day == 30 else 0, restart=False)
            stored.append((board.store(), board.true_s))
            board.run(on_s - 100)
        due_s = cutoff_s([board.history.state(board.ctx) for board in boards.values()], keep_s)
        assert due_s > board.true_s - keep_s - late_s
        assert all(board.true_s - true_s >= keep_s for stored_s, true_s in stored if stored_s <= due_s)


def test_months_without_power_count_after_a_day_of_running_time_in_short_runs():
    board = Board()
    stored_s = board.store()
    board.pause(100 * DAY_S)
    for _ in range(3):
        assert not board.is_due(stored_s, 30 * DAY_S)
        board.run(8 * HOUR_S)
        board.pause(16 * HOUR_S)
    assert board.is_due(stored_s, 100 * DAY_S)


@pytest.mark.parametrize(("pause_s", "counts"), [(HOUR_S, True), (HOUR_S + 1, False)])
def test_a_short_pause_counts_at_once(pause_s, counts):
    board = Board()
    stored_s = board.store()
    board.pause(pause_s)
    assert board.is_due(stored_s, 60) == counts


@pytest.mark.parametrize("restart", [False, True])
def test_what_was_stored_during_a_week_in_1970_keeps_its_age(restart):
    board = Board()
    board.set_clock(-START_S, restart)
    board.run(6 * DAY_S)
    stored_s = board.store()
    board.run(DAY_S)
    board.set_clock(-START_S, restart=True)
    board.set_clock(0, restart)
    board.run(2 * DAY_S)
    assert [board.is_due(stored_s, 3 * DAY_S + more_s) for more_s in (0, 1)] == [True, False]


@pytest.mark.parametrize("restart", [False, True])
def test_what_was_stored_after_a_first_start_in_1970_keeps_its_age(restart):
    board = Board(error_s=-START_S)
    stored_s = board.store()
    board.run(HOUR_S)
    board.set_clock(-START_S, restart=True)
    board.set_clock(0, restart)
    board.run(2 * DAY_S)
    assert [board.is_due(stored_s, 49 * HOUR_S + more_s) for more_s in (0, 1)] == [True, False]


@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.parametrize("after_s", [HOUR_S, 2 * DAY_S])
def test_a_wrong_year_does_not_age_what_an_earlier_run_stored_with_a_stale_clock(after_s, restart):
    board = Board(error_s=-100 * DAY_S)
    stored_s = board.store()
    board.set_clock(0, restart=False)
    board.run(after_s)
    board.pause(0)
    board.set_clock(YEAR_S, restart)
    board.run(23 * HOUR_S)
    assert [board.is_due(stored_s, after_s + 23 * HOUR_S + more_s) for more_s in (0, 1)] == [True, False]


def test_the_first_start_after_an_upgrade_doubts_the_gap_since_the_last_arrival():
    assert not Board(last_arrival_s=START_S - YEAR_S).is_due(START_S - YEAR_S, DAY_S)


def test_a_step_into_the_future_that_an_earlier_release_kept_does_not_stop_retention():
    board = Board(old_steps=[ClockStep(START_S - 200, START_S - 100, YEAR_S)])
    board.run(DAY_S)
    assert board.is_due(START_S, DAY_S)


@pytest.mark.parametrize(("others_s", "expected_s"), [((YEAR_S, YEAR_S), YEAR_S), ((0, YEAR_S), 0)])
def test_a_gateway_that_was_always_behind_dates_by_the_median(others_s, expected_s):
    board = Board()
    board.history.on_clocks(board.ctx, [ClockState("", START_S + ahead_s) for ahead_s in (0, *others_s)])
    assert board.store() == START_S + expected_s
