"""What is the value of each series at regular times, including those without a reading?"""

from gateway.mapreduce import (
    Count,
    Coverage,
    First,
    Increase,
    Integral,
    Job,
    Last,
    Max,
    Mean,
    MeanDirection,
    Min,
    Observations,
    Sum,
    TimeOn,
    TimeWeightedMean,
)
from gateway.mapreduce.model.query import series

METHODS = {
    "mean": Mean(),
    "last": Last(),
    "first": First(),
    "min": Min(),
    "max": Max(),
    "sum": Sum(),
    "mean_direction": MeanDirection(),
}
TIME_WEIGHTED = {
    "time_weighted_mean": TimeWeightedMean(),
    "integral": Integral(per="1h"),
    "time_on": TimeOn(per="1h"),
    "increase": Increase(),
}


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
    interval_start: str | None = None,
    interval_end: str | None = None,
    on: str = "",
) -> Job:
    methods = METHODS | TIME_WEIGHTED
    if how not in methods:
        raise ValueError(f"how must be one of {', '.join(methods)}, not {how!r}")
    if on:
        if how != "time_on":
            raise ValueError(f"on={on} needs how=time_on")
        methods[how] = TimeOn(per="1h", on=on)
    if fill == "previous" and how != "sum":
        fill = "last"  # the previous reading, not the previous window's mean
    if how == "increase":
        if fill not in ("empty", "last", "linear"):
            raise ValueError(f"with how=increase, use fill=linear to spread each step, or remove fill={fill}")
    elif how in TIME_WEIGHTED and fill not in ("empty", "last"):
        raise ValueError(f"with how={how}, each value holds until the next one; remove fill={fill}")
    if how in TIME_WEIGHTED and by and "device" not in map(str.strip, by.split(",")):
        by += ",device"  # a value holds until the next one of the same device
    readings = series(Observations(kind, device, since=since, until=until), by, value)
    windows = readings.window(
        window,
        timezone=timezone,
        offset=offset,
        fill=fill,
        gap_max=gap_max,
        interval_start=interval_start,
        interval_end=interval_end,
    )
    if how in TIME_WEIGHTED:
        return windows.aggregate(n=(value or "value", Count()), value=methods[how], coverage=Coverage(on))
    return windows.aggregate(n=(value or "value", Count()), value=methods[how])
