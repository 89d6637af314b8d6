"""What is the value of each series at regular times, including those without a reading?"""

from gateway.mapreduce import Count, First, Job, Last, Max, Mean, Min, Observations, Sum
from gateway.mapreduce.model.query import series

METHODS = {"mean": Mean(), "last": Last(), "first": First(), "min": Min(), "max": Max(), "sum": Sum()}


def job(
    kind: str = "*",
    device: str = "*",
    window: str = "1h",
    how: str = "mean",
    fill: str = "empty",
    gap_max: str | None = None,
    timezone: str = "",
    since: str | None = None,
    until: str | None = None,
    by: str = "device",
    value: str = "",
    offset: str = "0h",
) -> Job:
    if how not in METHODS:
        raise ValueError(f"how must be one of {', '.join(METHODS)}, not {how!r}")
    readings = series(Observations(kind, device, since=since, until=until), by, value)
    windows = readings.window(window, timezone=timezone, offset=offset, fill=fill, gap_max=gap_max)
    return windows.aggregate(n=(value or "value", Count()), value=METHODS[how])
