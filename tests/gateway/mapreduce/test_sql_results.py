"""A large SQL result is written in batches, and equals the one that is held in memory."""

import cProfile
import pickle
import struct
import sys
import tempfile
import tracemalloc
from datetime import UTC, datetime, timedelta
from math import inf, nan, nextafter
from pathlib import Path
from random import Random

import pytest

import gateway
from gateway.mapreduce.api.job_outputs import write
from gateway.mapreduce.output.parquet import quoted
from gateway.mapreduce.output.results import Table, iso_time
from gateway.sql import result_rows
from gateway.sql.cell_table import CellTable
from gateway.sql.job_sql import run_sql
from gateway.tables.options import TableOptions
from tests.launcher import invoke
from underlay.errors import InputError

FLAT = """i, i::ubigint "a""b", if(i = 19, 1::hugeint << 80, nullif(i, 3)), pow(100, i - 10), i % 2 = 0,
    if(i > 9, to_timestamp(i * 1e7 + i / 8), null), make_timestamp(i * 250000), date '0900-01-01' + i::int,
    if(i > 8, '=a,' || i, null)"""
READINGS = "select 'cam' || i % 20, to_timestamp(i), i / 8, if(i % 2, 'wet', null) from range({}) t(i)"

BLANKS = list(filter(str.isspace, map(chr, range(0x10000))))
PIECES = [
    *"=+-@\uff0d\uff1d\uff0b\uff20\"',\\/a1é鳥🐦\x7f\u180e\u200b\ufeff",
    *map(chr, range(32)),
    "\\u001F",
    "null",
]
CLOCK_CHANGES = {
    "": "1970-01-01T00:00Z",
    "-03:30": "2000-03-01T03:30Z",
    "Europe/London": "2024-10-27T01:00Z",
    "Australia/Lord_Howe": "2024-04-06T15:00Z",
    "Africa/Monrovia": "1972-01-07T00:44:30Z",
    "Pacific/Apia": "2011-12-30T10:00Z",
}
ROWS = 200


def outcome_of(query, timezone=""):
    return run_sql(query, [], TableOptions(timezone=timezone))


def random_columns(rng, timezone):
    """By SQL type, values of which `str` gives DuckDB's notation. Each column has its edge cases."""

    def column(edges, draw):
        values = [None, *edges]
        values += [draw() for _ in range(ROWS - len(values))]
        return rng.sample(values, ROWS)

    def number():
        (any_bits,) = struct.unpack("d", rng.randbytes(8))
        return rng.choice(
            [any_bits, round(rng.uniform(-9, 9), rng.randrange(17)) * 10.0 ** rng.randint(-9, 22)]
        )

    def time():
        year = datetime(rng.choice([2, 1582, 1900, 1969, 2024, 9998]), 1, 1, tzinfo=UTC)
        return year + timedelta(seconds=round(rng.uniform(0, 3e7), rng.choice([0, 1, 6])))

    limits = [1e-5, 1e-4, 1e15, 1e16, 1e23, 5e-324, sys.float_info.max]
    numbers = [0.0, -0.0, inf, -inf, nan, *limits, *(nextafter(limit, 0) for limit in limits)]
    texts = ["", *PIECES, *(f"{start}=1" for start in BLANKS + PIECES)]
    change = datetime.fromisoformat(CLOCK_CHANGES[timezone])
    near_change = [change + timedelta(microseconds=step) for step in (-(10**9), -1, 0, 1, 10**9)]
    return {
        "double": column(numbers, number),
        "varchar": column(texts, lambda: "".join(rng.choices(PIECES, k=rng.randrange(9)))),
        "bigint": column([-(2**63), 2**63 - 1], lambda: rng.randint(-99, 99)),
        "uhugeint": column([2**64 - 1], lambda: rng.getrandbits(64)),
        "hugeint": column([2**63], lambda: rng.randint(-99, 99)),
        "boolean": column([], lambda: rng.random() < 0.5),
        "date": column([], lambda: time().date()),
        "timestamp": column([datetime.min, datetime.max], lambda: time().replace(tzinfo=None)),  # noqa: DTZ901
        "timestamptz": column(near_change, time),
    }


def as_sql(values, sql_type):
    texts = ",".join("-" if value is None else str(value).encode().hex() for value in values)
    return f"decode(unhex(nullif(unnest(split('{texts}', ',')), '-')))::{sql_type}"


def as_cell(value, sql_type, timezone):
    if value is None:
        return None
    if sql_type == "timestamptz":
        return iso_time(value, timezone)
    if sql_type in ("date", "timestamp"):
        return value.isoformat()
    return str(value) if sql_type == "hugeint" else value


@pytest.mark.sweep(1)
@pytest.mark.parametrize("timezone", CLOCK_CHANGES)
def test_duckdb_writes_the_same_bytes_as_python(seed, timezone, tmp_path, monkeypatch):
    monkeypatch.setattr(result_rows, "BATCH_CELLS", ROWS - 1)
    rng = Random(f"{seed}{timezone}")
    columns = random_columns(rng, timezone)
    for types in (rng.sample(list(columns), len(columns)), [rng.choice(list(columns))]):
        names = {type_: rng.choice("a=,'\"\\\né") + type_ for type_ in types}
        selected = ", ".join(f"{as_sql(columns[type_], type_)} as {quoted(names[type_])}" for type_ in types)
        outcome = outcome_of(f"select {selected}", timezone)
        assert not outcome.result.is_packed
        cells = [[as_cell(value, type_, timezone) for value in columns[type_]] for type_ in types]
        table = Table(tuple(names.values()), tuple(zip(*cells, strict=True)), keys=0)
        for form, expected in (("csv", table.csv()), ("jsonl", table.json_lines())):
            write(outcome, tmp_path / "out", form)
            assert (tmp_path / "out").read_bytes().split(b"\n") == expected.encode().split(b"\n")


def test_extreme_values_keep_their_text_and_the_released_digest(monkeypatch):
    monkeypatch.setattr(result_rows, "BATCH_CELLS", 27)
    result = outcome_of("""select ['nan', '-nan'][i % 2 + 1]::double a, '-infinity'::date b,
        'infinity'::timestamptz c, timestamp '12000-01-01' d, null::timestamptz e
        from range(30) t(i)""").result
    _, *lines = "".join(result.texts("csv")).splitlines()
    assert lines == ["nan,0001-01-01,9999-12-31T23:59:59.999999Z,12000-01-01 00:00:00,"] * 30
    assert result.digest[:16] == "fcef651bbee8477b"


@pytest.mark.parametrize("count", [5, 70_000])
@pytest.mark.parametrize(
    "setting",
    [
        "default_order = 'desc'",
        "preserve_insertion_order = false",
        "disabled_filesystems = 'LocalFileSystem'",
    ],
)
def test_rows_keep_the_order_of_the_query(count, setting):
    result = outcome_of(f"set {setting}; from range({count}) t(i) order by i % 7 asc, i asc").result
    _, *lines = "".join(result.texts("csv")).split()
    assert list(map(int, lines)) == sorted(range(count), key=lambda i: i % 7)


def test_a_query_runs_once_and_leaves_no_named_file(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    result = outcome_of("set enable_external_access = false; select random() from range(30001)").result
    assert "".join(result.texts("csv")).startswith(result.head(3).csv())
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("name", "passes"), [("a.csv", 0), ("a.jsonl", 0), ("a.parquet", 2)])
def test_the_command_fetches_cells_only_for_parquet_and_its_digest(name, passes, tmp_path, monkeypatch):
    fetched, widths = result_rows._fetched, []

    def counting(*arguments):
        for batch in fetched(*arguments):
            widths.extend(map(len, batch))
            yield batch

    monkeypatch.setattr(result_rows, "_fetched", counting)
    monkeypatch.setattr(result_rows, "BATCH_CELLS", 27)
    done = invoke(["job", "sql", READINGS.format(20), "--out", str(tmp_path / name)])
    assert (done.exit_code, widths.count(4)) == (0, 20 * passes)


def test_a_column_of_plain_numbers_is_searched_for_unusual_cells_once(tmp_path, monkeypatch):
    distinct, searched = CellTable.distinct, []

    def counting(cells, cell, condition="true", rows=None):
        if condition.startswith("NOT regexp"):
            searched.append(cell)
        return distinct(cells, cell, condition, rows)

    monkeypatch.setattr(CellTable, "distinct", counting)
    (tmp_path / "a.csv").write_text("time,temperature\n1700000000,1.5\n1700000060,-2\n")
    run_sql("from source", [tmp_path / "a.csv"], TableOptions())
    assert searched == ["c0", "c1"]


@pytest.mark.parametrize("columns", [FLAT, "i, if(i > 15, {a: i}, null)"], ids=["flat", "nested"])
def test_batches_change_neither_the_files_nor_the_digest(columns, tmp_path, monkeypatch):
    def contents():
        outcome = outcome_of(f"select {columns} from range(20) t(i)")
        files = [tmp_path / name for name in ("a.csv", "a.jsonl", "a.parquet")]
        for file in files:
            write(outcome, file, "table")
        result = pickle.loads(pickle.dumps(outcome.result))
        tables = result.table(), result.head(7), list(result.rows())
        return result.digest, result.data, tables, list(map(Path.read_bytes, files))

    whole = contents()
    monkeypatch.setattr(result_rows, "BATCH_CELLS", 27)
    assert contents() == whole


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("select if(i = 200000, error('the last row'), 1) from range(200001) t(i)", "the last row"),
        ("select '12000-01-01'::timestamptz", "out of range"),
    ],
)
def test_a_row_that_cannot_be_fetched_is_an_error(query, message):
    with pytest.raises(InputError, match=message):
        outcome_of(query)


@pytest.mark.parametrize("form", ["csv", "jsonl"])
def test_no_function_is_called_for_each_row(form, tmp_path):
    def own_calls(rows):
        with cProfile.Profile() as profile:
            write(outcome_of(READINGS.format(rows)), tmp_path / "out", form)
        folder = str(Path(gateway.__file__).parent)
        entries = profile.getstats()
        return sum(e.callcount for e in entries if getattr(e.code, "co_filename", "").startswith(folder))

    batch_rows = result_rows.BATCH_CELLS // 4
    own_calls(batch_rows + 20)  # fills the caches
    assert own_calls(batch_rows + 20) == own_calls(2 * batch_rows), "convert whole columns, not single cells"


def test_a_large_result_is_not_held_in_memory(tmp_path, monkeypatch):
    monkeypatch.setattr(result_rows, "BATCH_CELLS", 50)
    outcome_of("select 1")  # imports what it needs
    tracemalloc.start()
    try:
        write(outcome_of("select repeat('x', 2000) || i from range(5000) t(i)"), tmp_path / "out", "jsonl")
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < (tmp_path / "out").stat().st_size / 2, "use Result.batches, not Result.table"
