"""Ordinary files with unusual times or without a header are read without a needless stop."""

import shlex
from pathlib import Path

import pytest

from tests.launcher import invoke

pytestmark = pytest.mark.integration

START_S = 1_748_736_000


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def hourly(lines, *options):
    Path("a.csv").write_text("\n".join([*lines, ""]))
    return invoke(["job", "run", "hourly", "--input", "a.csv", "--format", "csv", *options])


def rows_of(result):
    assert result.exit_code == 0, result.output
    return result.stdout.split()[1:]


def offered_commands(result):
    assert result.exit_code == 2
    return [shlex.split(line)[1:] for line in result.output.splitlines() if line.startswith("  birdhouse ")]


@pytest.mark.parametrize("rate_hz", [2, 50])
@pytest.mark.parametrize("options", [[], ["--columns", "t_event=Date+Clock"]])
def test_a_date_and_a_clock_are_the_time_beside_fractions_of_a_second(rate_hz, options):
    rows = [
        f"2025-06-01,10:00:{n // rate_hz:02},{n % rate_hz / rate_hz},{n % 5},{n % 2 + 0.5}"
        for n in range(10 * rate_hz)
    ]
    result = hourly(["Date,Clock,Time,Ax,Az", *rows], "--set", "value=Az", *options)
    assert rows_of(result) == [f"a,az,2025-06-01T10:00:00Z,{10 * rate_hz},1.0,0.5,1.5"]


def test_seconds_are_the_time_beside_the_constant_start_of_a_recording():
    rows = [f"2025-06-01,10:00:00,{n / 2},20" for n in range(20)]
    assert "time from 'Time';" in hourly(["Date,Start,Time,temperature", *rows]).output


@pytest.mark.parametrize(("heading", "cell"), [("tilt", "0.{}5"), ("tilt", "-{}"), ("tilt (mm)", "{}")])
def test_measurements_are_not_offered_as_devices(heading, cell):
    rows = [f"{START_S + n // 2},{cell.format(n % 5)},{n % 2}" for n in range(40)]
    result = hourly([f"time,{heading},temperature", *rows])
    assert rows_of(result) == ["a,temperature,2025-06-01T00:00:00Z,40,0.5,0,1"]
    assert "device=" not in result.output


def test_the_depths_of_a_probe_are_offered_as_devices():
    rows = [f"{START_S + n // 2},{n % 2 + 0.5},{n % 2}" for n in range(40)]
    by_depth = offered_commands(hourly(["time,tiefe,temperature", *rows]))[0]
    assert [row.split(",")[0] for row in rows_of(invoke(by_depth))] == ["0.5", "1.5"]


@pytest.mark.parametrize(
    ("options", "kind"),
    [
        (["--set", "value=2"], "2"),
        (["--columns", "value=2"], "2"),
        (["--columns", "value=2", "--set", "kind=co2"], "co2"),
    ],
)
def test_a_numbered_column_is_not_called_temperature(options, kind):
    result = hourly(["2025-06-01T00:00Z,420", "2025-06-01T00:20Z,430"], *options)
    assert rows_of(result) == [f"a,{kind},2025-06-01T00:00:00Z,2,425.0,420,430"]


@pytest.mark.parametrize("date", ["13 06 2025", "06 13 2025", "2025 06 13"])
def test_blanks_may_separate_the_parts_of_a_date(date):
    result = hourly(["time,temperature", f"{date} 05:00,15", f"{date} 05:30,17"])
    assert rows_of(result) == ["a,temperature,2025-06-13T05:00:00Z,2,16.0,15,17"]


def test_an_open_order_of_day_and_month_between_blanks_is_a_question():
    commands = offered_commands(hourly(["time,temperature", "01 06 2025 05:00,15"]))
    days = [rows_of(invoke(command))[0].split(",")[2][:10] for command in commands]
    assert days == ["2025-06-01", "2025-01-06"]
