"""Jobs and SQL agree on which lines of a table without times are rows."""

import pytest

from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from gateway.sql.job_sql import run_sql
from gateway.tables.options import TableOptions

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("text", "column", "values"),
    [
        ("species,note,eggs\nwren,a,2\ntit,b,3\n,,-\nTotal,,5\n\n", "eggs", [2, 3]),
        ("species;grams\nwren;2,5\ntit;3,5\nSum:;6\n", "grams", [2.5, 3.5]),
        ("eclipse,seen\nPartial,2\nAnnular,3\nTotal,4\n", "seen", [2, 3, 4]),
        ("plot,eggs\na,1\na,2\nSubtotal,3\nc,4\n", "eggs", [1, 2, 3, 4]),
        ("eclipse,seen\nPartial,1\nAnnular,2\nTotal,3\nTotal,9\n", "seen", [1, 2, 3, 9]),
        ("plot,north,,south,\n,eggs,young,eggs,young\na,1,1,2,1\nb,1,1,3,1\n", "south eggs", [2, 3]),
        (",north,,south,\nplot,eggs,young,eggs,young\na,1,1,2,1\nb,1,1,3,1\n", "south eggs", [2, 3]),
    ],
    ids=[
        "a total",
        "decimal commas",
        "Total as a name",
        "only the last row is a total",
        "a sum by chance",
        "a header below",
        "a header above",
    ],
)
def test_totals_dashes_and_headers_are_no_rows(tmp_path, text, column, values):
    path = tmp_path / "nests.csv"
    path.write_text(text)
    counted = run_local(ready_made("count", {"by": column}), [path])
    selected = run_sql(f'select "{column}", 1 from source order by 1', [path], TableOptions()).result
    assert counted.table().rows == selected.table().rows == tuple((value, 1) for value in values)


@pytest.mark.parametrize(
    ("rows", "warnings"),
    [
        ("Total,3,30\n", ["the total in line 4 is not read as a row"]),
        ("Total,3,15\n", ["rows labelled as totals are read too: line 4"]),
        ("Subtotal,3,30\nc,4,5\n", ["rows labelled as totals are read too: line 4"]),
        ("Total nitrogen,3,30\n", []),
    ],
)
def test_a_row_with_the_label_of_a_total_gets_a_warning(tmp_path, rows, warnings):
    path = tmp_path / "nests.csv"
    path.write_text(f"plot,eggs,grams\na,1,10\nb,2,20\n{rows}")
    diagnostics = run_sql("select sum(eggs) from source", [path], TableOptions()).diagnostics
    assert [entry.message for entry in diagnostics if entry.severity == "warning"] == warnings
