"""Small tables with a misleading time, unit or direction, and results that were worked out by hand."""

from datetime import UTC, datetime

import pytest

from gateway.mapreduce.api import job_runs
from gateway.mapreduce.compute import input_size
from gateway.mapreduce.model.job import with_table
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.detecting.styles import grouped
from gateway.tables.opening.blocks import BLOCK_BYTES
from gateway.tables.options import TableOptions

pytestmark = pytest.mark.integration


@pytest.fixture
def files(tmp_path):
    def write(*texts):
        paths = [tmp_path / f"site{letter}.csv" for letter in "ab"[: len(texts)]]
        for path, text in zip(paths, texts, strict=True):
            path.write_text(text.replace(";", "\n"))
        return paths

    return write


def run(job, paths, **parameters):
    return job_runs.run(job_runs.source_of(job, parameters), "local", paths)


def column(outcome, name):
    table = outcome.result.table()
    return [row[table.columns.index(name)] for row in table.rows]


def warnings(outcome):
    return {found.code: found for found in outcome.diagnostics if found.severity == "warning"}


@pytest.mark.parametrize(("offset", "warns"), [("+01:00", False), ("+02:00", True)])
def test_only_other_instants_are_an_ambiguity(files, offset, warns):
    rows = ";".join(f"2024-03-05T10:{m}0Z,{m},2024-03-05T11:{m}0{offset},5{m}" for m in range(3))
    outcome = run("hourly", files(f"time,temperature,local,humidity;{rows}"))
    assert ("ambiguous-time" in warnings(outcome)) == warns


def answers(job, paths, **parameters):
    """The outcome of each choice that the job offers when it stops."""
    with pytest.raises(Ambiguous) as stop:
        run(job, paths, **parameters)
    source = job_runs.source_of(job, parameters)
    return [job_runs.run(with_table(source, choice.options), "local", paths) for choice in stop.value.choices]


def hours(outcome):
    return [datetime.fromisoformat(window).astimezone(UTC).hour for window in column(outcome, "window")]


@pytest.mark.parametrize(
    "header",
    [
        "time1,rain,time2,wind",
        'Time,Rain,Time,"Wind, top (m/s)"',
        "time_a,rain,time_b,wind",
        "timeA,rain,timeB,wind",
        "Rain time,Rain,Wind time,Wind",
        "time_rain,Rain (mm),time_wind,Wind (km/h)",
    ],
)
def test_a_channel_with_its_own_times_stops_only_the_jobs_that_read_it(files, header):
    paths = files(f"{header};2025-05-14T10:00Z,1,2025-05-14T14:00Z,7;2025-05-14T11:00Z,2,2025-05-14T15:00Z,8")
    assert hours(run("hourly", paths, kind="rain")) == [10, 11]
    results = [(hours(outcome), column(outcome, "mean")) for outcome in answers("hourly", paths, kind="*")]
    assert results == [([10, 11], [1, 2]), ([14, 15], [7, 8]), ([10, 11, 10, 11], [1, 2, 7, 8])]


@pytest.mark.parametrize(
    "header",
    [
        "created_at,rain,updated_at,wind",
        "start,rain,end,wind",
        "start_time,start_level,end_time,end_level",
        "time,rain,received_at,wind",
        "time,rain,local time,wind",
        "time,rain,sunrise,wind",
        "time,rain,gust time,gust",
    ],
)
def test_a_second_time_with_another_meaning_stops_no_job(files, header):
    paths = files(f"{header};2025-05-14T10:00Z,1,2025-05-14T14:00Z,7;2025-05-14T11:00Z,2,2025-05-14T15:00Z,8")
    assert hours(run("hourly", paths, kind="*")) == [10, 11, 10, 11]


def test_channels_with_equal_times_are_read_together(files):
    paths = files("time1,rain,time2,wind;2025-05-14T10:00Z,1,2025-05-14T10:00Z,7")
    assert column(run("hourly", paths, kind="*"), "mean") == [1, 7]


def test_a_time_without_the_offset_of_the_others_stops_a_job(files):
    paths = files("time,temperature;2025-05-14T10:00+02:00,10;2025-05-14T11:00,20")
    assert [hours(outcome) for outcome in answers("hourly", paths)] == [[8, 9], [8, 11]]


def test_a_time_without_a_zone_among_utc_times_is_utc(files):
    paths = files("time,temperature;2025-05-14T10:00Z,10;2025-05-14T11:00,20")
    assert hours(run("hourly", paths)) == [10, 11]


@pytest.mark.parametrize("columnar", [False, True])
@pytest.mark.parametrize(
    ("parameters", "directions", "speeds"),
    [
        ({}, [None, None, None, 90], [210, None, 180, 90]),
        ({"fill": "linear"}, [None, None, None, 90], [210, 195, 180, 90]),
        ({"how": "time_weighted_mean"}, [None] * 4, [210, 220, 180, None]),
    ],
)
def test_a_plain_mean_of_several_directions_is_empty(
    files, monkeypatch, columnar, parameters, directions, speeds
):
    if columnar:
        monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", 0)
    degrees = {"00:00": 200, "00:30": 220, "02:00": 350, "02:30": 10, "03:00": 90}
    rows = ";".join(f"2025-05-01T{clock}Z,{value},{value}" for clock, value in degrees.items())
    outcome = run("resample", files(f"time,wind_direction,wind_speed;{rows}"), **parameters)
    assert column(outcome, "value") == [*directions, *speeds]
    assert "left empty" in warnings(outcome)["suspect-series"].message


@pytest.mark.parametrize(("zone", "names_option"), [("", True), ("Z", False)])
def test_a_repeated_hour_may_need_a_zone(files, zone, names_option):
    rows = ";".join(f"2024-10-27 0{hour}:00{zone},{n}" for n, hour in enumerate([1, 2, 2, 3]))
    outcome = run("resample", files(f"time,power;{rows}"), how="integral", window="1d")
    (hint,) = (found.hint for found in warnings(outcome).values() if "two values" in found.message)
    assert "the largest value holds" in hint
    assert ("--timezone" in hint) == names_option


ROOM = "time,Temperature_Fahrenheit,Relative_Humidity;2025-10-01T00:00Z,70,50;2025-10-01T00:30Z,72,52"


def test_an_empty_result_has_all_columns(files):
    paths = files(ROOM)
    assert (
        run("hourly", paths, kind="rain").result.table().columns
        == run("hourly", paths).result.table().columns
    )


def test_an_empty_result_does_not_name_the_column_of_a_structure(files, tmp_path):
    job = tmp_path / "job.py"
    query = "Observations('rain').key('device').aggregate(n=Count(), range=MinMax())"
    job.write_text(f"from birdhouse import *\njob = {query}")
    assert run(str(job), files(ROOM)).result.table().columns == ("device", "n")  # not range.min and range.max


def test_many_files_of_several_blocks_are_grouped_by_the_style_of_all_their_rows(tmp_path):
    rows = "2025-05-01T00:00Z;20\n" * (BLOCK_BYTES // 20)
    paths = [tmp_path / f"{n}.csv" for n in range(18)]
    for n, path in enumerate(paths):
        late_row = "2025-05-01T00:00Z;20,5\n" if n == 7 else ""
        path.write_text(f"time;temperature\n{rows}{late_row}2025-05-01T00:00Z;21\n")
    ((usual, with_comma),) = grouped(paths, TableOptions())
    assert (len(usual.paths), with_comma.paths) == (17, [paths[7]])


@pytest.mark.parametrize(
    "text",
    [
        "Time,Value,Value;2025-05-14T10:00Z,1,7",
        "Time,Value (°C),value (%);2025-05-14T10:00Z,1,7",
        "Time,Reading,Reading;2025-05-14T10:00Z,1,7",
        "Time,Value,Time,Value;2025-05-14T10:00Z,1,2025-05-14T10:00Z,7",
        "Time,Value,Value;2025-05-14T10:00Z,1,7;Time,Value,Value,Note;2025-05-14T10:30Z,1,7,ok",
    ],
)
def test_each_column_with_the_heading_of_the_value_is_a_kind(files, text):
    assert column(run("hourly", files(text), kind="*"), "mean") == [1, 7]


@pytest.mark.parametrize(
    ("text", "results"),
    [
        (
            "Time,Value,Time,Value;2025-05-14T10:00Z,1,2025-05-14T14:00Z,7",
            [([10], [1]), ([14], [7]), ([10, 10], [1, 7])],
        ),
        (
            "time1,value1,time2,value2;2025-05-14T10:00Z,1,2025-05-14T14:00Z,7",
            [([10], [1]), ([14], [7]), ([10, 10], [1, 7])],
        ),
        ("time,kind,value,value;2025-05-14T10:00Z,rain,1,7", [([10], [1]), ([10], [7])]),
        (
            "time,kind,value,time,kind,value;2025-05-14T10:00Z,rain,1,2025-05-14T14:00Z,wind,7",
            [([10], [1]), ([14], [7])],
        ),
    ],
)
def test_repeated_values_that_do_not_fit_one_table_stop_a_job(files, text, results):
    outcomes = answers("hourly", files(text), kind="*")
    assert [(hours(outcome), column(outcome, "mean")) for outcome in outcomes] == results


def test_each_repeated_value_goes_with_its_own_device(files):
    outcomes = answers("hourly", files("time,device,value,device,value;2025-05-14T10:00Z,a,1,b,7"), kind="*")
    results = [(column(outcome, "device"), column(outcome, "mean")) for outcome in outcomes]
    assert results == [(["a"], [1]), (["b"], [7])]


@pytest.mark.parametrize(
    ("rows", "mean", "is_cut"),
    [
        (["21.5,50", "21.5,50", "21.5,50", "2"], 21.5, True),
        (["21.5,50", "21.5,50", "21.5,50", "2\0\0"], 21.5, True),
        (["21.5,50", "21.5,50", "21.5,50", "2,50"], 16.625, False),
        (["21.5,50", "21.5,50", "21.5,50", "2,"], 16.625, False),
        (["21.5", "21.5,50", "21.5", "2"], 16.625, False),
        (["21.5", "2"], 11.75, False),
    ],
)
def test_a_short_last_row_without_a_line_end_is_bad_unless_such_rows_are_usual(files, rows, mean, is_cut):
    lines = [f"2025-05-14T10:0{minute}Z,{row}" for minute, row in enumerate(rows)]
    outcome = run("hourly", files(";".join(["time,temperature,humidity", *lines])))
    assert column(outcome, "mean") == [mean]
    assert ("bad-records" in warnings(outcome)) == is_cut
