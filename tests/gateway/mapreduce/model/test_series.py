"""Local windows, filling, last values and joins agree with DuckDB, numpy or a brute-force search."""

from datetime import UTC, datetime
from itertools import groupby
from random import Random
from zoneinfo import ZoneInfo

import duckdb
import numpy as np
import pytest

from gateway.mapreduce import JobFailed, JobSource
from gateway.mapreduce.aggregates.windows import Windows
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from tests.gateway.mapreduce.scene import Scene, observations, sequential

pytestmark = pytest.mark.smoke

START_S = 1_704_067_200  # 2024
NAMES = ("roof", "屋顶", "крыша", "سطح")


def written(folder, rows):
    path = folder / "readings.csv"
    path.write_text("device,kind,t_event,value\n" + "".join(",".join(map(str, row)) + "\n" for row in rows))
    return path


def job(query):
    return JobSource("mine", "mine.py", f"from gateway.mapreduce import *\njob = {query}")


def scattered(readings, span_s):
    rng = Random(1)
    times = rng.sample(range(START_S, START_S + span_s, 60), readings)
    return [(rng.choice(NAMES), "t", t_s, rng.randrange(-400, 400) / 4) for t_s in times]


@pytest.mark.parametrize(
    ("zone", "day"),
    [
        ("Europe/Berlin", "2024-03-31"),
        ("Europe/Berlin", "2024-10-27"),
        pytest.param("America/Havana", "2024-03-10", id="no midnight"),
        pytest.param("America/Havana", "2024-11-03", id="two midnights"),
        pytest.param("America/St_Johns", "2006-10-29", id="back over midnight"),
        pytest.param("Australia/Lord_Howe", "2024-04-07", id="half an hour back"),
        pytest.param("Australia/Lord_Howe", "2024-10-06", id="half an hour forward"),
        pytest.param("Pacific/Apia", "2011-12-30", id="a skipped day"),
        pytest.param("Asia/Kathmandu", "2024-01-01", id="an offset of 5:45"),
    ],
)
@pytest.mark.parametrize("minutes", [15, 60, 120, 360, 1440])
def test_windows_match_a_clock_that_is_read_every_minute(zone, day, minutes):
    middle = int(datetime.fromisoformat(day).replace(tzinfo=UTC).timestamp())
    highest = 0

    def label(t_s):
        nonlocal highest
        clock = datetime.fromtimestamp(t_s, ZoneInfo(zone))
        number = (clock.toordinal() * 1440 + clock.hour * 60 + clock.minute) // minutes
        highest = max(highest, number)
        return (number, clock.utcoffset()) if minutes <= 60 else highest

    windows = Windows.of(60 * minutes, zone=zone)
    for times in [list(run) for _, run in groupby(range(middle - 180_000, middle + 180_000, 60), label)][
        1:-1
    ]:
        assert {windows.starts(t_s) for t_s in (*times[::7], times[-1] + 59.9)} == {(times[0],)}
        assert windows.end(times[0]) == times[-1] + 60


@pytest.mark.parametrize(
    ("size", "part"), [("1d", "day"), ("1w", "week"), ("1mo", "month"), ("3mo", "quarter"), ("1y", "year")]
)
def test_calendar_windows_and_their_last_values_agree_with_duckdb(tmp_path, size, part):
    path = written(tmp_path, scattered(3000, 400 * 86_400))
    windows = f"Observations().key('device').window('{size}', timezone='America/New_York')"
    result = run_local(job(f"{windows}.aggregate(n=Count(), a=First(), z=Last())"), [path])
    with duckdb.connect() as connection:
        expected = connection.execute(f"""
            set timezone = 'America/New_York';
            select device, epoch(date_trunc('{part}', to_timestamp(t_event))), count(*),
                   arg_min(value, t_event), arg_max(value, t_event) from '{path}' group by all order by all
        """).fetchall()
    assert [(*key, *row.values()) for key, row in result.rows()] == expected


def test_a_filled_local_day_has_25_hours_with_distinct_names(tmp_path):
    path = written(tmp_path, [("a", "t", 1_730_000_000, 1)])
    day = {"timezone": "Europe/Berlin", "since": "2024-10-27", "until": "2024-10-28", "fill": "previous"}
    rows = run_local(ready_made("resample", day), [path]).table().rows
    assert [row[2] for row in rows[2:4]] == ["2024-10-27T02:00:00+02:00", "2024-10-27T02:00:00+01:00"]
    assert [row[3:] for row in rows] == [(0, None)] * 5 + [(1, 1)] + [(0, 1)] * 19


@pytest.mark.parametrize("fill", ["empty", "previous", "linear", "0"])
def test_resampling_agrees_with_numpy(tmp_path, fill):
    readings = scattered(400, 9 * 86_400)
    source = ready_made("resample", {"fill": fill, "gap_max": "3h"})
    rows = dict(run_local(source, [written(tmp_path, readings)], split_bytes=4000).rows())
    for name in NAMES:
        hours, values = np.array([(t // 3600, v) for device, _, t, v in readings if device == name]).T
        known = np.unique(hours)
        means = [values[hours == hour].mean() for hour in known]
        for hour in np.arange(known[0], known[-1] + 1):
            at = np.searchsorted(known, hour)
            _, last = max((t, v) for device, _, t, v in readings if device == name and t // 3600 <= hour)
            value = {"previous": last, "linear": np.interp(hour, known, means), "0": 0}.get(fill)
            if known[at] == hour:
                value = means[at]
            elif known[at] - known[at - 1] > 4:
                value = None
            assert rows.pop((name, "t", hour * 3600)) == pytest.approx(
                {"n": sum(hours == hour), "value": value}
            )
    assert not rows


def test_hourly_counts_photographs_but_not_missing_values(tmp_path):
    table = written(tmp_path, [("a", "t", 1, 5), ("a", "t", 2, "")])
    export = tmp_path / "export.jsonl"
    export.write_text('{"device":"a","sequence":1,"kind":"photograph","t_event":1,"payload":"/9j/4A=="}\n')
    rows = run_local(ready_made("hourly", {"kind": "*"}), [table, export]).table().rows
    assert [row[3:5] for row in rows] == [(1, None), (1, 5)]


def test_sliding_windows_are_filled_until_they_are_open(tmp_path):
    path = written(tmp_path, [("a", "t", 10, 1), ("a", "t", 50, 2)])
    source = job("Observations(until=99).window(20, 10, lateness=0, fill='empty').aggregate(v=MinMax())")
    assert [row[1:] for row in run_local(source, [path]).table().rows] == [(1, 1)] * 2 + [(None, None)] * 2


@pytest.mark.parametrize("direction", ["nearest", "backward", "forward"])
def test_a_join_agrees_with_a_search_of_all_pairs(tmp_path, direction):
    rng = Random(2)
    readings = [(rng.choice(NAMES), rng.choice("lr"), rng.randrange(-150, 150) / 2, n) for n in range(900)]
    low, high = {"nearest": (-1, 1), "backward": (-1, 0), "forward": (0, 1)}[direction]
    expected = []
    for device, _, t_s, value in sorted(reading for reading in readings if reading[1] == "l"):
        near = [(v, t - t_s) for d, k, t, v in readings if (d, k) == (device, "r") and low <= t - t_s <= high]
        best = min(near, key=lambda pair: (abs(pair[1]), pair[1], -pair[0]), default=(None, None))
        expected.append((device, datetime.fromtimestamp(t_s, UTC), value, *best))
    source = ready_made("nearest", {"left": "l", "right": "r", "direction": direction, "within": "1s"})
    result = run_local(source, [written(tmp_path, readings)], split_bytes=6000)
    assert list(result.table().rows) == expected
    assert result.counters == {"records without a match": sum(row[-1] is None for row in expected)}


def test_the_engine_gives_the_same_bytes(tmp_path):
    stored = observations(1, devices=3)
    scene = Scene()
    scene.store(stored)
    filled = ready_made(
        "resample", {"window": "5min", "how": "last", "fill": "linear", "timezone": "Asia/Tokyo"}
    )
    for source in (ready_made("nearest", {"right": "*"}), filled):
        state = scene.finished(scene.submit(source))
        expected = sequential(source, stored, tmp_path)
        assert scene.result(state.id).digest == expected.digest
        assert state.rows == len(expected.table().rows) > 0
    assert (state.timezone, state.column_types) == ("Asia/Tokyo", {"n": "BIGINT", "value": "DOUBLE"})


@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        ("'1h', timezone='Europe/Berlim'", "did you mean 'Europe/Berlin'"),
        ("'1d', '1h', timezone='UTC'", "sliding window cannot have a time zone"),
        ("'1h', fill='ffill'", "fill must be empty, previous, last, linear or a number"),
        ("'1h', gap_max='2h'", "gap_max needs fill"),
        ("'1s', fill=0", "a gap of 704,067,199 windows after t_event 1"),
    ],
)
def test_mistakes_are_named(tmp_path, arguments, problem):
    path = written(tmp_path, [("a", "t", 10**9, 1), ("a", "t", START_S, 1)])
    with pytest.raises(JobFailed, match=problem):
        run_local(job(f"Observations().window({arguments}).aggregate(n=Count())"), [path])
