"""A table with hundreds of columns gives each column's own values, and its queries do not grow with it."""

from pathlib import Path

import pytest

from gateway.imports.client.checking import InputFiles
from gateway.mapreduce.api import job_runs
from gateway.mapreduce.columnar.cells import Cells
from gateway.mapreduce.jobs import ready_made
from gateway.observations.readings import json_value
from gateway.sql import job_sql
from gateway.tables.database import connect
from gateway.tables.detecting.sniffing import COLUMNS_MAX
from gateway.tables.options import TableOptions
from tests.gateway.imports.client.pipeline import read_and_sort
from underlay.errors import InputError

pytestmark = pytest.mark.integration

COLUMNS, ROWS = 150, 120


def value(row, column):
    """Whole numbers, fractions and missing values, in other rows for each column."""
    if (row + column) % 50 == 0:
        return None
    return row * column if column % 2 else row + column / 4


TOTALS = {f"probe{at}": sum(value(row, at) or 0 for row in range(ROWS)) for at in range(COLUMNS)}


@pytest.fixture(scope="module")
def path(tmp_path_factory):
    """The date is the first column and the clock the last, so that they are in different parts in SQL."""
    lines = [",".join(["date", *TOTALS, "time"])]
    for row in range(ROWS):
        marker = "NA" if row % 2 else "-9999"
        cells = (marker if value(row, at) is None else str(value(row, at)) for at in range(COLUMNS))
        lines.append(",".join(["2025-01-13", *cells, f"{row // 60:02}:{row % 60:02}"]))
    path = tmp_path_factory.mktemp("wide") / "array.csv"
    path.write_text("\n".join([*lines, ""]))
    return path


def test_a_job_and_a_query_sum_each_column(path):
    job = ready_made("resample", {"how": "sum", "window": "1d"})
    rows = job_runs.run(job, "local", [path]).result.table().rows
    assert {row[1]: row[-1] for row in rows} == TOTALS
    query = "select kind, sum(value) from readings group by kind"
    assert dict(job_sql.run_sql(query, [path], TableOptions()).result.table().rows) == TOTALS


def test_source_has_each_column(path):
    query = "select sum(columns('probe.*')) from source"
    (row,) = job_sql.run_sql(query, [path], TableOptions()).result.table().rows
    assert list(row) == list(TOTALS.values())
    later = job_sql.run_sql("select count(*) from source", [path], TableOptions(), since="2025-01-13T01:30Z")
    assert list(later.result.table().rows) == [(30,)]


@pytest.mark.parametrize("table", [TableOptions(), TableOptions(missing=(-9999.0,))], ids=["found", "stated"])
def test_a_column_that_is_read_by_its_position_has_no_error_codes(path, table):
    (row,) = job_sql.run_sql("select sum(#2), sum(#150) from source", [path], table).result.table().rows
    assert list(row) == [TOTALS["probe0"], TOTALS["probe148"]]


def test_an_import_has_each_column(path):
    _, readings = read_and_sort(InputFiles([path], TableOptions(), keep_conflicts=False), Path())
    totals = dict.fromkeys(TOTALS, 0)
    for reading in (row for part in readings.ordered() for row in part.observations()):
        number = json_value(reading.payload)
        if isinstance(number, int | float):
            totals[reading.kind] += number
    assert totals == TOTALS


def test_the_expressions_do_not_multiply_with_the_columns():
    def query_length(width):
        with connect() as database:
            cells = Cells(database, database.sql("select " + ", ".join(f"'{at}'" for at in range(width))), 1)
            cells.ask("#1")
            fetchers = [(cells.ask_numbers(at, "."), cells.ask_texts(at)) for at in range(width)]
            cells.load()
            fetched = [(numbers().numbers[0], texts().values) for numbers, texts in fetchers]
            assert fetched == [(at, [str(at)]) for at in range(width)]
            return len(cells.query())

    assert query_length(400) == query_length(40)


def test_too_many_columns_are_refused(tmp_path):
    path = tmp_path / "a.csv"
    names = ",".join(f"p{at}" for at in range(COLUMNS_MAX))
    path.write_text(f"time,{names}\n2025-01-13T00:00Z{',1' * COLUMNS_MAX}\n")
    with pytest.raises(InputError, match="has 20,001 columns, and the limit is 20,000"):
        job_runs.run(ready_made("hourly", {}), "local", [path])
