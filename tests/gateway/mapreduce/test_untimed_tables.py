"""Jobs and SQL agree on which lines of a table without times are rows."""

import pytest

from gateway.mapreduce.api.job_sql import run_sql
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made
from underlay.data.tables.options import TableOptions

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("text", "column", "values"),
    [
        ("species,note,eggs\nwren,a,2\ntit,b,3\n,,-\nTotal,,5\n\n", "eggs", [2, 3]),
        ("species;grams\nwren;2,5\ntit;3,5\nSum:;6\n", "grams", [2.5, 3.5]),
        ("eclipse,seen\nPartial,2\nAnnular,3\nTotal,4\n", "seen", [2, 3, 4]),
        ("plot,eggs\na,1\na,2\na Total,3\nb,0\nSubtotal,0\nc,4\nTotal c,4\nTotal,7\n", "eggs", [0, 1, 2, 4]),
        ("eclipse,seen\nPartial,1\nAnnular,2\nTotal,3\nTotal,9\n", "seen", [1, 2, 3, 9]),
        ("plot,north,,south,\n,eggs,young,eggs,young\na,1,1,2,1\nb,1,1,3,1\n", "south eggs", [2, 3]),
        (",north,,south,\nplot,eggs,young,eggs,young\na,1,1,2,1\nb,1,1,3,1\n", "south eggs", [2, 3]),
    ],
    ids=[
        "a total",
        "decimal commas",
        "Total as a name",
        "subtotals",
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
