"""Below which values lie half of the readings of each birdhouse, 90 and 99 percent?"""

from gateway.mapreduce import Count, Job, Observations, Quantile
from gateway.mapreduce.model.query import reading, series


def job(
    kind: str = "",
    error: float = 0.01,
    by: str = "device",
    value: str = "",
    window: str | None = None,
    timezone: str = "",
    offset: str = "0h",
) -> Job:
    kind = kind or ("*" if value else "temperature")
    readings = series(Observations(kind), by, value)
    if window:
        readings = readings.window(window, timezone=timezone, offset=offset)
    elif offset != "0h":
        raise ValueError("offset needs a window, such as window=1d")
    return readings.aggregate(
        n=(value or reading, Count()),
        p50=Quantile(0.5, error),
        p90=Quantile(0.9, error),
        p99=Quantile(0.99, error),
    )
