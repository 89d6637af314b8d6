"""How warm or humid was it at each birdhouse, window by window?"""

from gateway.mapreduce import Count, Job, Max, Mean, Min, Observations
from gateway.mapreduce.model.query import reading, series


def job(
    kind: str = "temperature",
    device: str = "*",
    window: str = "1h",
    timezone: str = "",
    fill: str | None = None,
    by: str = "device",
    value: str = "",
) -> Job:
    if value and kind == "temperature":  # the default kind does not restrict a column that is named
        kind = "*"
    readings = series(Observations(kind, device), by, value).window(window, timezone=timezone, fill=fill)
    return readings.aggregate(n=(value or reading, Count()), mean=Mean(), min=Min(), max=Max())
