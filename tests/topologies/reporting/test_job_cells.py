"""The statistics of a job, as the report and the terminal show them."""

import pytest

from gateway.mapreduce.output.results import Table
from topologies.job_results import JobResult
from topologies.reporting.html.jobs import HEADINGS, job_cells


@pytest.mark.parametrize(("sent_bytes", "text"), [(2000, "none"), (1000, "none"), (250, "4.0×"), (0, "–")])
def test_a_job_saves_traffic_only_if_it_sends_less_than_it_reads(sent_bytes, text):
    names = JobResult.__struct_fields__
    fields = dict.fromkeys(names[: names.index("table")], 0)
    fields |= {"state": "done", "read_bytes": 1000, "shuffled_bytes": sent_bytes}
    job = JobResult(**fields, table=Table(("n",), (), 1))
    assert job_cells(job)[HEADINGS.index("saved")] == text
