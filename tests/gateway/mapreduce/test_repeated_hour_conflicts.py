"""Overlapping exports in local time stop at the repeated hour, and the error names that cause."""

import pytest

from gateway.tables.ambiguity import Ambiguous
from gateway.tables.options import TableOptions
from tests.gateway.mapreduce.table_jobs import run, totals

pytestmark = pytest.mark.integration

JOB = ("resample", {"how": "sum", "window": "1d"})
ROWS = [("00:30", 1), ("01:00", 2), ("01:30", 4), ("01:00", 8), ("01:30", 4), ("02:00", 16)]


def exports(folder, day, zone=""):
    lines = ["time,device,usage\n", *(f"{day}T{clock}{zone},meter,{usage}\n" for clock, usage in ROWS)]
    (folder / "early.csv").write_text("".join(lines[:4]))
    (folder / "late.csv").write_text("".join(lines))
    return [folder]


def test_the_error_names_the_zone_and_that_gives_the_right_sum(tmp_path):
    paths = exports(tmp_path, "2021-11-07")
    with pytest.raises(Ambiguous) as raised:
        run(*JOB, paths)
    assert "--timezone" in raised.value.problem
    assert totals(run(*JOB, paths, TableOptions(timezone="America/Denver"))) == [(6, 35)]


def test_the_zone_is_not_named_if_the_times_have_one(tmp_path):
    with pytest.raises(Ambiguous) as raised:
        run(*JOB, exports(tmp_path, "2021-11-07", "Z"))
    assert "--timezone" not in raised.value.problem
