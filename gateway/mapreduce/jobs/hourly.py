"""How warm or humid was it at each birdhouse, window by window?"""

from gateway.mapreduce import Count, Job, Max, Mean, Min, Observations
from gateway.mapreduce.model.query import reading, series


def job(
    kind: str = "",
    device: str = "*",
    window: str = "1h",
    timezone: str = "",
    fill: str | None = None,
    by: str = "device",
    value: str = "",
    offset: str = "0h",
) -> Job:
    kind = kind or ("*" if value else "temperature")
    readings = series(Observations(kind, device), by, value)
    windows = readings.window(window, timezone=timezone, offset=offset, fill=fill)
    return windows.aggregate(n=(value or reading, Count()), mean=Mean(), min=Min(), max=Max())
