"""Results keep their values in Parquet, and their text in CSV."""

import csv
import io
from datetime import datetime
from math import inf, nan

import duckdb
import pytest

from gateway.mapreduce.data import keys
from gateway.mapreduce.data.sorted_runs import frame
from gateway.mapreduce.model.operators import pack_value
from gateway.mapreduce.output.parquet import write_parquet
from gateway.mapreduce.output.results import Result, Table


def through_parquet(table, folder, **types):
    write_parquet(table, folder / "t.parquet", types, {})
    with duckdb.connect() as connection:
        read = connection.read_parquet(str(folder / "t.parquet"))
        return tuple(read.columns), tuple(read.fetchall())


def test_the_last_row_counts_for_a_columns_type(tmp_path):
    usual = ("2024-06-01", 0, None, [0], {"a": 0}, 1, True, 0.5)
    last = ("2024-06-02", 0.3, 1.5, [0.5], {"a": 0.5}, 2**64 - 1, None, inf)
    table = Table(("text", 'a "b".c', *"cdefgh"), (usual,) * 21_000 + (last,), 1)
    assert through_parquet(table, tmp_path) == (table.columns, table.rows)


def test_values_without_a_common_type_are_json(tmp_path):
    table = Table(("a", "b"), (("1", 2**53 + 1), (1, 0.5)), 1)
    assert through_parquet(table, tmp_path)[1] == (('"1"', "9007199254740993"), ("1", "0.5"))


@pytest.mark.parametrize("rows", [0, 1])
def test_windows_are_timestamps_and_an_empty_result_has_its_key(tmp_path, rows):
    table = Table(("device", "window"), (("a", "2024-06-01T01:00:00.500000Z"),) * rows, 2)
    expected = (("a", datetime.fromisoformat("2024-06-01T01:00:00.5")),) * rows
    assert through_parquet(table, tmp_path, window="TIMESTAMP") == (table.columns, expected)


def test_a_declared_type_gives_way_to_values_that_it_would_change(tmp_path):
    table = Table(tuple("abcd"), ((1, None, 2**53 + 1, "007"),), 0)
    types = write_parquet(table, tmp_path / "it's.parquet", dict.fromkeys("abcd", "DOUBLE"), {"a": "'"})
    assert list(types.values()) == ["DOUBLE", "DOUBLE", "BIGINT", "VARCHAR"]


def test_blanks_do_not_hide_a_formula():
    assert Table(("a",), ((" =1",), ("\uff1d1",)), 1).csv().splitlines() == ["a", "' =1", "'\uff1d1"]


def test_text_is_no_formula_in_csv_and_numbers_stay_numbers():
    table = Table(("=a", "b", "c"), (("=1+2", "+49", -1.5), ("-x", "@y", "a=b")), 1)
    assert table.csv().splitlines() == ["'=a,b,c", "'=1+2,'+49,-1.5", "'-x,'@y,a=b"]


@pytest.mark.parametrize("width", [1, 2])
def test_csv_is_that_of_the_standard_library(width):
    numbers = [
        1,
        1.0,
        -0.0,
        2**70,
        inf,
        nan,
        None,
        *(n * 10.0**e for n in (1, -1 / 3) for e in range(-9, 24)),
    ]
    for cell in [*numbers, "", " a", "a,b", 'a"b', "a\nb", "a\rb", "庭"]:
        table, expected = Table(("a,", "b")[:width], ((cell,) * width,) * 2, 1), io.StringIO()
        csv.writer(expected).writerows([table.columns, *table.rows])
        assert table.csv() == expected.getvalue()


def test_infinity_and_none_stay_apart_in_parquet(tmp_path):
    table = Table(("a", "b"), (("x", inf), ("y", None)), 1)
    assert through_parquet(table, tmp_path)[1] == table.rows


def test_a_missing_dict_adds_no_empty_column():
    rows = {"a": {"numbers": None}, "b": {"numbers": {"seen": 2}}}
    part = b"".join(frame(keys.pack((key,)), pack_value(row)) for key, row in rows.items())
    assert Result(("device",), 0.0, (part,)).table().csv() == "device,numbers.seen\r\na,\r\nb,2\r\n"
