"""Time-weighted means and integrals equal exact fractions, for any splits and any order of the rows."""

from fractions import Fraction
from itertools import pairwise
from math import inf
from random import Random

import pytest

from gateway.mapreduce import JobFailed, JobSource
from gateway.mapreduce.aggregates import ordered
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.in_network import combinable
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from tests.gateway.mapreduce.scene import Scene, observations, sequential

pytestmark = pytest.mark.integration

HOUR_S = 3600
MIDNIGHT_S = 1_736_467_200  # 10 January 2025
HEATER = [(0, 0), (6, 2000), (6.25, 2010), (6.5, 1990), (6.75, 2000), (7, 0)]
"""Hours and watts."""


def written(folder, readings):
    path = folder / "power.csv"
    lines = (f"{device},power,{time_s},{value}\n" for device, time_s, value in readings)
    path.write_text("device,kind,t_event,value\n" + "".join(lines))
    return path


def job(query, **parameters):
    return JobSource("mine", "mine.py", f"from gateway.mapreduce import *\njob = {query}", parameters)


def resampled(folder, changes, **parameters):
    path = written(folder, [("heater", MIDNIGHT_S + int(hours * HOUR_S), watts) for hours, watts in changes])
    source = ready_made("resample", {"window": "1d", "how": "integral"} | parameters)
    return [row["value"] for _, row in run_local(source, [path]).rows()]


@pytest.mark.parametrize(
    ("changes", "parameters", "expected"),
    [
        pytest.param(HEATER, {"how": "time_weighted_mean"}, [2000 / 7], id="a heater"),
        pytest.param(
            [(18, 10), (19, 0)], {"how": "time_weighted_mean"}, [10], id="nothing holds before the first"
        ),
        pytest.param([(0, 10), (1, "unavailable"), (3, 0)], {}, [10], id="a marker ends a hold"),
        pytest.param([(0, 10), (2, 10)], {}, [20], id="nothing holds after the last"),
        pytest.param(
            [(0, "off"), (23, "ON"), (26, "unknown"), (27, "off")], {"how": "time_on"}, [1, 2], id="a pump"
        ),
        pytest.param(
            [(0, 100), (23, 105), (25, 107), (26, 1), (27, 3)], {"how": "increase"}, [5, 5], id="a reset"
        ),
        pytest.param([(0, 1000.1), (1, 1000), (2, 1000.3)], {"how": "increase"}, [0.2], id="jitter"),
        *(
            pytest.param(changes, {"how": "increase"}, expected, id=name)
            for name, changes, expected in [
                ("a step counts where it ends", [(0, 100), (1, 101), (49, 160)], [1, 0, 59]),
                ("a reboot", [(0, 100), (1, 105), (2, 0), (3, 106)], [6]),
                ("one low count", [(0, 100), (22, 105), (23, 7), (25, 106)], [5, 1]),
                ("one high count", [(12, 4240), (36, 9250), (60, 4260)], [0, 0, 20]),
                ("one high count of an idle meter", [(0, 7), (1, 7), (2, 99), (3, 7), (4, 7)], [0]),
                ("two low counts are a restart", [(0, 900), (1, 902), (2, 0), (3, 0), (4, 905)], [907]),
                ("a first count of 0", [(0, 0), (25, 9000), (49, 9004)], [0, 9000, 4]),
                ("a cloudburst", [(0, 4.8), (1, 5), (2, 0), (3, 0.2), (4, 5)], [5.2]),
                ("many dropouts", [(n / 400, 0 if n % 2 else 900) for n in range(4001)], [0]),
                (
                    "the yield of each day, with a tiny last step",
                    [(6, 0), (18, 19.99), (19, 20), (30, 0), (31, 0.4), (42, 17), (43, 21), (54, 0)],
                    [20, 21, 0],
                ),
            ]
        ),
        *(
            pytest.param(changes, {"how": "increase", "fill": "linear"} | bounds, expected, id=name)
            for name, changes, bounds, expected in [
                (
                    "spread steps",
                    [(0, 100), (1, 110), (49, 134), (73, 144)],
                    {},
                    [21.5, 12, 121 / 12, 5 / 12],
                ),
                ("spread from the last equal count", [(0, 9), (6, 9), (12, 9), (36, 19)], {}, [5, 5]),
                ("spread past a stray count", [(12, 4240), (36, 9250), (60, 4260)], {}, [5, 10, 5]),
                (
                    "spread beyond both bounds",
                    [(0, 100), (96, 140)],
                    {"since": "2025-01-11T12:00", "until": "2025-01-13"},
                    [5, 10],
                ),
            ]
        ),
        pytest.param(
            [(0, 1), (24, 3), (48, 7), (72, 20)],
            {"how": "increase", "since": "2025-01-11", "until": "2025-01-12"},
            [4],
            id="a meter is read at midnight",
        ),
        pytest.param(
            [(0, 340), (1, 20), (24, 90), (25, 270)], {"how": "mean_direction"}, [0, None], id="a vane"
        ),
        pytest.param(
            [(0, 340), (48, 40)],
            {"how": "mean_direction", "fill": "linear"},
            [340, 10, 40],
            id="a vane turns the short way",
        ),
        pytest.param([(23, 10), (72, 0)], {"gap_max": "3h"}, [10, 20, None, None], id="a value expires"),
        pytest.param([(0, 10), (2, 10)], {"until": "2025-01-12"}, [240, 240], id="the last holds to until"),
        pytest.param(
            [(0, 10)], {"until": "2025-01-12", "gap_max": "3h"}, [30, None], id="it expires before until"
        ),
        pytest.param(
            [(0, 1), (2, 3)],
            {"how": "increase", "until": "2025-01-12"},
            [2, None],
            id="a count does not hold",
        ),
        pytest.param(
            [(22, 4.8), (23, 5), (24, 0), (26, 4.6)],
            {"how": "increase"},
            [0.2, 4.6],
            id="nearly the same rain",
        ),
        pytest.param(
            [(0, "idle"), (6, "Heating"), (8, "unknown"), (9, "cooling"), (10, "on"), (11, "idle")],
            {"how": "time_on", "on": "heating, cooling"},
            [3],
            id="named states",
        ),
        pytest.param([(0, 1), (1, 2), (4, 0)], {"how": "time_on", "on": "2"}, [3], id="a numbered state"),
        pytest.param([(0, 10), (99, 0)], {"until": "2025-01-12"}, [240, 240], id="the log continues"),
        pytest.param([(99, 1)], {"until": "2025-01-12"}, [], id="the log starts after until"),
        pytest.param([(20, 1), (23, 2)], {"interval_start": "2h"}, [4, 2], id="intervals with a gap"),
        pytest.param(
            [(24, 1), (25, 2), (48, 4), (49, 8)],
            {"interval_end": "1h", "since": "2025-01-11", "until": "2025-01-12"},
            [6],
            id="intervals end at the bounds",
        ),
        pytest.param([(0, 1), (0, 2), (1, 0)], {}, [2], id="the largest of one time holds"),
        pytest.param(
            [(0, 1), (9000, 0)],
            {"timezone": "Europe/Berlin", "since": "2025-03-29", "until": "2025-03-31T06:00"},
            [24, 23, 6],
            id="from before since through a short day",
        ),
        pytest.param(
            [(0, 1), (9000, 0)],
            {"timezone": "Europe/Berlin", "since": "2025-10-26", "until": "2025-10-27"},
            [25],
            id="a long day",
        ),
        pytest.param(
            [*HEATER, (48, 5)], {"how": "max", "fill": "previous"}, [2010, 0, 5], id="the last value fills"
        ),
    ],
)
@pytest.mark.parametrize("by_columns", [False, True])
def test_known_answers(tmp_path, monkeypatch, changes, parameters, expected, by_columns):
    if by_columns:
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    assert resampled(tmp_path, changes, **parameters) == expected


@pytest.mark.parametrize(
    ("counts", "message"),
    [
        ([41.2, 48.3, 3.4], "restart from 0: a power at 2025-01-10T02:00:00Z (from 48.3 to 3.4)"),
        ([900, 901, 0, 902], "out of order: a power at 2025-01-10T02:00:00Z (0 between 901 and 902)"),
        ([900, 9010, 902], "out of order: a power at 2025-01-10T01:00:00Z (9010 between 900 and 902)"),
        ([99, 98, 97, 96, 95], "T03:00:00Z (from 97 to 96), ..."),
    ],
)
def test_a_counter_reports_what_is_no_plain_rise(tmp_path, counts, message):
    path = written(tmp_path, [("a", MIDNIGHT_S + hour * HOUR_S, count) for hour, count in enumerate(counts)])
    result = run_local(ready_made("resample", {"how": "increase"}), [path])
    (warning,) = (found for found in task_diagnostics(result) if found.code.startswith("counter-"))
    assert warning.message.endswith(message)


@pytest.mark.parametrize(("fill", "silent_days"), [("empty", [0, 0, 120]), ("linear", [40, 40, 40])])
def test_a_counter_does_not_cover_days_in_which_no_step_ends(tmp_path, fill, silent_days):
    counts = {0: 100, 1: 110, 4: 230, 5: 240}
    path = written(tmp_path, [("a", MIDNIGHT_S + day * 24 * HOUR_S, counts[day]) for day in counts])
    result = run_local(ready_made("resample", {"how": "increase", "window": "1d", "fill": fill}), [path])
    assert [row["value"] for _, row in result.rows()] == [10, *silent_days, 10, None]
    assert [row["coverage"] for _, row in result.rows()] == [1, 0, 0, 1, 1, 0]
    assert [found.code for found in task_diagnostics(result)] == ["partly-covered"]


@pytest.mark.parametrize("fill", ["empty", "linear"])
@pytest.mark.sweep(4)
def test_the_increases_add_up_to_the_last_count_minus_the_first(seed, tmp_path, fill):
    rng = Random(seed)
    readings = []
    for device in "abcdefgh":
        time_s, count = MIDNIGHT_S + 70 * 24 * HOUR_S, 1000  # the clocks change ten days later
        for _ in range(20):
            readings.append((device, time_s, count))
            time_s += rng.choice([1, 23, 24, 25, 47, 170]) * HOUR_S
            count += rng.choice([0, 1, 1, 3, 50])
    parameters = {"how": "increase", "window": "1d", "timezone": "Europe/Berlin", "fill": fill}
    source = ready_made("resample", parameters)
    rows = list(run_local(source, [written(tmp_path, readings)]).rows())
    for device, _, last in readings[19::20]:
        assert sum(row["value"] or 0 for key, row in rows if key[0] == device) == pytest.approx(last - 1000)


@pytest.mark.parametrize(("bounds", "codes"), [({}, ["partly-covered"]), ({"until": "2025-01-11"}, [])])
def test_a_job_without_a_coverage_column_reports_partial_windows(tmp_path, bounds, codes):
    path = written(tmp_path, [("a", MIDNIGHT_S, 0), ("a", MIDNIGHT_S + 18 * HOUR_S, 100)])
    source = job("Observations('power', 'a').window('1d').aggregate(wh=Integral())", **bounds)
    assert [found.code for found in task_diagnostics(run_local(source, [path]))] == codes


def without_strays(numbers):
    kept = numbers[:1]
    for reading, (_, after) in pairwise(numbers[1:]):
        before, count = kept[-1][1], reading[1]
        if before > after or before <= count <= after:
            kept.append(reading)
    return [*kept, numbers[-1]]


def exact_row(changes, start_s, end_s, hold_s, fill):
    integral = covered_s = on_s = 0
    for (time_s, value), (next_s, _) in pairwise([*sorted(changes), (inf, None)]):
        if value == "MM":
            continue
        until_s = min(next_s, end_s, Fraction(time_s) + hold_s)
        held_s = max(0, Fraction(until_s) - Fraction(max(time_s, start_s)))
        integral += Fraction(value) * held_s
        covered_s += held_s
        on_s += held_s if value else 0
    numbers = [(time_s, Fraction(str(value))) for time_s, value in sorted(changes) if value != "MM"]
    numbers = without_strays(numbers)
    changed = [
        (before_s, time_s, after if 0 <= after < before * 9 / 10 else after - before)
        for (before_s, before), (time_s, after) in pairwise(numbers)
    ]
    steps = []
    for before_s, time_s, step in changed:
        if fill == "linear" and step:
            overlap_s = Fraction(min(time_s, end_s)) - Fraction(max(before_s, start_s))
            if overlap_s > 0:
                steps.append(step * overlap_s / (Fraction(time_s) - Fraction(before_s)))
        elif start_s < time_s <= end_s:
            steps.append(step)
    last_s = max(time_s for time_s, _ in changes if time_s < end_s) if covered_s else -inf
    is_counted = covered_s and (numbers[-1][0] >= end_s or last_s > start_s)
    row = {
        "n": sum(start_s <= time_s < end_s for time_s, _ in changes),
        "use": float(sum(steps)) if steps or is_counted else None,
        "share": float(covered_s / HOUR_S),
    }
    if not covered_s:
        return row | {"mean": None, "joules": None, "on": None}
    return row | {"mean": float(integral / covered_s), "joules": float(integral), "on": float(on_s)}


@pytest.mark.parametrize("fill", ["empty", "linear"])
@pytest.mark.sweep(2)
def test_any_splits_and_order_give_the_exact_result(seed, tmp_path, monkeypatch, fill):
    rng, gap_max = Random(seed), [None, 1000][seed % 2]
    since_s, until_s = MIDNIGHT_S + rng.randrange(9 * HOUR_S), MIDNIGHT_S + 20 * HOUR_S + rng.randrange(9999)
    readings = []
    for device in "abc":
        hours = [0, 10, *rng.sample(range(24), 4)]
        for _ in range(60):
            time_s = MIDNIGHT_S + (rng.choice(hours) + rng.random()) * HOUR_S
            number = rng.uniform(-1, 1) * 10.0 ** rng.randrange(-3, 9)
            readings.append((device, time_s, rng.choice([number, number, rng.uniform(80, 100), 0, "MM"])))
    expected = []
    for device in "abc":
        changes = [reading[1:] for reading in readings if reading[0] == device]
        for start_s in range(since_s - since_s % HOUR_S, until_s, HOUR_S):
            bounds_s = max(start_s, since_s), min(start_s + HOUR_S, until_s)
            row = exact_row(changes, *bounds_s, gap_max or inf, fill)
            expected.append(((device, start_s), row))
    windows = f"Observations('power', since={MIDNIGHT_S}).key('device')"
    windows += f".window('1h', gap_max={gap_max}, fill={fill!r})"
    columns = "n=Count(), mean=TimeWeightedMean(), joules=Integral('1s')"
    columns += ", on=TimeOn('1s'), use=Increase(), share=Coverage()"
    source = job(f"{windows}.aggregate({columns})", since=since_s, until=until_s)
    whole = run_local(source, [written(tmp_path, sorted(readings))])
    assert list(whole.rows()) == expected

    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    monkeypatch.setattr(ordered, "BLOCK_POINTS", 3)
    monkeypatch.setattr(ordered, "MEMORY_POINTS_MAX", 4)
    rng.shuffle(readings)
    split = run_local(source, [written(tmp_path, readings)], split_bytes=3000)
    assert (split.data, split.facts.incidents) == (whole.data, whole.facts.incidents)


def test_a_partial_window_is_named_in_the_zone_of_the_rows(tmp_path):
    path = written(tmp_path, [("a", MIDNIGHT_S, 0), ("a", MIDNIGHT_S + 18 * HOUR_S, 100)])
    source = ready_made("resample", {"how": "integral", "window": "1d", "timezone": "Europe/Brussels"})
    (note,) = task_diagnostics(run_local(source, [path]))
    assert "2025-01-10T00:00:00+01:00" in note.message


def test_a_job_over_the_store_reads_the_value_from_before_since(tmp_path):
    stored, scene = observations(1, devices=2), Scene()
    scene.store(stored)
    since_s = max(observation.t_event for observation in stored) + 10
    source = ready_made("resample", {"how": "integral", "since": since_s, "until": since_s + HOUR_S})
    state = scene.finished(scene.submit(source))
    assert state.rows > 0
    expected = sequential(source, stored, tmp_path)
    assert scene.result(state.id).data == expected.data
    assert state.facts.incidents["partial"] == expected.facts.incidents["partial"]


def test_moving_a_job_to_a_zone_moves_its_bounds():
    query = "Observations('t', 'a', since='2025-01-10').window('1d', gap_max=9{}).aggregate(i=Integral())"
    plain, local = (load(job(query.format(zone))) for zone in ("", ", timezone='Asia/Tokyo'"))
    moved = plain.in_zone(plain, "Asia/Tokyo")
    assert moved.source.since_s == MIDNIGHT_S - 9 * HOUR_S - 9
    assert (moved.filling, moved.operator.windows) == (local.filling, local.operator.windows)


@pytest.mark.parametrize(
    ("query", "problem"),
    [
        ("Observations('t').window('1d').aggregate(i=Integral())", "group by 'device'"),
        ("Observations().key('device').window('1d').aggregate(i=Integral())", "group by 'kind'"),
        ("Observations('t', 'a').aggregate(i=Integral())", "needs windows"),
        ("Observations('t', 'a').window('1d', '1h').aggregate(i=Integral())", "without a slide"),
        ("Observations('t', 'a').window('1d').aggregate(i=Integral(0))", "positive duration"),
        ("Observations('t', 'a').window('1d').aggregate(i=Integral())", "in-network .* by time"),
        ("Observations().window('1d', fill='last').aggregate(s=Sum())", "cannot fill s"),
    ],
)
def test_mistakes_are_named(query, problem):
    with pytest.raises(JobFailed, match=problem):
        combinable(job(query))


@pytest.mark.sweep(2)
def test_times_that_end_intervals_equal_times_that_start_them(seed, tmp_path, monkeypatch):
    rng = Random(seed)
    if seed % 2:
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    length_s = rng.choice([900, 1800, 3600])
    steps = sorted(rng.sample(range(100), 90))
    readings = [(MIDNIGHT_S + step * length_s, rng.randrange(99)) for step in steps]
    bounds = {"since": readings[9][0], "until": readings[80][0], "window": "6h"}

    def rows(name, lag_s, **parameters):
        path = written(tmp_path, [("a", time_s + lag_s, value) for time_s, value in readings])
        return list(run_local(ready_made(name, bounds | parameters), [path]).rows())

    end = {"interval_end": f"{length_s}s"}
    assert rows("resample", length_s, **end) == rows("resample", 0)
    assert rows("resample", length_s, how="sum", **end) == rows("resample", 0, how="sum")
    from_starts = rows("resample", 0, how="integral", interval_start=f"{length_s}s")
    assert rows("resample", length_s, how="integral", **end) == from_starts


def test_the_last_value_holds_only_up_to_an_open_window(tmp_path):
    hours = [("dead", 0), ("dead", 2), ("live", 0), ("live", 50)]
    path = written(tmp_path, [(device, MIDNIGHT_S + hour * HOUR_S, 1) for device, hour in hours])
    query = "Observations('power', until='2025-01-13').key('device').window('1d', lateness='1h')"
    result = run_local(job(f"{query}.aggregate(i=Integral())"), [path])
    assert [row["i"] for _, row in result.rows()] == [24, 24, 24, 24]


def test_an_empty_window_covers_the_whole_input(tmp_path):
    path = written(tmp_path, [("a", MIDNIGHT_S, 1), ("a", MIDNIGHT_S + 50 * HOUR_S, 3)])
    result = run_local(ready_made("hourly", {"kind": "power", "window": ""}), [path])
    assert list(result.rows()) == [(("a", "power"), {"n": 2, "mean": 2, "min": 1, "max": 3})]
