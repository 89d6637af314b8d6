"""Interval ends, columns of zones, zeros and restarts give one result from a file and from the store."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from gateway.mapreduce.api import job_runs
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import JobSource, with_table
from gateway.sql import job_sql
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.columns.headings import kind_and_unit
from gateway.tables.options import TableOptions
from gateway.tables.schema_saving import common_schema
from tests.gateway.imports.client.list_store import Store
from tests.gateway.mapreduce.scene import IMPORT
from tests.gateway.tables.layouts import layout_of
from underlay.errors import InputError

pytestmark = pytest.mark.integration

ENDS = (
    "Interval End,kWh\n2025-06-01T12:00Z,1\n2025-06-02T00:00Z,2\n2025-06-02T12:00Z,4\n2025-06-03T00:00Z,8\n"
)
DAILY_SUM = {"how": "sum", "window": "1d"}
DAILY_INTEGRAL = {"how": "integral", "window": "1d"}


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def written(text, name="t.csv"):
    Path(name).write_text(text)
    return Path(name)


def column(result, name):
    return [row[name] for _, row in sorted(result.rows(), key=lambda pair: pair[0])]


def over_files(source, *paths):
    return job_runs.run(source, "local", paths)


def stored(*paths):
    store = Store()
    for path in paths:
        store.add(path)
    return store


def on_every_route(source, text, name):
    """A column of the result, which must be the same from the file and from the store."""
    path = written(text)
    outcome = over_files(source, path)
    assert not [found for found in outcome.diagnostics if found.severity == "warning"]
    cells = column(outcome.result, name)
    assert column(stored(path).result(source), name) == cells
    return cells


@pytest.mark.parametrize(
    ("source", "text", "sums"),
    [
        (ready_made("resample", DAILY_SUM), ENDS, [3, 12]),
        (ready_made("resample", DAILY_SUM), ENDS.replace("\n", ",note\n"), [3, 12]),
        (ready_made("resample", DAILY_SUM | {"since": "2025-06-02", "until": "2025-06-03"}), ENDS, [12]),
        (ready_made("resample", DAILY_SUM | {"interval_start": "12h"}), ENDS, [1, 6, 8]),
        (ready_made("resample", DAILY_SUM), ENDS.replace("Interval End", "time"), [1, 6, 8]),
        (
            ready_made("resample", DAILY_SUM),
            "Interval End,kWh\n2025-06-01T00:29:59Z,1\n2025-06-01T23:59:59Z,2\n",
            [3],
        ),
        (
            JobSource(
                "own",
                "own.py",
                IMPORT + "job = Observations().key('device').window('1d').aggregate(value=Sum())",
            ),
            ENDS,
            [3, 12],
        ),
    ],
    ids=["ends", "further column", "bounds", "stated as starts", "plain times", "last seconds", "job file"],
)
def test_a_sum_counts_a_reading_in_the_window_in_which_its_interval_ends(source, text, sums):
    assert on_every_route(source, text, "value") == sums


def test_an_integral_takes_the_length_of_intervals_from_the_file_and_leaves_a_missing_row_uncovered():
    text = ENDS + "2025-06-04T00:00Z,1\n"
    outcome = over_files(ready_made("resample", DAILY_INTEGRAL), written(text))
    assert column(outcome.result, "value") == [36, 144, 12]
    assert column(outcome.result, "coverage") == [1, 1, 0.5]
    assert "times-end-intervals" in [found.code for found in outcome.diagnostics]


@pytest.mark.parametrize(
    ("settings", "text", "length"),
    [
        (DAILY_SUM, "Period End,kWh\n2025-06-01,1\n2025-06-02,2\n", "1d"),
        (DAILY_INTEGRAL, ENDS + "2025-06-03T05:00Z,1\n", "720min"),
    ],
    ids=["dates", "irregular"],
)
def test_unclear_intervals_stop_the_job(settings, text, length):
    source, path = ready_made("resample", settings), written(text)
    with pytest.raises(Ambiguous) as caught:
        over_files(source, path)
    assert [choice.parameters for choice in caught.value.choices] == [
        {"interval_end": length},
        {"interval_start": length},
    ]
    with pytest.raises(BadFile, match="interval_end=LENGTH"):
        stored(path).result(source)


def test_a_job_stops_if_only_some_of_its_times_end_intervals():
    paths = written(ENDS), written("time,rain\n2025-06-02T00:00Z,5\n", "gauge.csv")
    source, store = ready_made("resample", DAILY_SUM), stored(*paths)
    with pytest.raises(BadFile, match="not those of gauge"):
        over_files(source, *paths)
    with pytest.raises(JobFailed, match="not those of gauge rain"):
        store.result(source)
    for kind, sums in [("kwh", [3, 12]), ("rain", [5])]:
        source = ready_made("resample", DAILY_SUM | {"kind": kind})
        assert (
            column(over_files(source, *paths).result, "value")
            == column(store.result(source), "value")
            == sums
        )


def hourly(first_hour, last_hour):
    """A load of 1 kW on June 1, of 2 kW on June 2, and of 3 kW at the midnight after it."""
    hours = range(first_hour, last_hour + 1)
    return ["time,load (kW)\n", *(f"2025-06-0{1 + n // 24}T{n % 24:02}:00,{1 + n // 24}\n" for n in hours)]


TOA5 = (
    "TOA5,mast,CR1000\nTIMESTAMP,RECORD,Rain\nTS,RN,mm\n,,Tot\n"
    "2025-06-01 23:45:00,0,1\n2025-06-02 00:00:00,1,2\n2025-06-02 00:15:00,2,4\n"
)
WHOLE_DAYS = "".join(hourly(1, 48))


@pytest.mark.parametrize(
    ("settings", "text", "values"),
    [
        (DAILY_SUM, WHOLE_DAYS, [23, 48, 3]),
        (DAILY_INTEGRAL, WHOLE_DAYS, [23, 48, None]),
        (DAILY_SUM | {"interval_end": "1h"}, WHOLE_DAYS, [25, 49]),
        (DAILY_SUM, TOA5, [3, 4]),
        (DAILY_INTEGRAL, TOA5, [0.75, 1]),
        ({"how": "mean", "window": "1d"}, TOA5, [1, 3]),
        (DAILY_SUM, TOA5.replace("Tot", "Smp"), [1, 6]),
    ],
    ids=["sum to midnight", "integral to midnight", "stated", "Tot", "Tot integral", "Tot mean", "Smp"],
)
def test_times_end_intervals_only_if_the_format_or_an_option_says_so(settings, text, values):
    source = ready_made("resample", settings)
    assert on_every_route(source, text, "value") == values


@pytest.mark.parametrize("phase", ["A", "B", "C", "L1"])
@pytest.mark.parametrize("name", ["Active energy", "Active energy Wh ({})"])
def test_a_phase_is_no_unit(phase, name):
    text = f"time,Active energy Wh ({phase}),Returned energy Wh ({phase})\n2025-06-01T12:00Z,30,1\n"
    source = ready_made("resample", DAILY_SUM | {"value": name.format(phase)})
    assert on_every_route(source, text, "value") == [30]
    field, _ = layout_of(written(text), TableOptions()).fields
    assert (field.name, field.unit) == (f"active_energy_{phase.lower()}", "Wh")


@pytest.mark.parametrize(
    ("heading", "kind", "unit"),
    [
        ("Current (A)", "current", "A"),
        ("Temp (C)", "temp", "C"),
        ("Phase A (V)", "phase_a", "V"),
        ("Line L1 (A)", "line_l1", "A"),
        ("Temp 2 m (C)", "temp_2_m", "C"),
        ("Wind 10 m (m/s)", "wind_10_m", "m/s"),
        ("Current A (A)", "current_a", "A"),
        ("Motor W (A)", "motor_w", "A"),
        ("Pump 3 kW (A)", "pump_3_kw", "A"),
        ("Temp MW (C)", "temp_mw", "C"),
        ("Current A (C)", "current_c", "A"),
        ("Voltage (V) (A)", "voltage_a", "V"),
    ],
)
def test_brackets_hold_the_unit_unless_they_hold_a_phase_after_a_unit(heading, kind, unit):
    assert kind_and_unit(heading) == (kind, unit)


@pytest.mark.parametrize(
    ("heading", "cells", "sums"),
    [
        ("Account", ["000001234567890"] * 2, [3]),
        ("Contador", ["000001234567890"] * 2, [2469135780, 3]),
        ("Contador", ["000001234567890", "000001234567891"], [2469135781, 3]),
    ],
    ids=["account", "constant", "rising"],
)
def test_padded_digits_are_readings_unless_the_heading_names_an_identifier(heading, cells, sums):
    text = f"{heading},time,load\n{cells[0]},2025-06-01T12:00Z,1\n{cells[1]},2025-06-01T13:00Z,2\n"
    assert on_every_route(ready_made("resample", DAILY_SUM), text, "value") == sums


def test_an_executor_never_reads_ends_as_starts():
    with pytest.raises(BadFile, match="interval_end=LENGTH"):
        run_local(ready_made("resample", DAILY_SUM), [written(ENDS)])


def hours_utc(text, **options):
    """The hour of each reading, which must be the same in `readings` and in a job."""
    path, table = written(text), TableOptions(**options)
    rows = job_sql.run_sql("select t_event from readings order by 1", [path], table).result.table().rows
    result = over_files(with_table(ready_made("hourly"), table), path).result
    assert sorted(key[-1] for key, _ in result.rows()) == [time_s for (time_s,) in rows]
    return [time_s // 3600 % 24 for (time_s,) in rows]


@pytest.mark.parametrize(
    ("heading", "rows", "hours"),
    [
        ("time,timezone", ["2025-01-05 10:00,America/Denver", "2025-07-05 10:00,America/Denver"], [17, 16]),
        ("time,timezone", ["2025-01-05 10:00,America/Denver", "2025-01-06 10:00,Europe/Berlin"], [17, 9]),
        ("time,timezone", [f"2025-11-02 0{hour}:00,America/Denver" for hour in (0, 1, 1, 2)], [6, 7, 8, 9]),
        ("datetime,tz_cd", ["2025-11-02 01:00,EDT", "2025-11-02 01:00,EST"], [5, 6]),
        ("date,time,utc_offset", ["25.01.2025,10:00,+02:00"], [8]),
        ("time,utc_offset", ["2025-01-05T10:00:00,-7"], [17]),
        ("time,timezone", ["2025-01-05T10:00Z,America/Denver"], [10]),
        ("time_utc,timezone", ["2025-01-05 10:00,America/Denver"], [10]),
        ("time,timezone", ["1736071200,America/Denver"], [10]),
        ("date,timezone", ["2025-01-05,America/Denver"], [0]),
        ("time,timezone", ["2025-01-05 10:00,"], [10]),
        ("Time (LST),note", ["2025-01-05 10:00,"], [10]),
    ],
)
def test_a_column_of_zones_applies_to_times_of_day_without_a_zone(heading, rows, hours):
    text = f"{heading},temperature\n" + "".join(f"{row},{at}.5\n" for at, row in enumerate(rows))
    assert hours_utc(text) == hours


ZONED = "time,timezone,temperature\n2025-01-05 10:00,America/Denver,2\n"


def test_a_column_of_zones_applies_to_source_and_to_an_import_and_yields_to_the_option():
    path, query = written(ZONED), "select time, timezone from source"
    expected = (("2025-01-05T10:00:00-07:00", "America/Denver"),)
    assert job_sql.run_sql(query, [path], TableOptions()).result.table().rows == expected
    assert [record.t_event for record in stored(path).records if record.kind == "temperature"] == [1736096400]
    assert hours_utc(ZONED, timezone="UTC") == [10]


@pytest.mark.parametrize("row", ["2025-01-05 11:00,Mountain,3", "2025-01-05 11:00,,3"])
def test_an_unknown_or_missing_zone_stops_the_job(row):
    with pytest.raises(InputError, match="'timezone' has an empty or unknown zone"):
        hours_utc(f"{ZONED}{row}\n")


@pytest.mark.parametrize("zone", ["", "Mountain", "XYZ", "America/Nowhere", "n/a"])
def test_an_unknown_or_missing_zone_beyond_the_sample_is_a_bad_row(zone):
    times = [datetime.fromtimestamp(1736071200 + 60 * at, UTC) for at in range(30_000)]
    rows = [f"{time:%F %T},{zone if at == 20_011 else 'America/Denver'},2\n" for at, time in enumerate(times)]
    path = written("time,timezone,temperature\n" + "".join(rows))
    schema = common_schema({path: layout_of(path, TableOptions())}, TableOptions()).toml()
    for table in (TableOptions(), TableOptions(schema=schema)):
        outcome = over_files(with_table(ready_made("hourly"), table), path)
        assert (sum(column(outcome.result, "n")), outcome.result.bad_records) == (29_999, 1)
        assert "ambiguous-timezone" not in [found.code for found in outcome.diagnostics]
    for query in ("select count(t_event) from readings", "select count(time) from source"):
        assert job_sql.run_sql(query, [path], TableOptions()).result.table().rows == ((29_999,),)
    assert sum(record.kind == "temperature" for record in stored(path).records) == 29_999


@pytest.mark.parametrize("rows", [4, 30_000])
def test_zero_is_no_event(rows):
    text = "time,motion\n" + "".join(f"{1748736000 + at / 10},{2 * (at == 1)}\n" for at in range(rows))
    assert on_every_route(ready_made("motion"), text, "events") == [1]
    assert on_every_route(ready_made("busiest"), text, "busiest") == [[["t", 1]]]


def test_off_is_no_event():
    states = enumerate(["off", "on", "OFF"])
    text = "time,kind,value\n" + "".join(f"2025-06-01T0{hour}:00Z,motion,{state}\n" for hour, state in states)
    assert column(over_files(ready_made("busiest"), written(text)).result, "busiest") == [[["t", 1]]]


@pytest.mark.parametrize(
    ("numbers", "missing", "repeated", "restarts"),
    [
        ([*range(1, 41), *range(71, 101), *range(1, 101)], 30, 0, True),
        ([253, 255, 0, 2], 2, 0, True),
        ([*range(1, 21), 1, 1, *range(3, 41), 1], 1, 1, True),
        ([1, 3, 2, 4], 0, 0, False),
        ([*range(1, 41), 3, 4, 41], 0, 2, False),
        ([1, *range(3, 41), 2, 41], 0, 0, False),
        ([1, 2, 4, 5, 1, 2, 3, 4, 5], 1, 0, True),
        ([1, 2, 1, 2, 1, 2, 3], 0, 0, True),
        ([0, 1, 0, 1, 2], 0, 0, True),
        ([3, 4, 5, 1, 2, 3, 4], 0, 0, True),
        ([3, 1, 2, 4], 0, 0, False),
        ([2, 1, 3], 0, 0, False),
        ([1, 2, 1, 3], 0, 1, False),
    ],
    ids=[
        *("reboot", "wrap", "two reboots", "swapped", "sent again", "late", "from 5", "from 2", "from 1"),
        *("to a new number", "two are late", "the first is late", "the first is sent again"),
    ],
)
def test_gaps_counts_between_restarts(numbers, missing, repeated, restarts):
    text = "device,time,sequence,temperature\n" + "".join(
        f"a,{1748736000 + at},{n},20\n" for at, n in enumerate(numbers)
    )
    source = ready_made("gaps")
    [counts] = on_every_route(source, text, "numbers")
    assert (counts["missing"], counts["repeated"]) == (missing, repeated)
    assert (
        "counter-restart" in [found.code for found in over_files(source, Path("t.csv")).diagnostics]
    ) == restarts
    assert column(run_local(source, [Path("t.csv")], split_bytes=500), "numbers") == [counts]


@pytest.mark.parametrize(
    "time", ["17092512{}0000000000", "17092512{}0000", "17092512{}0", "2024-03-01T00:0{}:00Z"]
)
def test_measurements_from_the_influx_shell_do_not_merge(time):
    def export(name, *measurements, start=0):
        rows = (f"{each},{time.format(at)},shed,2{at}\n" for at, each in enumerate(measurements, start))
        return written("name,time,device,value\n" + "".join(rows), name)

    source = ready_made("hourly", {"kind": "value"})
    first = export("a.csv", "temperature")
    assert column(over_files(source, first, export("b.csv", "temperature", start=1)).result, "n") == [2]
    with pytest.raises(Ambiguous, match="shed value has name"):
        over_files(source, first, export("b.csv", "humidity", start=1))
    both = over_files(source, export("c.csv", "temperature", "temperature", "humidity", "humidity"))
    assert column(both.result, "n") == [2, 2]
