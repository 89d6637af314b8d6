"""What earlier releases stored about a job still opens, and becomes diagnostics."""

import msgspec
import pytest

from gateway.ingest.http import answers
from gateway.mapreduce.engine.messages import JobState
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.tables.layout import Layout


@pytest.mark.parametrize(
    ("names", "codes"),
    [
        (["warning: some records have no value"], ["suspect-series"]),
        (["warning about the job: its combiner is wrong"], ["job-api-misuse"]),
        (["records read one by one, several times slower, because of quotes"], ["slow-read"]),
        ([f"readings that state a unit, of power in {unit}" for unit in ("W", "kW")], ["mixed-units"]),
        (["readings that state a unit, of power in W"], []),
    ],
)
def test_stored_counters_become_diagnostics_in_the_http_api(names, codes):
    state = JobState("1", "hourly", "done", records=2, counters=dict.fromkeys([*names, "owls"], 2))
    body = msgspec.to_builtins(answers.JobState.of(state))
    assert [diagnostic["code"] for diagnostic in body["diagnostics"]] == codes
    assert body["counters"] == state.counters
    assert state.result(()).counters == {"owls": 2}


@pytest.mark.parametrize(
    ("state", "records", "codes"),
    [("done", 0, ["no-matching-records"]), ("done", 1, []), ("running", 0, []), ("failed", 0, [])],
)
def test_the_http_api_warns_if_a_finished_job_selected_nothing(state, records, codes):
    answer = answers.JobState.of(JobState("1", "hourly", state, records=records))
    assert [diagnostic.code for diagnostic in answer.diagnostics] == codes


def test_a_logged_split_with_text_notes_still_decodes():
    stored = msgspec.msgpack.encode(FileSplit("a.csv", 0, 9, layout={"decimal": ",", "notes": ["a guess"]}))
    assert msgspec.msgpack.decode(stored, type=FileSplit).layout == Layout(decimal=",")
