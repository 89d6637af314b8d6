"""A job that cannot give the right answer prints a command that does."""

import re
import shlex

import pytest

from tests.launcher import invoke

pytestmark = pytest.mark.integration


def run(arguments):
    return invoke([*arguments, "--format", "csv"])


def table(tmp_path, heading, cells):
    path = tmp_path / "log.csv"
    rows = [f"2025-05-01T10:{minute:02}Z,{minute + 1},2.5,{cell}\n" for minute, cell in enumerate(cells)]
    path.write_text(f"time,state,power,{heading}\n{''.join(rows)}")
    return str(path)


@pytest.mark.parametrize(
    ("job", "cells", "answers"),
    [
        ("percentiles --set q=95 --set window=1h", [0, 200], [190]),
    ],
)
def test_the_printed_commands_give_the_answers(tmp_path, job, cells, answers):
    refusal = run(["job", "run", *job.split(), "--input", table(tmp_path, "DD", cells), "--set", "value=DD"])
    assert refusal.exit_code == 2
    commands = [shlex.split(line) for line in refusal.stderr.splitlines() if line.startswith("  birdhouse")]
    assert [float(run(command[1:]).stdout.split(",")[-1]) for command in commands] == answers


@pytest.mark.parametrize("heading", ["Windrichting", "Dirección del viento"])
def test_a_direction_in_another_language_needs_no_question(tmp_path, heading):
    path = table(tmp_path, heading, [340, 40])
    assert run(["job", "run", "resample", "--input", path, "--set", f"value={heading}"]).stdout.endswith(
        ",10.0\n"
    )


def test_a_kind_means_the_column_of_that_name(tmp_path):
    path = table(tmp_path, "running", ["true"] * 15 + ["false"] * 16)
    result = run(["job", "run", "resample", "--input", path, "--set", "kind=running", "--set", "how=time_on"])
    assert result.stdout.split(",")[-2] == "0.25"


def test_a_table_without_a_header_gets_its_own_column_numbers(tmp_path):
    path = tmp_path / "soil.csv"
    path.write_text("1;2021.04.07 12:00;4;3.3\n2;2021.04.07 12:15;4;3.2\n")
    assert "--columns value=4" in run(["job", "run", "hourly", "--input", str(path)]).stderr
    result = run(["job", "run", "hourly", "--input", str(path), "--columns", "value=4"])
    assert "2021-04-07T12:00:00Z,2,3.25," in result.stdout


def test_a_table_without_a_header_needs_the_number_of_its_unix_times(tmp_path):
    path = tmp_path / "soil.csv"
    path.write_text("1617796800;3.3\n1617797700;3.2\n")
    assert "--columns t_event=1,value=2" in run(["job", "run", "hourly", "--input", str(path)]).stderr


def test_a_short_name_does_not_join_unknown_units(tmp_path):
    for unit in ("FTU", "XYZ"):
        (tmp_path / f"{unit}.csv").write_text(f"time,Haze ({unit}),temp\n2025-05-01T10:00Z,1,2\n")
    refusal = run(["job", "run", "hourly", "--input", str(tmp_path), "--set", "kind=haze"])
    assert refusal.exit_code == 2
    assert "'Haze (FTU)' and 'Haze (XYZ)'" in refusal.stderr


def test_an_upper_heading_may_be_wider_than_the_lower_one(tmp_path):
    path = tmp_path / "console.txt"
    lines = [
        "                 Temp  Hi Solar",
        "  Date      Time   Out     Rad.",
        "2025-05-01 10:00   8.2      700",
    ]
    path.write_text("\n".join([*lines, "2025-05-01 10:10   8.2      800\n"]))
    result = run(["job", "run", "resample", "--input", str(path), "--set", "value=Hi Solar Rad."])
    assert result.stdout.endswith(",750.0\n")


@pytest.mark.parametrize(
    ("name", "how", "refused"), [("a", "max", False), ("a", "integral", True), ("2025-05-01", "max", True)]
)
def test_a_clock_that_restarts_is_refused_if_it_matters(tmp_path, name, how, refused):
    path = tmp_path / f"{name}.csv"
    path.write_text("time,power\n23:50,1\n00:10,2\n")
    result = run(["job", "run", "resample", "--input", str(path), "--time-format=%H:%M", f"--set=how={how}"])
    assert result.exit_code == (2 if refused else 0)
    assert ("go backwards in line 3" in result.stderr) == refused


def yearless(tmp_path, job, pattern, cells):
    path = tmp_path / "log.csv"
    path.write_text("time,power\n" + "".join(f"{cell},5\n" for cell in cells))
    return run(["job", "run", job, "--input", str(path), "--time-format", pattern])


@pytest.mark.parametrize(
    ("pattern", "cells", "days"),
    [
        ("%d.%m. %H:%M from 2023-01", ["01.05. 10:00", "02.05. 10:00"], ["2023-05-01", "2023-05-02"]),
        ("%b %d %H:%M from 2023-12", ["Dec 31 23:00", "Feb 29 01:00"], ["2023-12-31", "2024-02-29"]),
        ("%b %d %H:%M from 2023-12", ["Jan  1 01:00", "Dec 31 23:00"], ["2023-12-31", "2024-01-01"]),
        ("%j %H:%M from 2023-01", ["059 10:00", "060 10:00"], ["2023-02-28", "2023-03-01"]),
        ("%d %H:%M", ["03 10:00", "04 10:00"], ["1900-01-03", "1900-01-04"]),
    ],
)
def test_windows_are_in_the_stated_year_or_in_1900(tmp_path, pattern, cells, days):
    result = yearless(tmp_path, "resample", pattern, cells)
    assert ("warning[year-guessed]" in result.stderr) == ("from" not in pattern)
    dates = re.findall(r"\d{4}-\d\d-\d\d", result.stdout)
    assert [dates[0], dates[-1]] == days


def test_dates_that_do_not_fit_the_first_month_get_a_warning(tmp_path):
    result = yearless(tmp_path, "resample", "%b %d %H:%M from 2023-01", ["Dec 31 23:00", "Jan 01 23:00"])
    assert result.exit_code == 0
    assert "dates start again" in result.stderr


def test_a_saved_schema_does_not_make_an_assumed_leap_year_a_stated_one(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "log.csv").write_text("Month,Date,Time,temperature\nFeb,29,10:00,5\n")
    look = invoke(["data", "look", "log.csv", "--save-schema", "log.toml"])
    assert "read as in 1904" in look.stderr
    result = run(["job", "run", "hourly", "--input", "log.csv", "--schema", "log.toml"])
    assert "1904-02-29T10:00" in result.stdout
    assert "--time-format '%b %d %H:%M from YYYY-MM'" in result.stderr


def test_a_job_by_hour_of_the_day_needs_no_year(tmp_path):
    job = tmp_path / "hours.py"
    job.write_text(
        "from gateway.mapreduce import Observations\n"
        "job = Observations().map(lambda r: [(int(r.t_event // 3600 % 24), r.value)], lambda k, v: sum(v))"
    )
    result = yearless(tmp_path, str(job), "%b %d %H:%M", ["Dec 31 23:00", "Jan 01 23:00"])
    assert result.stdout.endswith("23,10\n")
    assert "read as in 1900" in result.stderr
    look = ["data", "look", str(tmp_path / "log.csv"), "--time-format", "%b %d %H:%M"]
    assert "read as in 1900" in invoke(look).output


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("job sql 'select hour(time), month(time) from readings' --input", "10,5"),
        ("job sql 'select hour(time), month(time) from source' --timezone Europe/Berlin --input", "10,5"),
        ("job sql 'select year(time) from readings' --input", "1900"),
        ("job sql 'select count(*) from readings' --since 2024-01-01 --input", "0"),
        ("job run nearest --set left=power --set right=light --input", "0.0"),
    ],
)
def test_a_missing_year_gets_one_warning(tmp_path, monkeypatch, command, expected):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "log.csv").write_text("time,power,light\nMay 01 10:00,5,7\n")
    result = run([*shlex.split(command), "log.csv", "--time-format", "%b %d %H:%M"])
    assert result.stdout.endswith(f"{expected}\n"), result.output
    assert result.stderr.count("--time-format '%b %d %H:%M from YYYY-MM'") == 1


def test_the_hint_for_compass_points_gives_their_mean(tmp_path):
    path = tmp_path / "log.csv"
    path.write_text("time,DD,T\n2024-01-01 10:00,N,3\n2024-01-01 10:10,E,4\n")
    table = ["--input", str(path), "--set", "value=DD"]
    hint = re.search(
        r"use the job (\w+) with (--set) (\w+=\w+)", run(["job", "run", "hourly", *table]).stderr
    )
    assert run(["job", "run", *hint.groups(), *table]).stdout.endswith(",2,45.0\n")
