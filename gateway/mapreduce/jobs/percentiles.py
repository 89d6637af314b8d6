"""Below which values lie half of the readings of each birdhouse, 90 and 99 percent?"""

from gateway.mapreduce import Count, Job, Observations, Quantile
from gateway.mapreduce.model.query import reading, series


def job(kind: str = "temperature", error: float = 0.01, by: str = "device", value: str = "") -> Job:
    if value and kind == "temperature":  # the default kind does not restrict a column that is named
        kind = "*"
    readings = series(Observations(kind), by, value)
    return readings.aggregate(
        n=(value or reading, Count()),
        p50=Quantile(0.5, error),
        p90=Quantile(0.9, error),
        p99=Quantile(0.99, error),
    )
