"""`birdhouse job sql` agrees with SQLite, and written results keep their types and their summary."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from random import Random

import duckdb
import pytest

from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.sql.export import export_source
from gateway.sql.database import open_database, run_query
from gateway.sql.readings import readings_of_export
from gateway.sql.stored_source import source_of_store
from gateway.sql.usage import QueryUsage
from tests.gateway.mapreduce.scene import Scene, observations
from tests.launcher import invoke

AUTUMN = """device;kind;t_event;value
=a;temperature;2024-10-27T02:30+02:00;1,0
=a;temperature;2024-10-27T02:30+01:00;2,0
=a;temperature;;3,0
"""
BERLIN = ("--timezone", "Europe/Berlin")


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("r.csv").write_text(AUTUMN)


def job(*arguments):
    return invoke(["job", *arguments, "--input", "r.csv"])


def rows(query, *options):
    done = job("sql", query, "--format", "jsonl", *options)
    assert done.exit_code == 0, done.output
    return [tuple(json.loads(line).values()) for line in done.stdout.splitlines()]


def read(query):
    with duckdb.connect() as connection:
        return connection.execute(query).fetchall()


def test_a_query_over_two_equal_files_agrees_with_sqlite():
    rng = Random(1)
    names = ("007", "屋顶", "крыша", "سطح")
    readings = [
        (rng.choice(names), "t", rng.randrange(10**6), rng.randrange(999) / 4 if n % 9 else None, n % 7)
        for n in range(12_000)
    ]
    readings.append(("007", "t", 5, 1.0, 7.5))
    lines = "".join(",".join(map(str, row)).replace("None", "") + "\n" for row in readings)
    for name in ("r.csv", "copy.csv"):
        Path(name).write_text("device,kind,t_event,value,in/out\n" + lines)
    query = """select device, count(*), count(value), sum(value), max("in/out"), min(t_event)
               from readings group by device order by device desc"""
    with closing(sqlite3.connect(":memory:")) as other:
        other.execute('create table readings (device, kind, t_event, value, "in/out")')
        other.executemany("insert into readings values (?, ?, ?, ?, ?)", readings)  # the copy counts once
        assert rows(query, "--input", "copy.csv") == other.execute(query).fetchall()


def test_a_snapshot_has_every_stored_observation():
    stored = observations(1, devices=4)
    scene = Scene()
    scene.store(stored)
    exported = scene.result(scene.finished(scene.submit(export_source(Selection()))).id)
    with open_database() as (database, folder):
        readings_of_export(database, folder, exported)
        result = run_query(
            database, "select device, sequence, kind, t_event, t_gen from readings order by all", exported
        )
        source_of_store(database, folder, exported, (), QueryUsage("from source"), "")
        assert database.sql("select count(*), count(celsius) from source").fetchall() == [
            (len(stored), sum(o.kind == "temperature" for o in stored))
        ]
    assert list(result.table().rows) == sorted(
        (o.id.device, o.id.sequence, o.kind, o.t_event, o.t_gen) for o in stored
    )


def test_values_of_all_types_and_equal_names_are_returned():
    query = "select time, time::date, 1.5 a, [1, null] a, interval 1 day, true from readings"
    assert rows(query, *BERLIN, "--since", "2024-10-27T01:00Z") == [
        ("2024-10-27T02:30:00+01:00", "2024-10-27", 1.5, [1, None], "1 day", True)
    ]


def test_a_query_that_names_its_own_file_needs_no_gateway():
    Path("readings.csv").write_text("a,b\n1,2\n")
    arguments = ["job", "sql", "select b from 'readings.csv'", "--format", "csv", "--at", "none"]
    assert invoke(arguments).stdout == "b\n2\n"


def test_a_pivot_needs_no_list_of_values():
    assert rows("pivot readings on kind using sum(value) group by device") == [("=a", 3.0)]


def test_csv_has_a_header_without_rows_and_no_formulas():
    assert job("sql", "select device from readings limit 1", "--format", "csv").stdout == "device\n'=a\n"
    assert job("sql", "select device from readings limit 0", "--format", "csv").stdout == "device\n"


@pytest.mark.integration
@pytest.mark.parametrize(
    "command",
    [("run", "hourly"), ("sql", "select time_bucket('1 hour', time) as window, value as max from readings")],
)
def test_parquet_keeps_instants_types_warnings_and_the_checksum(command):
    done = job(*command, *BERLIN, "--out", "o.parquet")
    assert "window TIMESTAMPTZ" in done.stderr
    assert read("""select epoch("window"), typeof("max") from 'o.parquet'""") == [
        (1_729_987_200, "DOUBLE"),
        (1_729_990_800, "DOUBLE"),
    ]
    kept = dict(read("select decode(key), decode(value) from parquet_kv_metadata('o.parquet')"))
    assert kept["birdhouse.sha256"][:16] in done.stderr
    assert "skipped" in kept["birdhouse.summary"]
    assert kept["birdhouse.summary"] in done.stderr


@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        (("select from where",), "syntax error"),
        (("create table t as pivot readings on kind",), "must be a SELECT"),
        (("select valeu from source",), "the table source has device, kind, t_event, value"),
        (("delete from readings",), "must be a SELECT"),
        (("select valeu from readings",), "the table readings has device, kind, time, value"),
        (("from readings", "--since", "monday"), "'monday' is not a time"),
        (("from readings", "--out", "r.csv"), "would overwrite this input"),
        (("from readings", "--plot", "p.svg", "--plot-column", "valeu"), "did you mean 'value'?"),
    ],
)
def test_mistakes_are_named(arguments, problem):
    done = job("sql", *arguments)
    assert (done.exit_code, problem in done.stderr.splitlines()[-1]) == (2, True), done.output
