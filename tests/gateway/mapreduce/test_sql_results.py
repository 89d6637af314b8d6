"""A large SQL result is written in batches, and equals the one that is held in memory."""

import cProfile
import pickle
import tracemalloc
from pathlib import Path

import pytest

import gateway
from gateway.mapreduce.api.job_outputs import write
from gateway.mapreduce.api.job_sql import run_sql
from gateway.mapreduce.sql import result_rows
from underlay.data.tables.options import TableOptions
from underlay.errors import InputError

FLAT = """i, i::ubigint "a""b", if(i = 19, 1::hugeint << 80, nullif(i, 3)), pow(100, i - 10), i % 2 = 0,
    if(i > 9, to_timestamp(i * 1e7 + i / 8), null), make_timestamp(i * 250000), date '0900-01-01' + i::int,
    if(i > 8, '=a,' || i, null)"""
READINGS = "select 'cam' || i % 20, to_timestamp(i), i / 8, if(i % 2, 'wet', null) from range({}) t(i)"


def outcome_of(query, timezone=""):
    return run_sql(query, [], TableOptions(timezone=timezone))


@pytest.mark.parametrize("columns", [FLAT, "i, if(i > 15, {a: i}, null)"], ids=["flat", "nested"])
def test_batches_change_neither_the_files_nor_the_digest(columns, tmp_path, monkeypatch):
    def contents(timezone):
        outcome = outcome_of(f"select {columns} from range(20) t(i)", timezone)
        files = [tmp_path / name for name in ("a.csv", "a.jsonl", "a.parquet")]
        for file in files:
            write(outcome, file, "table")
        result = pickle.loads(pickle.dumps(outcome.result))
        tables = result.table(), result.head(7), list(result.rows())
        return result.digest, result.data, tables, list(map(Path.read_bytes, files))

    whole = contents("UTC")  # a stated zone has its own code for times
    monkeypatch.setattr(result_rows, "BATCH_CELLS", 27)
    assert contents("") == whole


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
