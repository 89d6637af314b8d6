"""Rows of several widths, rows of stations that did not report, and the hints about such tables."""

from pathlib import Path

import pytest

from gateway.mapreduce.compute import input_size
from gateway.tables.detecting.row_widths import longer_widths
from tests.birdhouse.cli.table_readers import COUNT_JOB, READERS, count_in, read
from tests.launcher import invoke

pytestmark = pytest.mark.integration

COLUMNS = ("--columns", "t_event=1,temperature=2")


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("logs").mkdir()
    Path("count.py").write_text(COUNT_JOB.format(""))


def time_of(minute):
    return f"2025-05-01 {minute // 60:02}:{minute % 60:02}:00"


def write_station(*last_lines):
    """Write 900 rows without a header. Every sixth has five more cells."""
    lines = [f"{time_of(n)},{n % 7}.5,{n}" + (",8.25,1,2,3,4" if n % 6 == 4 else "") for n in range(900)]
    Path("logs/station.csv").write_text("\n".join([*lines, *last_lines, ""]))


@pytest.mark.parametrize("reader", READERS)
def test_regularly_longer_rows_are_read_but_not_lines_that_ran_together(reader):
    write_station(f"{time_of(900)},1.{time_of(901)},2.5,901")
    result = read(reader, *COLUMNS)
    assert count_in(result) == 900
    assert "line 901" in result.output


@pytest.mark.parametrize("columnar_bytes_min", [0, 1 << 30])
@pytest.mark.parametrize(("column", "expected"), [("temperature=2", "900,3.49"), ("value=4", "150,8.25")])
def test_each_column_has_the_values_of_the_rows_that_reach_it(
    monkeypatch, columnar_bytes_min, column, expected
):
    monkeypatch.setattr(input_size, "COLUMNAR_BYTES_MIN", columnar_bytes_min)
    write_station()
    options = ["--set", "window=1d", "--columns", f"t_event=1,{column}", "--format", "csv"]
    result = invoke(["job", "run", "hourly", "--input", "logs", *options])
    assert f"2025-05-01T00:00:00Z,{expected}" in result.stdout
    assert "warning" not in result.output


def test_a_saved_schema_reads_rows_of_both_widths():
    write_station()
    assert invoke(["data", "look", "logs", *COLUMNS, "--save-schema", "s.toml"]).exit_code == 0
    assert count_in(read("readings", "--schema", "s.toml")) == 900


def test_a_schema_of_the_short_rows_still_fits():
    Path("short.csv").write_text("".join(f"{time_of(n)},{n}.5,{n}\n" for n in range(9)))
    assert invoke(["data", "look", "short.csv", *COLUMNS, "--save-schema", "s.toml"]).exit_code == 0
    write_station()
    assert count_in(read("readings", "--schema", "s.toml")) == 900


@pytest.mark.parametrize(
    ("usual", "longer", "count", "widths"),
    [
        ("2025-05-01 10:00,1.5,7", "2025-05-01 11:00,1.5,7,3", 5, [4]),
        ("1746057600,1.5", "1746057660,1.5,7,3", 5, [4]),
        ("2025-05-01 10:00,1.5,7", "2025-05-01 11:00,1.5,7,3", 3, []),
        ("2025-05-01 10:00,1.5,7", "2025-05-01 11:00,1.5,7,,", 20, []),
        ("2025-05-01 10:00,1.5,7", "2025-05-01 11:00,1.5,72025-05-01 12:00,1.5,7", 20, []),
        ("1746057600,1.5", "1746057660,1.51746057720,1.5", 20, []),
        ("2025-05-01 10:00,21", "2025-05-01 11:00,21,5", 20, []),
        ("2025-05-01 10:00,Oslo,1.5", "2025-05-01 11:00,Bergen, Norway,1.5", 20, []),
    ],
)
def test_only_regular_rows_with_further_cells_widen_a_table(usual, longer, count, widths):
    rows = [line.split(",") for line in [usual] * 100 + [longer] * count]
    assert longer_widths(rows, len(rows[0]), ",") == widths


def test_look_says_how_to_read_the_times_of_a_table_without_a_header():
    write_station()
    output = invoke(["data", "look", "logs"]).output
    assert "events: 900" in output
    assert "--columns value=2" in output
    assert "has times" not in invoke(["data", "look", "logs", "--columns", "t_event=none"]).output


@pytest.mark.parametrize("reader", ["built-in job", "job with functions", "readings", "import"])
def test_rows_without_a_time_have_a_limit_only_if_they_have_a_value(reader):
    options = ["--set", "window=1d", "--set", "sum=temperature"] if reader == "built-in job" else []
    Path("count.py").write_text(COUNT_JOB.format("").replace(", 1)]", ", int(record.t_event > 0))]"))
    silent = "time,note,temperature\n" + f"{time_of(0)},open,1\n" + ",closed,\n" * 150
    Path("logs/beach.csv").write_text(silent)
    result = read(reader, *options)
    assert count_in(result) == 1
    assert "the row has no time" in result.output
    Path("logs/beach.csv").write_text(silent + ",open,2\n" * 101)
    refused = read(reader, *options)
    assert refused.exit_code == 2
    assert "--bad-rows-max 101" in refused.output
    assert "t_event is empty" in refused.output


def test_a_table_whose_rows_have_neither_times_nor_values_gives_a_warning():
    Path("logs/beach.csv").write_text("time,note,temperature\n" + ",closed,\n" * 150)
    assert "skipped 150 records" in invoke(["job", "run", "hourly", "--input", "logs"]).output


def test_the_name_is_offered_as_the_device_and_a_timestamp_is_not():
    rows = (f"beach {n},2025-05-{1 + n // 2:02},{n}.5,2025-06-01T0{n % 2}:00:00\n" for n in range(60))
    Path("logs/beaches.csv").write_text("name,date,temperature,checked_at\n" + "".join(rows))
    result = invoke(["job", "run", "hourly", "--input", "logs"])
    assert result.exit_code == 2
    assert "--columns device=name" in result.output
    assert "device=checked_at" not in result.output


@pytest.mark.parametrize(
    ("headings", "hint"),
    [
        ("BV (Volts),T (deg C)", "did you mean --set kind=t?"),
        ("BV (Volts),W (°F)", "did you mean --set kind=w?"),
        ("X (°C),Y (°C)", "choose another, as with --set kind=x"),
        ("BV (Volts),DO (mg/l)", "choose another, as with --set kind=bv"),
    ],
)
def test_the_hint_names_the_only_column_in_a_unit_of_the_kind(headings, hint):
    Path("logs/lake.csv").write_text(f"time,{headings}\n{time_of(0)},3.5,14.2\n")
    assert hint in invoke(["job", "run", "hourly", "--input", "logs"]).output
