"""An SQL result keeps every digit of a DECIMAL or a HUGEINT, in every format."""

from decimal import Decimal

import duckdb
import pytest

import birdhouse
from gateway.mapreduce.api.job_outputs import write
from gateway.sql import result_rows
from gateway.sql.job_sql import run_sql
from gateway.tables.options import TableOptions
from tests.launcher import invoke

NUMBERS = [
    ("9007199254740993", "decimal(38,0)", int),
    ("-9007199254740993", "decimal(18,0)", int),
    ("12345678901234567890123", "decimal(38,0)", str),
    ("9007199254740993.25", "decimal(18,2)", str),
    ("0.12345678901234567891", "decimal(38,20)", str),
    ("12345.678", "decimal(38,20)", float),
    ("12345.67", "decimal(9,2)", float),
    ("9007199254740993", "hugeint", int),
    ("170141183460469231731687303715884105727", "hugeint", str),
    ("18446744073709551615", "uhugeint", int),
]


@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize(("digits", "sql_type", "python_type"), NUMBERS)
def test_files_keep_every_digit(tmp_path, monkeypatch, digits, sql_type, python_type, is_large):
    if is_large:
        monkeypatch.setattr(result_rows, "BATCH_CELLS", 1)
    outcome = run_sql(f"select unnest(['{digits}', null])::{sql_type} as x", [], TableOptions())
    assert outcome.result.table().rows == ((python_type(digits),), (None,))
    for form in ("csv", "jsonl"):
        write(outcome, tmp_path / "out", form)
        assert digits in (tmp_path / "out").read_text()
    write(outcome, tmp_path / "out.parquet", "parquet")
    (stored,), _ = duckdb.read_parquet(str(tmp_path / "out.parquet")).fetchall()
    assert Decimal(str(stored)) == Decimal(digits)


@pytest.mark.parametrize(("digits", "sql_type", "_"), NUMBERS)
def test_a_nested_number_keeps_every_digit(digits, sql_type, _):
    outcome = run_sql(f"select ['{digits}'::{sql_type}] as x", [], TableOptions())
    (([number],),) = outcome.result.table().rows
    assert Decimal(str(number)) == Decimal(digits)


def test_the_table_on_the_screen_does_not_round_a_decimal():
    printed = invoke(["job", "sql", "select 12345.678 as exact, 12345.678::double as rounded"]).stdout
    assert printed.split()[-2:] == ["12345.678", "12345.7"]


@pytest.mark.integration
def test_python_gets_every_digit_of_a_parquet_column(tmp_path):
    path = tmp_path / "meter.parquet"
    columns = "9007199254740993::decimal(38,0) as pulses, 9007199254740993.25 as wh"
    duckdb.sql(f"select timestamptz '2025-01-01 00:00Z' as time, {columns}").write_parquet(str(path))
    result = birdhouse.query("select pulses, wh from source", path)
    assert result.rows == [{"pulses": 9007199254740993, "wh": "9007199254740993.25"}]
    assert result.to_pandas().to_dict("records") == result.rows
