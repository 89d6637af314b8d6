"""The panes of a column are the windows of each of its times."""

from math import inf, nextafter

import numpy as np
import pytest
from msgspec.structs import replace

from gateway.mapreduce.aggregates.windows import Windows
from gateway.mapreduce.columnar.panes import panes_of

HOURS = Windows.of("1h")


@pytest.mark.parametrize("first_s", [-7200, 3600, 1_729_987_200])
@pytest.mark.parametrize(
    "windows",
    [
        HOURS,
        Windows.of(7),
        Windows.of(2.5),
        Windows.of("1h", "15min"),
        Windows.of("1h", zone="Asia/Kolkata"),
        replace(HOURS, lag_s=60),
        replace(HOURS, since_s=7200, until_s=10_800),
    ],
)
def test_times_around_the_edges_of_windows(windows, first_s):
    times = [nextafter(t_s, to) for t_s in range(first_s, first_s + 30_000, 900) for to in (inf, t_s, -inf)]
    for column in (times, sorted(times), []):
        panes, codes = panes_of(np.array(column), windows)
        assert repr([panes[code] for code in codes]) == repr(list(map(windows.starts, column)))


def test_plain_windows_are_not_looked_up_one_by_one(monkeypatch):
    monkeypatch.setattr(Windows, "starts", lambda *_: pytest.fail("plain windows must use `_by_division`"))
    panes, _ = panes_of(np.arange(0.0, 36_000, 60), HOURS)
    assert len(panes) == 10
