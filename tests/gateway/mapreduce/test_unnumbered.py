"""Each gateway of a cluster has its own mark for readings without a sequence number."""

import pytest

from gateway.mapreduce.api import job_runs
from gateway.observations.validation import UNNUMBERED
from gateway.sql import job_sql
from gateway.tables.options import TableOptions

pytestmark = pytest.mark.integration


def test_no_mark_counts_as_a_sequence_number(tmp_path):
    path = tmp_path / "t.csv"
    rows = (f"a,temperature,{t},{n},5\n" for t, n in enumerate((1, 2, UNNUMBERED, UNNUMBERED - 2)))
    path.write_text("device,kind,t_event,sequence,value\n" + "".join(rows))
    ((_, gaps),) = job_runs.run(job_runs.source_of("gaps"), "local", [path]).result.rows()
    assert (gaps["numbers"]["last"], gaps["numbers"]["missing"]) == (2, 0)
    query = "select max(sequence) as last from readings"
    ((_, row),) = job_sql.run_sql(query, [path], TableOptions()).result.rows()
    assert row["last"] == 2
