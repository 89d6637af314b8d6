"""Ready-made jobs never give 180° as the mean of 340° and 20°."""

import pytest

from gateway.mapreduce import JobFailed
from gateway.mapreduce.executors.local import run_local
from gateway.mapreduce.jobs import ready_made

pytestmark = pytest.mark.smoke


@pytest.mark.parametrize(
    ("parameters", "means"),
    [({"value": "Wind Direction"}, [0]), ({"kind": "wind_direction"}, [0]), ({"kind": "*"}, [None, 180])],
)
def test_hourly_takes_the_mean_direction_or_says_how_to(tmp_path, parameters, means):
    path = tmp_path / "vane.csv"
    path.write_text("time,Wind Direction (°),Wind Run\n2025-05-01T10:00Z,340,340\n2025-05-01T10:10Z,20,20\n")
    result = run_local(ready_made("hourly", parameters), [path])
    assert [row["mean"] for _, row in result.rows()] == means
    assert ("--set kind=wind_direction" in str(result.facts.suspect_series)) == (None in means)


@pytest.mark.parametrize(
    ("heading", "name", "parameters", "problem"),
    [
        ("Wind Direction (rad)", "hourly", {"kind": "wind_direction"}, "radians"),
        ("Wind Direction (rad)", "hourly", {"value": "Wind Direction (rad)"}, "radians"),
        ("wind_dir_rad", "resample", {"how": "mean_direction"}, "radians"),
        ("WDIR", "percentiles", {"value": "WDIR"}, "no percentiles"),
    ],
)
def test_radians_and_percentiles_are_refused(tmp_path, heading, name, parameters, problem):
    path = tmp_path / "vane.csv"
    path.write_text(f"time,{heading},speed\n2025-05-01T10:00Z,6.1,1\n2025-05-01T10:10Z,0.2,2\n")
    with pytest.raises(JobFailed, match=problem):
        run_local(ready_made(name, parameters), [path])
