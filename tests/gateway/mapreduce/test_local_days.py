"""Days follow the offset that all times of the input have, and several offsets lead to a question."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import duckdb
import pytest

from gateway.mapreduce import Observations, Sum
from gateway.mapreduce.api import job_runs
from gateway.mapreduce.compute import input_size
from gateway.sql.job_sql import run_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.detecting.time_zones import zones_in
from gateway.tables.options import TableOptions
from gateway.tables.schema_saving import common_schema
from tests.gateway.tables.layouts import layout_of

pytestmark = pytest.mark.smoke

RAIN = [("2025-03-01T12:00:00", 1), ("2025-03-02T00:10:00", 4), ("2025-03-02T12:00:00", 8)]
"""East of Greenwich, the second reading is on 1 March in UTC."""
LOCAL_DAYS = [1, 12]
UTC_DAYS = [5, 8]
DAILY_SQL = "select sum({}) from {} group by {} order by min(time)"
JOB_FILE = """
from birdhouse import Observations, Sum
job = Observations({bounds}).key("device"){window}.aggregate(rain=Sum())
"""


def written(folder: Path, notation: str, zones: list[str], readings=RAIN) -> Path:
    rows = [(time, zone, rain) for (time, rain), zone in zip(readings, zones, strict=True)]
    path = folder / ("rain.jsonl" if notation == "jsonl" else "rain.csv")
    if notation == "jsonl":
        lines = [json.dumps({"time": time + zone, "rain": rain}) for time, zone, rain in rows]
    elif notation == "column":
        lines = ["time,tz,rain", *(f"{time},{zone},{rain}" for time, zone, rain in rows)]
    elif notation == "heading":
        lines = [f"time (GMT{zones[0]}),rain", *(f"{time},{rain}" for time, _, rain in rows)]
    elif notation == "quoted":
        lines = ["site,rain,time", *(f'"a, b",{rain},"{time}{zone}"\r' for time, zone, rain in rows)]
    elif notation == "blanks":
        lines = ["rain time", *(f"{rain:6}  {time}{zone}" for time, zone, rain in rows)]
    else:
        lines = ["time,rain", *(f"{time}{zone},{rain}" for time, zone, rain in rows)]
    path.write_text("\n".join(lines) + "\n")
    if notation == "parquet":
        duckdb.read_csv(str(path), dtype={"time": "VARCHAR"}).write_parquet(str(folder / "rain.parquet"))
        return folder / "rain.parquet"
    return path


def run(path, job="resample", table=None, **parameters):
    if job == "resample":
        parameters = {"how": "sum", "window": "1d"} | parameters
    return job_runs.run(job_runs.source_of(job, parameters, table), "local", [path])


def sums(outcome):
    return [row[-1] for row in outcome.result.table().rows]


def about_zones(outcome):
    return [found.code for found in outcome.diagnostics if found.code in ("local-days", "utc-windows")]


@pytest.mark.parametrize("offset", ["+10:00", "+05:30"])
@pytest.mark.parametrize("notation", ["cells", "quoted", "jsonl", "parquet", "column", "heading"])
def test_days_follow_the_one_offset(tmp_path, notation, offset):
    outcome = run(written(tmp_path, notation, [offset] * 3))
    assert sums(outcome) == LOCAL_DAYS
    assert outcome.result.table().rows[0][2] == f"2025-03-01T00:00:00{offset}"
    assert about_zones(outcome) == ["local-days"]


def test_the_columnar_path_has_the_same_days(tmp_path, monkeypatch):
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    assert sums(run(written(tmp_path, "cells", ["+05:30"] * 3))) == LOCAL_DAYS


@pytest.mark.parametrize("notation", ["cells", "column", "heading"])
def test_a_saved_schema_keeps_the_local_days(tmp_path, notation):
    path = written(tmp_path, notation, ["+10:00"] * 3)
    schema = common_schema({path: layout_of(path, TableOptions())}, TableOptions())
    assert sums(run(path, table=TableOptions(schema=schema.toml()))) == LOCAL_DAYS


def test_a_named_zone_is_one_zone_across_a_clock_change(tmp_path):
    readings = [("2025-03-29 12:00:00", 1), ("2025-03-30 00:10:00", 4), ("2025-03-31 00:10:00", 8)]
    assert sums(run(written(tmp_path, "column", ["Europe/Berlin"] * 3, readings))) == [1, 4, 8]


@pytest.mark.parametrize("choice", [{"table": TableOptions(timezone="UTC")}, {"timezone": "UTC"}])
def test_a_stated_zone_wins(tmp_path, choice):
    outcome = run(written(tmp_path, "cells", ["+10:00"] * 3), **choice)
    assert (sums(outcome), about_zones(outcome)) == (UTC_DAYS, [])


@pytest.mark.parametrize(
    ("bounds", "window", "expected", "codes"),
    [
        ("", '.window("1d")', LOCAL_DAYS, ["local-days"]),
        ("", '.window("1d", timezone="UTC")', UTC_DAYS, []),
        ("", '.window("2d", "1d")', [5, 13, 8], ["utc-windows"]),
        ("", '.window("20min", "10min")', [1, 1, 4, 4, 8, 8], ["local-days"]),
        ("", '.window("14min", "7min")', [1, 1, 4, 4, 8, 8], ["utc-windows"]),
        ('since="2025-03-02"', "", [12], ["local-days"]),
        ('since="2025-03-02T00:00Z"', '.window("1d")', [8], ["local-days"]),
    ],
)
def test_a_job_file_follows_the_offset_unless_it_names_a_zone(tmp_path, bounds, window, expected, codes):
    job = tmp_path / "daily.py"
    job.write_text(JOB_FILE.format(bounds=bounds, window=window))
    path = written(tmp_path, "cells", ["+10:00"] * 3)
    outcome = run(path, job)
    assert (sums(outcome), about_zones(outcome)) == (expected, codes)
    assert sums(run(path, job, TableOptions(timezone="+10:00"))) == expected


def test_a_job_object_and_its_added_bound_follow_the_offset(tmp_path):
    path = written(tmp_path, "cells", ["+10:00"] * 3)
    by_device = Observations().key("device")
    assert sums(run(path, by_device.window("1d").aggregate(rain=Sum()))) == LOCAL_DAYS
    assert sums(run(path, by_device.aggregate(rain=Sum()), since="2025-03-02")) == [12]


@pytest.mark.parametrize("notation", ["cells", "jsonl", "column"])
def test_several_offsets_lead_to_a_question_whose_answers_work(tmp_path, notation):
    path = written(tmp_path, notation, ["+01:00", "+01:00", "+02:00"])
    with pytest.raises(Ambiguous, match="several zones") as question:
        run(path)
    answers = {c.options.timezone: sums(run(path, table=c.options)) for c in question.value.choices}
    assert answers == {"UTC": UTC_DAYS, "UTC+01:00": LOCAL_DAYS, "UTC+02:00": LOCAL_DAYS}


def test_several_offsets_matter_only_if_they_move_a_window_or_a_bound(tmp_path):
    path = written(tmp_path, "cells", ["+01:00", "+01:00", "+02:00"])
    assert [sum(filter(None, sums(run(path, window=window)))) for window in ("10min", "1h")] == [13, 13]
    assert sum(filter(None, sums(run(path, window="1h", since="2025-03-02T00:00Z")))) == 8
    for parameters in ({"window": "2h"}, {"window": "1w"}, {"window": "1h", "since": "2025-03-02"}):
        with pytest.raises(Ambiguous, match="several zones"):
            run(path, **parameters)


def test_several_offsets_that_would_move_sliding_windows_lead_to_a_question(tmp_path):
    path = written(tmp_path, "cells", ["+01:00", "+01:00", "+02:00"])

    def sliding(size, slide):
        return Observations().key("device").window(size, slide).aggregate(rain=Sum())

    for size, slide in [("2h", "1h"), ("200ms", "100ms")]:
        assert run(path, sliding(size, slide)).result.records == 3
    with pytest.raises(Ambiguous, match="sliding windows can only follow UTC") as question:
        run(path, sliding("2d", "1d"))
    (choice,) = question.value.choices
    assert sums(run(path, sliding("2d", "1d"), choice.options)) == [5, 13, 8]


@pytest.mark.parametrize(
    ("left", "right", "local", "in_utc"),
    [
        ({"since": "2025-03-02"}, {}, [(4, 4), (8, 8)], [(8, 8)]),
        ({}, {"until": "2025-03-02"}, [(1, 1), (4, 1), (8, 1)], [(1, 1), (4, 4), (8, 4)]),
    ],
)
def test_the_bounds_of_a_join_follow_the_offset(tmp_path, left, right, local, in_utc):
    job = Observations(**left).key("device").join(Observations(**right))

    def pairs(outcome):
        return [(row["left"], row["right"]) for _, row in outcome.result.rows()]

    path = written(tmp_path, "cells", ["+10:00"] * 3)
    outcome = run(path, job)
    assert (pairs(outcome), about_zones(outcome)) == (local, ["local-days"])
    assert pairs(run(path, job, TableOptions(timezone="+10:00"))) == local
    assert pairs(run(path, job, TableOptions(timezone="UTC"))) == in_utc
    with pytest.raises(Ambiguous, match="several zones"):
        run(written(tmp_path, "cells", ["+01:00", "+01:00", "+02:00"]), job)


@pytest.mark.parametrize("place", [20_000, -1])
@pytest.mark.parametrize(("usual", "zone"), [("+01:00", "UTC+01:00"), ("Z", "UTC")])
@pytest.mark.parametrize("notation", ["cells", "quoted", "blanks", "jsonl", "parquet", "column"])
def test_one_other_offset_is_found_anywhere(tmp_path, notation, usual, zone, place):
    start = datetime(2025, 1, 1, tzinfo=UTC)
    readings = [(f"{start + timedelta(minutes=n):%Y-%m-%dT%H:%M:%S}", n % 7) for n in range(30_000)]
    zones = [usual] * len(readings)
    zones[place] = "+02:00"
    path = written(tmp_path, notation, zones, readings)
    assert sorted(zones_in(path, layout_of(path, TableOptions()))) == [zone, "UTC+02:00"]


@pytest.mark.parametrize("offset", ["+10:00", "+05:30"])
@pytest.mark.parametrize("day", ["time::date", "date_trunc('day', time)"])
@pytest.mark.parametrize(("value", "view"), [("rain", "source"), ("value", "readings")])
def test_sql_has_the_same_days(tmp_path, value, view, day, offset):
    path = written(tmp_path, "cells", [offset] * 3)
    query = DAILY_SQL.format(value, view, day)
    outcome = run_sql(query, [path], TableOptions())
    assert (sums(outcome), about_zones(outcome)) == (LOCAL_DAYS, ["local-days"])
    assert sums(run_sql(query, [path], TableOptions(), since="2025-03-02")) == [12]
    assert sums(run_sql(query, [path], TableOptions(timezone="UTC"))) == UTC_DAYS


def test_sql_warns_of_daily_buckets_and_its_hint_works(tmp_path):
    path = written(tmp_path, "cells", ["+05:30"] * 3)

    def bucketed(arguments):
        outcome = run_sql(
            DAILY_SQL.format("rain", "source", f"time_bucket({arguments})"), [path], TableOptions()
        )
        return sums(outcome), about_zones(outcome)

    assert bucketed("interval '1 day', time") == (UTC_DAYS, ["utc-windows"])
    assert bucketed("interval '1 day', time, 'GMT+05:30'") == (LOCAL_DAYS, ["local-days"])
    assert bucketed("interval '10 minutes', time") == ([1, 4, 8], ["local-days"])


def test_sql_asks_about_several_offsets_only_if_it_uses_days(tmp_path):
    path = written(tmp_path, "cells", ["+01:00", "+01:00", "+02:00"])
    total = "select sum(rain) from source"
    assert sums(run_sql(total, [path], TableOptions())) == [13]
    for rest, since in [
        ("group by time::date", None),
        ("where time > '2025-03-02'", None),
        ("", "2025-03-02"),
    ]:
        with pytest.raises(Ambiguous, match="several zones"):
            run_sql(f"{total} {rest}", [path], TableOptions(), since=since)
