"""A table with one plausible meaning is read at once. Otherwise every printed command works when pasted."""

import pickle
import shlex
from pathlib import Path

import pytest

from gateway.mapreduce.inputs.splits import plan_inputs
from gateway.tables.ambiguity import Ambiguous
from tests.launcher import invoke

pytestmark = pytest.mark.integration

A, B, C, D = (f"2025-05-01T1{n}:00Z" for n in range(4))
DAILY = "job run hourly --set window=1d"
DEPTHS = f"time,depth,temperature\n{A},5,1\n{A},9,3\n{B},5,1\n{B},9,3\n"
TWO_PLACES = f"time,lage,temperature\n{A},x,1\n{A},y,3\n{B},x,1\n{B},y,3\n"


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("values.py").write_text(
        "from birdhouse import *\njob = Observations().key('value').aggregate(n=Count())"
    )


def run(command, text):
    Path("my log.csv").write_text(text)
    return paste(f"birdhouse {command} --input 'my log.csv' --out out.csv")


def paste(line):
    Path("out.csv").unlink(missing_ok=True)
    return invoke(shlex.split(line)[1:], catch_exceptions=False)


def answer(result):
    """The first column, with the mean or else the last column."""
    assert result.exit_code == 0, result.output
    header, *rows = (line.split(",") for line in Path("out.csv").read_text().splitlines())
    at = header.index("mean") if "mean" in header else -1
    return {row[0]: float(row[at]) for row in rows}


def sql(kind):
    return f"job sql \"select kind, count(*) from readings where kind = '{kind}' group by kind\""


@pytest.mark.parametrize(
    ("command", "text", "expected"),
    [
        (DAILY, f"time,ellipsoid,temperature\n{A},NA,1\n{B},81.5,2\n{C},NA,3\n", {"my log": 2}),
        (f"{DAILY} --kind temperature", f"#,time,RH,Temp\n1,{A},60,19\n2,{B},61,20\n", {"my log": 19.5}),
        (DAILY, f"#,time,RH,Temp\n1,{A},60,19\n2,{B},61,20\n", {"my log": 19.5}),
        (sql("P2"), f"time,lat,P2\n{A},50.1,4.5\n{B},50.1,5.5\n", {"P2": 2}),
        (
            "job run count --set by=name",
            "name,place\nWren,oak\n\nWren,elm\nRobin,oak\n",
            {"Wren": 2, "Robin": 1},
        ),
        (
            "job run values.py --columns value=chip",
            "time,chip\n" + "".join(f"{A},{chip}\n" for chip in ("31E2", "3100", "5D1F", "6A2B", "0077")),
            {"31E2": 1, "3100": 1, "5D1F": 1, "6A2B": 1, "0077": 1},
        ),
        (f"{DAILY} --set by=lage", TWO_PLACES, {"x": 1, "y": 3}),
    ],
    ids=[
        "ends in id",
        "row number",
        "short kind",
        "heading in SQL",
        "no times",
        "codes",
        "grouped by the job",
    ],
)
def test_one_plausible_meaning_needs_no_question(command, text, expected):
    assert answer(run(command, text)) == expected


def test_a_default_kind_that_the_table_lacks_gives_no_rows_and_a_flag_that_works():
    text = f"time,rain,wind speed\n{A},2,7\n"
    result = run(DAILY, text)
    assert answer(result) == {}
    assert "--set kind=rain" in result.stderr
    assert answer(run(f"{DAILY} --set kind=rain", text)) == {"my log": 2}


@pytest.mark.parametrize(
    ("command", "text", "expected"),
    [
        (DAILY, DEPTHS.replace("depth", '"it\'s a+b, c=d"'), [{"5": 1, "9": 3}, {"my log": 2}]),
        (
            DAILY,
            f"time,tree_id,temperature\n{A},7,1\n{B},7,1\n{C},7,1\n{D},9,5\n",
            [{"7": 1, "9": 5}, {"my log": 2}],
        ),
        (
            f"{DAILY} --columns=device=ort --columns temperature=T",
            f"time,ort,lage,T\n{A},n,x,1\n{A},n,y,3\n",
            [{"n/x": 1, "n/y": 3}, {"n": 2}],
        ),
        (f"{DAILY} --kind temperature", f"time,in,out\n{A},20,5\n", [{"my log": 20}, {"my log": 5}]),
        (DAILY, f"time\ttemperature\n{A}\t1,234\n", [{"my log": 1234}, {"my log": 1.234}]),
        ("job run values.py --shape events", f"time,a,b\n{A},2,7\n", [{"2": 1}, {"7": 1}]),
        (DAILY, f"time,depth,temperature\n{A},5,1\n{A},9,3\n", [{"5": 1, "9": 3}, {"my log": 2}]),
    ],
    ids=[
        "shared instants",
        "identifier",
        "stated device",
        "value",
        "decimal sign",
        "value of an event",
        "found while reading",
    ],
)
def test_every_printed_command_works(command, text, expected):
    asked = run(command, text)
    assert (asked.exit_code, asked.stdout, Path("out.csv").exists()) == (2, "", False)
    commands = [line for line in asked.stderr.splitlines() if line.startswith("  birdhouse ")]
    assert [answer(paste(line)) for line in commands] == expected


@pytest.mark.parametrize("job", ["count --set window=1d", "count --set since=2025-01-01"])
def test_a_job_that_uses_the_time_needs_one(job):
    assert "no column of times" in run(f"job run {job}", "name,size\nWren,1\nRobin,2\n").stderr


def test_a_file_without_motion_is_a_valid_answer():
    result = run("job run busiest", f"time,rain\n{A},2\n")
    assert (result.exit_code, "--set kind=rain" in result.stderr) == (0, True)


def test_look_shows_a_table_without_times():
    Path("a.csv").write_text("name,size\nWren,1\nRobin,2\n")
    assert "events: 2 from 1 device, without times" in paste("birdhouse data look a.csv").stdout


def test_python_gets_the_choices_as_arguments_from_another_process():
    Path("a.csv").write_text(DEPTHS)
    with pytest.raises(Ambiguous, match=r"table=TableOptions\(columns='device=depth'\)") as raised:
        plan_inputs(["a.csv"])
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (str(copy), copy.choices) == (str(raised.value), raised.value.choices)
