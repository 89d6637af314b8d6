"""SQL gives the same rows, order and warnings, whether or not the rows stay in DuckDB."""

import os
from datetime import UTC, datetime, timedelta
from math import inf
from random import Random

import duckdb
import pytest

from gateway.mapreduce.columnar import scan, summary
from gateway.mapreduce.columnar.cells import Cells
from gateway.mapreduce.columnar.times import clock_of
from gateway.sql import exported_parts, job_sql, kept_rows, readings
from gateway.sql.job_sql import run_sql
from gateway.tables.database import connect
from gateway.tables.layout import Layout
from gateway.tables.opening import blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.times import time_parser
from underlay.errors import InputError

pytestmark = pytest.mark.smoke

START = datetime(2025, 5, 1, tzinfo=UTC)
ROWS = 400
TIME_FORMATS = ["%Y-%m-%dT%H:%M:%SZ", "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M:%S.%f+02:00", "%s"]
BAD_TIMES = [
    "",
    "x",
    "epoch",
    "2025-05-01T 1:00:00Z",
    "2025-02-30T10:00:00Z",
    "2025-05-01T10:00Z",
    "2025-05-03",
]
ODD_VALUES = ["", "NA", "-999", "85", "ERR", "on", "1e3", "-0", "1_0", "inf", " 3", "e1", str(2**60)]
ODD_NAMES = [" cam1", "", "e\u0301", "o'x"]
HEADERS = [
    ("device", "time", "temperature"),
    ("device", "time", "temperature", "humidity"),
    ("device", "kind", "time", "value"),
    ("station", "sensor", "time", "temperature"),
    ("time", "temperature", "humidity"),
]


def random_rows(rng, header, time_format, first_day):
    """Rows in time order. A few have a bad time, a word, a sentinel, an odd name, or repeat another."""
    odd_share = rng.choice([0, 0.002, 0.01])

    def cell(usual, odd):
        return rng.choice(odd) if rng.random() < odd_share else usual

    rows = []
    for n in range(ROWS):
        moment = START + timedelta(days=first_day, minutes=17 * n)
        time = str(int(moment.timestamp())) if time_format == "%s" else moment.strftime(time_format)
        cells = {
            "device": cell(f"cam{n % 2}", ODD_NAMES),
            "station": cell(f"site{n % 2}", ODD_NAMES),
            "sensor": ("air", "soil")[n // 2 % 2],
            "kind": cell(("temperature", "humidity")[n // 2 % 2], [" humidity"]),
            "time": cell(time, BAD_TIMES) if n > 20 else time,
        }
        for name in ("temperature", "humidity", "value"):
            cells[name] = cell(str(round(rng.uniform(5, 30), rng.choice([None, 1]))), ODD_VALUES)
        rows.append([cells[name] for name in header])
        if rng.random() < odd_share:
            rows.append(rng.choice([rows[-1], rng.choice(rows), [*rows[-1][:-1], "7"]]))
    return rows


def write_table(path, header, rows):
    path.write_text("".join(",".join(row) + "\n" for row in [header, *rows]))
    return path


def as_parquet(path, *, typed):
    types = {"temperature": "double", "value": "double", "time": "timestamptz"} if typed else {}
    with duckdb.connect() as database:
        table = database.sql(f"from read_csv('{path}', header = true, auto_type_candidates = ['varchar'])")
        if table.limit(1).fetchall()[0][table.columns.index("time")].isdecimal():
            types.pop("time", None)
        casts = [f"try_cast({name} as {types.get(name, 'varchar')}) as {name}" for name in table.columns]
        table.project(", ".join(casts)).write_parquet(str(path.with_suffix(".parquet")))
    return path.with_suffix(".parquet")


def answer(paths, query="select * from readings", **options):
    try:
        outcome = run_sql(query, paths, TableOptions(missing=("e1",)), **options)
    except InputError as error:
        return str(error)
    return repr(list(outcome.result.table().rows)), list(map(str, outcome.diagnostics))


@pytest.fixture
def kept(monkeypatch):
    """Make small tables behave like large ones. Return the queries of each kept chunk."""
    monkeypatch.setattr(readings, "SORTED_RECORDS_MAX", 0)
    monkeypatch.setattr(scan, "_USUAL_ROWS", 150)
    monkeypatch.setattr(scan, "_ROWS_PER_DEVICE", 1)
    monkeypatch.setattr(blocks.blocks, "__defaults__", (*blocks.blocks.__defaults__[:-1], 2000))
    monkeypatch.setattr(summary, "GROUP_ROWS_MIN", 0)
    monkeypatch.setattr(summary, "_TRIAL_ROWS", 60)
    monkeypatch.setattr(kept_rows, "ROWS_MIN", 0)
    chunks = []
    add_kept = exported_parts.ExportedParts.add_kept

    def noted(parts, selects):
        chunks.append(selects)
        add_kept(parts, selects)

    monkeypatch.setattr(exported_parts.ExportedParts, "add_kept", noted)
    return chunks


@pytest.mark.sweep(12)
@pytest.mark.parametrize("header", HEADERS, ids=",".join)
def test_both_paths_agree_on_dirty_tables(seed, header, kept, tmp_path, monkeypatch):
    rng = Random(f"{seed} {header}")
    time_format = rng.choice(TIME_FORMATS)
    paths = [
        write_table(tmp_path / f"log{n}.csv", header, random_rows(rng, header, time_format, first_day=5 * n))
        for n in range(rng.choice([1, 2]))
    ]
    if rng.random() < 0.5:
        paths = [as_parquet(path, typed=rng.random() < 0.5) for path in paths]
    bounds = rng.choice([{}, {}, {"since": "2025-05-02T07:00Z", "until": "2025-05-08T00:00Z"}])
    fast = answer(paths, **bounds)
    monkeypatch.setattr(kept_rows, "ROWS_MIN", inf)
    assert fast == answer(paths, **bounds)


@pytest.fixture
def clean_file(tmp_path):
    rows = [[f"cam{n % 2}", f"{START + timedelta(hours=n):%FT%TZ}", str(n), "50"] for n in range(ROWS)]
    return write_table(tmp_path / "log.csv", HEADERS[1], rows)


@pytest.mark.parametrize("container", ["csv", "parquet"])
def test_a_word_keeps_its_place_after_a_kept_chunk(container, clean_file, kept):
    clean_file.write_text(clean_file.read_text().replace("Z,200,", "Z,ERR,"))
    path = as_parquet(clean_file, typed=False) if container == "parquet" else clean_file
    rows, _ = answer(
        [path], "select coalesce(text, value::int::text) from readings where kind = 'temperature'"
    )
    assert [cell for (cell,) in eval(rows)] == ["ERR" if n == 200 else str(n) for n in range(ROWS)]
    assert len(kept) == 1


@pytest.mark.parametrize("container", ["csv", "parquet"])
@pytest.mark.parametrize(("first", "end"), [(24, 240), (31, 247)], ids=["at midnight", "within a day"])
def test_a_time_range_includes_its_start_and_not_its_end(first, end, container, clean_file, kept):
    """Each temperature is the number of hours since `START`."""
    path = as_parquet(clean_file, typed=True) if container == "parquet" else clean_file
    since, until = (f"{START + timedelta(hours=hours):%FT%TZ}" for hours in (first, end))
    query = "select value from readings where kind = 'temperature' order by 1"
    rows, _ = answer([path], query, since=since, until=until)
    assert [value for (value,) in eval(rows)] == list(range(first, end))
    assert bool(kept) == (first % 24 == 0), "a bound within a day sends its chunk to the batches"


@pytest.mark.parametrize("time", ["x", "2025-07-01"])
def test_a_time_in_another_notation_does_not_change_the_order(time, kept, tmp_path, monkeypatch):
    rows = [["cam", f"{START + timedelta(seconds=997 * n):%FT%T}.5Z", str(n)] for n in range(ROWS)]
    rows[200][1] = rows[201][1] = time
    rows[202][0] = " cam"
    path = write_table(tmp_path / "log.csv", HEADERS[0], rows)
    fast = answer([path])
    assert kept
    monkeypatch.setattr(kept_rows, "ROWS_MIN", inf)
    assert fast == answer([path])


def test_a_query_may_turn_off_the_access_to_files(clean_file, kept):
    query = "set enable_external_access = false; select sum(value) from readings where kind = 'humidity'"
    rows, _ = answer([as_parquet(clean_file, typed=True)], query)
    assert "20000" in rows
    assert kept


def append_row(path):
    with path.open("a") as file:
        file.write("cam1,2025-07-01T00:00:00Z,1,50\n")


def rewrite_one_value(path):
    path.write_text(path.read_text().replace("Z,200,", "Z,999,"))
    os.utime(path, ns=(0, 0))  # The clock may not have ticked since the file was written.


def replace_by_longer_table(path):
    csv_file = path.with_suffix(".csv")
    csv_file.write_text(csv_file.read_text().replace(",50\n", ",51.25\n"))
    if path != csv_file:
        as_parquet(csv_file, typed=True)


@pytest.mark.parametrize(
    ("container", "change", "is_refused"),
    [
        ("csv", append_row, False),
        ("csv", rewrite_one_value, True),
        ("csv", replace_by_longer_table, True),
        ("parquet", replace_by_longer_table, True),
        ("parquet", os.remove, True),
    ],
)
def test_a_file_may_only_grow_during_a_query(container, change, is_refused, clean_file, kept, monkeypatch):
    path = as_parquet(clean_file, typed=True) if container == "parquet" else clean_file
    run_query = job_sql.run_query

    def change_first(*arguments):
        change(path)
        return run_query(*arguments)

    monkeypatch.setattr(job_sql, "run_query", change_first)
    result = answer([path], "select sum(value) from readings where kind = 'humidity'")
    assert kept
    if is_refused:
        assert "changed while the query read it" in result
    else:
        assert "20000" in result[0]


@pytest.mark.sweep(4)
@pytest.mark.parametrize(
    "usual", ["2024-02-29T23:59:58Z", "2024-10-27 02:30:00", "2024-03-31T01:00:00.25-03:30"]
)
def test_duckdb_parses_a_time_as_the_row_reader_does_or_leaves_it(seed, usual):
    rng = Random(seed)
    texts = [usual] * 20
    for _ in range(3000):
        letters = list(usual)
        for _ in range(rng.choice([1, 1, 2])):
            at = rng.randrange(len(letters))
            letters[at : at + rng.choice([0, 1, 1, 1])] = rng.choice(
                [*"01234567890123456 TZ:.,+-", "", "1234567"]
            )
        texts.append("".join(letters))
    parse = time_parser("iso")
    with connect() as database:
        database.execute("create table times as select unnest(?) as time", [texts])
        cells = Cells(database, database.table("times"), len(texts))
        clock = clock_of(cells, Layout(time=(0,), time_format="iso"))
        ticks = cells.array(f"coalesce({clock.ticks}, 'nan'::double)", cells.query())
    times_s = clock.converter([])(ticks).tolist()
    parsed = {text: time_s for text, time_s in zip(texts, times_s, strict=True) if time_s == time_s}
    assert len(parsed) > 50
    assert parsed == {text: parse(text) for text in parsed}
