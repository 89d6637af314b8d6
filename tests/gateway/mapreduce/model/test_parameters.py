"""Parameters of the ready-made jobs."""

import pytest

from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("job", ["hourly", "percentiles"])
@pytest.mark.parametrize(("given", "kinds"), [({}, 2), ({"kind": "temperature"}, 1)])
def test_only_a_stated_kind_restricts_a_named_column(tmp_path, job, given, kinds):
    path = tmp_path / "a.csv"
    path.write_text("device,kind,t_event,value,battery\na,temperature,1,20,3\na,humidity,1,50,4\n")
    assert len(run_local(ready_made(job, {"value": "battery", **given}), [path]).table().rows) == kinds


def test_a_night_runs_from_noon_to_noon_across_a_clock_change(tmp_path):
    path = tmp_path / "bats.csv"
    times = ("03-30T12:00+01:00", "03-31T11:59+02:00", "03-31T12:00+02:00", "04-03T01:00+02:00")
    path.write_text("time,species\n" + "".join(f"2024-{time},noctule\n" for time in times))
    nights = {"by": "", "window": "1d", "offset": "12h", "timezone": "Europe/Paris", "fill": "0"}
    assert list(run_local(ready_made("count", nights), [path]).table().rows) == [
        ("2024-03-30T12:00:00+01:00", 2),
        ("2024-03-31T12:00:00+02:00", 1),
        ("2024-04-01T12:00:00+02:00", 0),
        ("2024-04-02T12:00:00+02:00", 1),
    ]
