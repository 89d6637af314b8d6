"""A job that cannot give the right answer prints a command that does."""

import re
import shlex
from itertools import accumulate
from random import Random

import pytest
from typer.testing import CliRunner

from birdhouse.cli import app
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.output.unnamed_directions import wraps_around

pytestmark = pytest.mark.integration


def run(arguments):
    return CliRunner().invoke(app, [*arguments, "--format", "csv"])


def table(tmp_path, heading, cells):
    path = tmp_path / "log.csv"
    rows = [f"2025-05-01T10:{minute:02}Z,{minute + 1},2.5,{cell}\n" for minute, cell in enumerate(cells)]
    path.write_text(f"time,state,power,{heading}\n{''.join(rows)}")
    return str(path)


@pytest.mark.parametrize(
    ("job", "cells", "answers"),
    [
        ("hourly", [340, 40], [10, 190]),
        ("hourly", ["NW", "---", "E"], [22.5]),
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
    assert "t_event=2,value=4" in run(["job", "run", "hourly", "--input", str(path)]).stderr


@pytest.mark.parametrize("name", ["har_dir", "harDir", "heading"])
def test_a_suggestive_name_needs_no_crossing_of_north(name):
    series = ([90, 100, 250], [1, 2, 1], [90, 700])
    assert [wraps_around(name, [values]) for values in series] == [True, False, False]


def test_only_a_vane_wraps_around():
    rng = Random(1)
    walk = list(accumulate(rng.gauss(0, 20) for _ in range(2000)))
    series = {
        "vane": [value % 360 for value in walk],
        "light": [abs(value % 720 - 360) for value in walk],
        "noise": [rng.uniform(0, 360) for _ in walk],
        "load": [rng.choice([5, 5, 350, 350, rng.uniform(5, 350)]) for _ in walk],
        "counter": [7 * step % 360 for step in range(2000)],
    }
    assert [name for name, values in series.items() if wraps_around("x", [values])] == ["vane"]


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


@pytest.mark.parametrize(("job", "column"), [("hourly", "mean"), ("resample", "value")])
@pytest.mark.parametrize(
    ("kind", "cells", "mean"),
    [("mast_dir", [340, 20], None), ("rad_dir", [340, 20], 180), ("dir", [1, 2], 1.5)],
)
def test_a_series_that_was_not_sampled_is_judged_by_its_row(tmp_path, job, column, kind, cells, mean):
    result = run_local(ready_made(job, {"kind": kind}), [tmp_path / table(tmp_path, kind, cells)])
    assert [row[column] for _, row in result.rows()] == [mean]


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
        ("%d.%m. %H:%M", ["01.05. 10:00", "02.05. 10:00"], ["2023-05-01", "2023-05-02"]),
        ("%b %d %H:%M", ["Dec 31 23:00", "Feb 29 01:00"], ["2023-12-31", "2024-02-29"]),
        ("%b %d %H:%M from 2023-01", ["Jan  1 01:00", "Dec 31 23:00"], ["2023-12-31", "2024-01-01"]),
        ("%j %H:%M", ["059 10:00", "060 10:00"], ["2023-02-28", "2023-03-01"]),
        ("%d %H:%M", ["03 10:00", "04 10:00"], ["2023-01-03", "2023-01-04"]),
    ],
)
def test_windows_ask_for_a_missing_year(tmp_path, pattern, cells, days):
    refusal = yearless(tmp_path, "resample", pattern, cells)
    assert refusal.exit_code == 2
    command = next(line for line in refusal.stderr.splitlines() if line.startswith("  birdhouse"))
    result = run(shlex.split(re.sub(r"from \d{4}", "from 2023", command))[1:])
    dates = re.findall(r"\d{4}-\d\d-\d\d", result.stdout)
    assert [dates[0], dates[-1]] == days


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
    assert "read as in 1900" in CliRunner().invoke(app, look).output


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("job sql 'select hour(time), month(time) from readings' --input", "10,5"),
        ("job sql 'select hour(time), month(time) from source' --timezone Europe/Berlin --input", "10,5"),
        ("job run count --input", ",1"),
        ("job sql 'select dayname(time) from readings' --input", None),
        ("job sql 'select count(*) from source where isodow(time) > 5' --input", None),
        ("job sql 'select count(*) from readings' --since 2024-01-01 --until 2024-12-01 --input", None),
        ("job sql 'select count(*) from readings where isodow(time) = 3' --input", None),
        ("job sql 'select count(*) from readings where year(time) = 2023' --input", None),
        ("job sql 'select count(*) from source where year(time) = year(now())' --input", None),
        ("job run weekdays.py --input", None),
        ("job run count --set since=2024-01-01 --input", None),
        ("job run nearest --set left=power --set right=light --input", None),
        ("job run join --set events=power --set readings=light --input", None),
    ],
)
def test_only_a_result_that_depends_on_the_year_asks_for_it(tmp_path, monkeypatch, command, expected):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "log.csv").write_text("time,power,light\nMay 01 10:00,5,7\n")
    (tmp_path / "weekdays.py").write_text(
        "from gateway.mapreduce import Observations\n"
        "job = Observations('power').map(lambda r: [(r.t_event // 86400 % 7, 1)], lambda k, v: sum(v))"
    )
    result = run([*shlex.split(command), "log.csv", "--time-format", "%b %d %H:%M"])
    if expected:
        assert result.stdout.endswith(f"{expected}\n"), result.output
        return
    assert result.exit_code == 2
    assert "the times have no year" in result.stderr
    offered = next(line for line in result.stderr.splitlines() if line.startswith("  birdhouse"))
    assert run(shlex.split(re.sub(r"from \d{4}", "from 2024", offered))[1:]).exit_code == 0
