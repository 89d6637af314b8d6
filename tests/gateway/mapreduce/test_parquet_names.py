"""A Parquet file may have a column with the name that DuckDB gives to row numbers."""

import duckdb
import pytest

from birdhouse import TableOptions
from gateway.mapreduce.api.job_runs import run, source_of
from gateway.sql.job_sql import run_sql
from gateway.tables.opening.containers import parquet_rows

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("heading", ["file_row_number", "FILE_ROW_NUMBER"])
def test_a_column_called_file_row_number_is_a_column(tmp_path, heading):
    path = tmp_path / "site=oak" / "log.parquet"
    path.parent.mkdir()
    duckdb.sql(
        f"select to_timestamp(1746057600 + i) as time, 20.5 as temperature, 100 - i as {heading}"
        " from range(10) as numbers(i)"
    ).write_parquet(str(path))
    outcome = run_sql(f"select sum({heading}) from source", [path], TableOptions())
    assert list(map(tuple, outcome.result.table().rows)) == [(955,)]
    (row,) = run(source_of("hourly"), "local", [path]).result.table().rows
    assert (row[0], row[3], row[4]) == ("oak", 10, 20.5)
    with parquet_rows(path, "") as rows:
        assert rows._replace(span=range(3, 5)).table().project(heading).fetchall() == [(97,), (96,)]
