"""An invalid parameter names a line only in the user's own job."""

import pytest
from msgspec.structs import replace

from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.loading.job_loading import load


@pytest.mark.parametrize(("edit", "place"), [("", ""), ("# mine", r"hourly.py:\d+: ValueError: ")])
def test_only_an_edited_job_shows_its_line(edit, place):
    source = ready_made("hourly", {"window": "day"})
    with pytest.raises(JobFailed, match=f"^job hourly: {place}invalid duration 'day'"):
        load(replace(source, text=source.text + edit))


def test_a_grouping_that_does_not_suit_a_ready_made_job_shows_no_line():
    with pytest.raises(JobFailed, match=r"^job resample: value is weighted by time, so group by 'device'"):
        load(ready_made("resample", {"how": "increase", "by": ""}))
