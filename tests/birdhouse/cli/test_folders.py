"""A folder is one data set, for every command that reads one."""

import gzip
from pathlib import Path

import pandas as pd
import polars as pl
import pytest

from birdhouse import TableOptions
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.sql.job_sql import run_sql
from gateway.tables import rules
from gateway.tables.causes import once_per_cause
from tests.launcher import invoke
from underlay.errors import InputError

pytestmark = pytest.mark.integration

DAY = "time,temperature\n2025-05-14T06:00Z,14\n2025-05-14T18:00Z,20\n"
READERS = {
    "job": ["job", "run", "hourly", "--input"],
    "readings": ["job", "sql", "select device, avg(value) from readings group by 1", "--input"],
    "source": ["job", "sql", "select count(*) from source", "--input"],
    "look": ["data", "look"],
    "import": ["import", "--dry-run"],
}
every_reader = pytest.mark.parametrize("reader", READERS)


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("days").mkdir()


def write(files):
    for name, content in files.items():
        Path("days", name).write_bytes(content if isinstance(content, bytes) else content.encode())


def read(reader, *options):
    return invoke([*READERS[reader], "days", *options])


def job_rows(job, **parameters):
    outcome = run(source_of(job, parameters, TableOptions(device="box")), "local", ["days"])
    return list(map(tuple, outcome.result.table().rows))


def sql_rows(query, since=None, **options):
    return list(
        map(tuple, run_sql(query, ["days"], TableOptions(**options), since=since).result.table().rows)
    )


def daily_means():
    return [(str(day)[:10], mean) for *_, day, _count, mean in job_rows("resample", window="1d")]


def write_empty_days():
    write(
        {
            "0-bytes.csv": "",
            "bom.csv": "\ufeff\r\n",
            "utf16.csv": "\r\n".encode("utf-16"),
            "spreadsheet.csv": ",,\r\n;;\r\n",
            "packed.csv.gz": gzip.compress(b'""\n'),
            "words.csv": "No data\n",
            "null.json": "null",
        }
    )
    pd.Series(dtype=float).to_csv("days/series.csv")
    for name, frame in {
        "bare": pd.DataFrame(),
        "headed": pd.DataFrame(columns=["time", "temperature"]),
    }.items():
        frame.to_csv(f"days/{name}.csv")
        frame.to_csv(f"days/{name}-no-index.csv", index=False)
        pl.DataFrame(schema=list(frame.columns)).write_parquet(f"days/{name}-1.parquet")
        frame.to_excel(f"days/{name}-2.xlsx")
        frame.to_json(f"days/{name}-3.jsonl", orient="records", lines=True)
        for orient in ("columns", "records", "split", "table"):
            frame.to_json(f"days/{name}-{orient}.json", orient=orient)


@every_reader
def test_days_without_rows_are_skipped_without_a_warning(reader):
    write({"log.csv": DAY})
    write_empty_days()
    result = read(reader, "--strict")
    assert result.exit_code == 0, result.output


@pytest.mark.parametrize(
    "rows", ["time,species\n2025-05-14T06:00Z,Wren\n", "species,ring\nWren,left\n", "species\nWren\n"]
)
def test_days_without_rows_add_nothing_to_a_count(rows):
    write({"log.csv": rows})
    write_empty_days()
    assert job_rows("count", by="species") == [("Wren", 1)]
    assert sql_rows("select count(*) from source") == [(1,)]


@pytest.mark.parametrize(
    ("name", "morning", "evening"),
    [
        ("2025-05-{}.csv", "06:00:00", "18:00:00"),
        ("oak_202505{}_060000.csv", "6:00", "18:00"),
        ("202505{}060000.csv", "06:00:00.250", "18:00:00.5"),
        ("log {}.05.2025.csv", "6:00 AM", "6:00 PM"),
        ("2025-5-{}.csv", "06:00:00+02:00", "18:00:00+02:00"),
    ],
)
def test_times_of_day_get_the_date_in_the_name(name, morning, evening):
    write({name.format(day): f"time,temperature\n{morning},{day}\n{evening},20\n" for day in (14, 15)})
    write({"today.csv": "time,temperature\n"})
    assert daily_means() == [("2025-05-14", 17), ("2025-05-15", 17.5)]


def write_dated_days():
    write({f"2025-05-{day}.csv": f"time,temperature\n06:00,{day}\n18:00,20\n" for day in (14, 15)})


@every_reader
def test_a_date_from_the_name_is_stated_once(reader):
    write_dated_days()
    result = read(reader, "--device", "box")
    assert result.exit_code == 0, result.output
    assert result.output.count("assumption[date-from-name]") == 1


@pytest.mark.parametrize("name", ["1.csv", "today.csv", "2025-05-16_2025-05-17.csv"])
def test_a_file_without_any_date_is_refused_by_name(name):
    write_dated_days()
    write({name: "time,temperature\n06:00,16\n18:00,20\n"})
    with pytest.raises(InputError, match=rf"{name}: neither the times nor the file's name have a date"):
        daily_means()


def test_source_keeps_times_of_day_as_text_unless_their_format_is_stated():
    write_dated_days()
    morning = "select count(*) n from source where time < '12:00'"
    assert sql_rows(morning) == [(2,)]
    assert sql_rows(morning, since="2025-05-15") == [(1,)]
    assert sql_rows("select distinct day(time) from source order by 1", time_format="%H:%M") == [(14,), (15,)]


@every_reader
def test_a_defect_of_all_files_is_one_warning_with_a_count(reader):
    for day in range(11, 15):
        rows = [f"2025-05-{day}T0{hour}:00Z,{day}.5,60" for hour in range(3)]
        rows += [f'2025-05-{day}T04:00Z,1,"60', f"2025-05-{day}T05:00Z,1,60", f'2025-05-{day}T06:00Z,1,60"']
        write({f"card{day}.csv": "\n".join(["time,temperature,humidity", *rows, ""])})
    output = read(reader).output
    assert output.count("warning[malformed-row]") == 1
    assert "found in 4 files, such as" in output


def test_different_findings_and_remedies_stay_apart():
    def finding(file, message, hint="", key=""):
        return rules.DATA_SKIPPED(message, hint, key=key, subjects=[file])

    merged = once_per_cause(
        [
            finding("a", "line 1"),
            finding("a", "line 2"),
            finding("b", "line 2"),
            finding("c", "line 3"),
            finding("d", "line 1", hint="Choose a sheet."),
            finding("e", "line 1", key="rain"),
        ]
    )
    assert [(cause.message, cause.subjects) for cause in merged] == [
        ("found in 2 files, such as a: line 1", ("a", "c")),
        ("line 2", ("a", "b")),
        ("line 1", ("d",)),
        ("line 1", ("e",)),
    ]


@pytest.mark.parametrize("bad_rows", [1, 200])
@pytest.mark.parametrize("rows_per_day", [300, 1440], ids=["by rows", "by columns"])
def test_a_bad_record_is_named_with_its_file(rows_per_day, bad_rows):
    for day in range(11, 15):
        lines = ["time,device,temperature"]
        for minute in range(rows_per_day):
            value = "ERR" if day == 13 and 20 <= minute < 20 + bad_rows else minute % 7 + 0.5
            lines.append(f"2025-05-{day}T{minute // 60:02}:{minute % 60:02}Z,box,{value}")
        write({f"log-{day}.csv": "\n".join(lines) + "\n"})
    assert "box in line 22 of log-13.csv" in read("job").output


def write_exports(heading, sensors, parts):
    for n, sensor in enumerate(sensors):
        for part, steps in enumerate(parts):
            rows = "".join(f"{sensor},{1746086400 + 600 * step},{n + step}.5\n" for step in steps)
            write({f"export-{n}-{part}.csv": f"{heading},time,temperature\n{rows}"})


@pytest.mark.parametrize("reader", ["job", "readings", "look", "import"])
def test_files_that_became_devices_get_the_option_for_their_column(reader):
    write_exports("id", [4711, 4712], [range(3), range(3, 6)])
    assert read(reader).output.count("use --columns device=id.") == 1
    assert "files-as-devices" not in read(reader, "--device", "{file}").output


@pytest.mark.parametrize(
    ("heading", "sensors", "is_offered"),
    [("label", ["oak", "ash"], True), ("firmware", ["beta", "beta"], False), ("height", [3, 4], False)],
)
def test_only_identifiers_and_differing_words_may_name_devices(heading, sensors, is_offered):
    write_exports(heading, sensors, [range(3)])
    assert ("files-as-devices" in read("look").output) == is_offered


@pytest.mark.parametrize(("heading", "is_offered"), [("Device_Number", True), ("Battery", False)])
def test_one_file_that_became_a_device_gets_the_column_of_the_others(heading, is_offered):
    log = f"time,{heading},Event,Pellet_Count\n2025-05-14T06:00Z,3,Poke,0\n2025-05-14T07:00Z,3,Pellet,1\n"
    write({"log.csv": log})
    assert "files-as-devices" not in read("look").output
    write({"air.csv": "time,Device_Number,temperature\n2025-05-15T06:00Z,3,14.5\n"})
    output = " ".join(invoke(["job", "run", "count", "--input", "days"]).output.split())
    assert ("one file is read as the device 'log'" in output) == is_offered
    assert ("--columns device=Device_Number." in output) == is_offered


@pytest.mark.parametrize("cells", ["temperature|14.5", "species|robin"], ids=["readings", "events"])
@pytest.mark.parametrize("missing", ["", "NA"])
def test_look_skips_a_row_without_a_time_as_an_import_does(cells, missing):
    heading, value = cells.split("|")
    write({"log.csv": f"time,device,{heading}\n2025-05-14T06:00Z,box,{value}\n{missing},box,{value}\n"})
    output = read("look").output
    assert "rows skipped: 1" in output
    assert "1970" not in output
    assert "1 bad row" in read("import").output


@pytest.mark.parametrize(("separator", "inner"), [(",", ";"), (",", "|"), (",", "\t"), (";", ",")])
def test_a_sign_inside_cells_of_many_lines_is_not_the_separator(separator, inner):
    description = "\n".join([f"sand{inner} grass{inner} a pier"] * 12)
    beaches = pd.DataFrame({"beach": ["north", "south", "north"], "description": description})
    write({"beaches.csv": beaches.to_csv(sep=separator, index=False)})
    assert job_rows("count", by="beach") == [("north", 2), ("south", 1)]


def test_the_hint_about_a_guessed_kind_keeps_the_rows():
    write({"log.csv": DAY.replace("temperature", "value")})
    assert "--set kind=NAME" in " ".join(read("job").output.split())
    assert "2 records, 2 rows" in read("job", "--set", "kind=pulse").output


def test_the_question_about_overlapping_files_offers_their_column():
    write_exports("id", [4711, 4712], [range(4), range(2, 6)])
    assert "--columns device=id" in read("import").output


def test_only_a_file_that_lacks_the_kind_is_reported_as_unused():
    write_exports("id", [4711, 4712], [range(4), range(2, 6), range(2)])
    assert read("job", "--columns", "device=id").output.count("no-matching-records") == 0
    write({f"rain-{part}.csv": "id,time,rain\n4713,1746086400,2\n" for part in (1, 2)})
    assert "no reading from rain-1.csv, rain-2.csv;" in read("job", "--columns", "device=id").output
