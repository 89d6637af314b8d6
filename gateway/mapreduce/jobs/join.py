"""How warm was it at a birdhouse each time something moved there?

A join on the reducers' side: readings and events of a device meet under its name, and each event gets the
last reading up to its time.
"""

from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import Any

from gateway.mapreduce import Job, Observations, Record, count
from gateway.mapreduce.aggregates.extremes import tie_order
from gateway.mapreduce.model.query import reading


def job(events: str = "motion*", readings: str = "temperature") -> Job:
    def mapper(record: Record) -> Iterator[tuple[str, list[Any]]]:
        if fnmatchcase(record.kind, readings):
            if record.value is not None:
                yield record.device, [record.t_event, 0, record.value]
        elif fnmatchcase(record.kind, events) and reading(record) is not None:
            yield record.device, [record.t_event, 1, record.value]

    def reducer(device: str, values: Iterator[list[Any]]) -> Iterator[dict[str, object]]:
        latest = None
        for t_event, is_event, value in sorted(values, key=lambda each: (*each[:2], tie_order(each[2]))):
            if not is_event:
                latest = value
            elif latest is None:
                count("events before the first reading")
            else:
                yield {"t_event": t_event, "seconds": value, "value": latest}

    return Observations(kinds=[events, readings]).map(mapper, reducer, key_names=("device",))
