"""The rule for a stretch of rows that a table repeats."""

from random import Random

import numpy as np
import pytest

from gateway.mapreduce.duplicates import stretches
from gateway.mapreduce.duplicates.stretches import find_repeats, row_type

CLOCKS_GO_BACK_S = 1_761_444_000
"""02:00 on 26 October 2025, read as UTC."""


def repeats(rows, *, has_local_times=False, has_events=False, header_lines=()):
    """`rows` are a series, a time and cells. Their lines begin at 1."""
    cells = len(rows[0]) - 2
    table = np.array([(row[0], row[1], line, row[2:]) for line, row in enumerate(rows, 1)], row_type(cells))
    found = find_repeats(
        table[::-1].tobytes(),
        cells=cells,
        has_local_times=has_local_times,
        has_events=has_events,
        header_lines=header_lines,
    )
    return sorted(found.lines.tolist()), found.differing


def series(text):
    """Parse rows such as `10:4,0`, which has the time 10, the cell 4 and an empty cell."""
    return [(0, *map(int, row.replace(":", ",").split(","))) for row in text.split()]


@pytest.mark.parametrize(
    ("rows", "copies"),
    [
        pytest.param("1:1 2:2 3:4 2:2 3:4 4:3", [4, 5], id="an appended download"),
        pytest.param("3:4 2:2 1:1 4:3 3:4 2:2", [5, 6], id="downloads with the newest row first"),
        pytest.param("3:5 2:5 1:5 4:5 3:5 2:5", [5, 6], id="constant downloads with the newest row first"),
        pytest.param("1:5 2:5 1:5 2:5 1:5 2:5", [3, 4, 5, 6], id="a constant table three times"),
        pytest.param("1:1 2:2 3:3 2:2 3:3 4:4 3:3 4:4 5:5", [4, 5, 7, 8], id="a sliding window"),
        pytest.param("1:1 2:2 4:4 1:1 2:2 3:3 4:4", [4, 5, 7], id="a download that fills a gap"),
        pytest.param("1:1 2:2 2:2 1:1 2:2 2:2", [4, 5, 6], id="two tips in both downloads"),
        pytest.param("1:1 2:2 1:1 2:2 2:2", [3, 4], id="a download that ends between two tips"),
        pytest.param("1:1,0 2:2,0 3:3,0 2:2,7 3:3,7", [2, 3], id="the row with a further cell stays"),
        pytest.param("1:1,7 2:1,7 1:1,8 2:1,8 1:1,7 2:1,7 3:1,7", [5, 6], id="one of two depths again"),
        pytest.param("1:1 2:2 3:3 4:4 6:6 5:5 4:4 3:3", [7, 8], id="oldest first, then newest first"),
        pytest.param("4:4 3:3 2:2 1:1 3:3 4:4 5:5 6:6", [5, 6], id="newest first, then oldest first"),
        pytest.param("1:1 2:2 3:3 4:4 4:4 3:3 2:2 1:1", [5, 6, 7, 8], id="the same rows in reverse"),
        pytest.param("4:4 3:3 2:2 1:1 1:1 2:2 3:3 4:4 5:5", [5, 6, 7, 8], id="a longer download in reverse"),
        pytest.param("1:2 1:2 2:2 3:2 4:2 5:2 5:2 4:2 3:2 2:2", [8, 9, 10], id="tips at the turn"),
        pytest.param("1:1 2:2 3:3 4:4 5:5 4:6 3:7 2:8 1:1", [], id="other values in reverse"),
        pytest.param("1:2 1:2 2:2 2:2 3:2", [], id="tips of a gauge"),
        pytest.param("1:2 2:2 3:2 2:2 4:2", [], id="one late tip"),
        pytest.param("1:2 2:2 3:2 2:2 4:2 5:2 6:2 5:2 7:2", [], id="two late tips"),
        pytest.param("1:1 2:1 3:2 4:3 5:4 1:1 2:1 3:5 4:6 5:7", [], id="a clock that was reset"),
        pytest.param("1:1,0 2:2,0 1:0,1 2:0,2", [], id="other columns"),
    ],
)
def test_which_rows_are_copies(rows, copies):
    assert repeats(series(rows)) == (copies, None)


@pytest.mark.parametrize(
    ("rows", "copies"),
    [
        pytest.param("1:1 2:2 | 2:2 3:3", [4], id="oldest first"),
        pytest.param("2:2 1:1 | 3:3 2:2", [5], id="newest first"),
        pytest.param("1:1 2:2 3:3 | 6:6 5:5 4:4 3:3", [8], id="opposite orders"),
        pytest.param("1:1 2:2 | 2:2 3:3 | 3:3 4:4", [4, 7], id="three downloads"),
        pytest.param("1:2 2:2 2:2 | 2:2 2:2 3:2", [5, 6], id="two tips in both downloads"),
        pytest.param("1:2 2:2 | 2:2 2:2 3:2", [4], id="a download that ends between two tips"),
        pytest.param("1:1 2:2 | 2:5 3:3", [], id="another value"),
        pytest.param("1:2 2:2 2:2 | 3:2 3:2 4:2", [], id="tips beside the header"),
        pytest.param("1:2 | 2:2 | 2:2 | 3:2", [], id="a header above every tip"),
    ],
)
def test_one_shared_instant_counts_once_if_a_header_divides_the_downloads(rows, copies):
    """`|` is a repeated header."""
    header_lines = [line for line, row in enumerate(rows.split(), 1) if row == "|"]
    of_another_series = rows.replace("|", "0:0")
    table = [(int(line in header_lines), *row[1:]) for line, row in enumerate(series(of_another_series), 1)]
    assert repeats(table, header_lines=header_lines) == (copies, None)


def log(*downloads):
    return [(0, time_s, 1 + time_s % 3) for download in downloads for time_s in download]


@pytest.mark.parametrize(
    ("rows", "copies"),
    [
        pytest.param(log(range(6), range(5, 10)), [7], id="one shared instant"),
        pytest.param(log(range(11), range(10, 21), range(20, 30)), [12, 23], id="three downloads"),
        pytest.param(log(range(9, -1, -1), range(18, 8, -1)), [20], id="newest first"),
        pytest.param(log(range(10), [10, 9, 8]), [12, 13], id="three rows in reverse"),
        pytest.param(log(range(10), [9, 8]), [11, 12], id="two rows in reverse"),
        pytest.param(log(range(15), range(14, 20), range(50, 60)), [16], id="an outage"),
        pytest.param([(0, t / 10, v) for _, t, v in log(range(9), range(8, 20))], [10], id="ten a second"),
        pytest.param(log(range(5), range(4, 9)), [], id="too short to be regular"),
        pytest.param([(0, n * n, 2) for n in [*range(20), *range(19, 40)]], [], id="two tips of a gauge"),
        pytest.param(log(sorted([*range(30), *range(0, 30, 4)])), [], id="a storm with many double tips"),
        pytest.param(log(sorted([*range(30)] * 2)), [], id="two rows at every instant"),
        pytest.param([*log(range(20), range(19, 40)), (0, 39, 9)], [], id="different rows at an instant"),
    ],
)
def test_a_regular_series_has_one_row_for_each_instant(rows, copies):
    assert repeats(rows) == (copies, None)


def test_equal_events_stay_although_they_are_regular():
    assert repeats(log(range(20), range(19, 40)), has_events=True) == ([], None)


def test_a_regular_series_keeps_the_hour_that_local_times_have_twice():
    hours = [*range(-20, 1), *range(31), *range(30, 40)]
    rows = [(0, CLOCKS_GO_BACK_S + 3600 * hour, 5) for hour in hours]
    assert repeats(rows, has_local_times=True) == ([53], None)
    assert repeats(rows) == ([22, 53], None)


def test_a_stretch_with_a_corrected_value_is_doubtful_unless_it_has_events():
    rows = series("1:1 2:2 3:3 4:4 2:2 3:3 4:9 5:5")
    assert repeats(rows) == ([5, 6], (4, 7))
    assert repeats(rows, has_events=True) == ([5, 6], None)


@pytest.mark.parametrize(
    ("days", "is_local", "copies"), [(0, True, []), (0, False, [3, 4]), (40, True, [3, 4])]
)
def test_the_hour_that_local_times_have_twice_is_no_repeat(days, is_local, copies):
    rows = [(0, CLOCKS_GO_BACK_S + 86_400 * days + 60 * minute, 5) for minute in (0, 30, 0, 30, 60)]
    assert repeats(rows, has_local_times=is_local) == (copies, None)


@pytest.mark.sweep(5)
def test_equal_events_in_random_order_all_stay(seed):
    rng = Random(seed)
    assert repeats([(0, rng.randrange(10), rng.choice([1, 2])) for _ in range(500)]) == ([], None)


@pytest.mark.sweep(20)
def test_appended_downloads_give_their_log(seed, monkeypatch):
    monkeypatch.setattr(stretches, "_ROWS_MAX", 50)
    rng = Random(seed)
    log = [
        (device, time_s, rng.choice([1, 1, 2]))
        for time_s in range(60)
        for device in range(3)
        for _ in range(rng.choice([1, 1, 2]))
    ]
    order = rng.choice([lambda row: row[1], lambda row: -row[1], lambda row: row[:2]])
    rows = []
    for start, end in ((0, 20), (rng.randrange(19), 40), (rng.randrange(39), 60)):
        rows += sorted((row for row in log if start <= row[1] < end), key=order)
    copies, differing = repeats(rows)
    assert sorted(row for line, row in enumerate(rows, 1) if line not in copies) == sorted(log)
    assert differing is None


@pytest.mark.sweep(50)
def test_two_downloads_in_any_order_give_their_log(seed):
    rng = Random(seed)
    log = [(device, time_s, rng.choice([1, 1, 2])) for time_s in range(40) for device in range(2)]
    rows = []
    for start, end in ((0, 20), (rng.choice([0, 5, 17, 18]), rng.choice([22, 23, 40]))):
        rows += [row for row in log if start <= row[1] < end][:: rng.choice([1, -1])]
    copies, differing = repeats(rows)
    assert sorted(row for line, row in enumerate(rows, 1) if line not in copies) == sorted(set(rows))
    assert differing is None
