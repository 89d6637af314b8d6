"""Recognizes directions by their values, before a ready-made job takes their plain mean.

`model.directions` handles those with a known name. Values are weaker evidence, so the user is asked.
"""

from __future__ import annotations

import glob
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain, pairwise
from typing import Any

from gateway.mapreduce.aggregates import Mean
from gateway.mapreduce.aggregates.direction import compass_degrees
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.directions import is_direction
from gateway.mapreduce.model.inputs import AmbiguousFile
from gateway.mapreduce.model.job import JobSource, load
from gateway.mapreduce.model.operators import Grouping
from gateway.mapreduce.model.records import Record
from underlay.data.meaning import QUANTITIES, is_one_of
from underlay.data.tables.ambiguity import Choice

_CROSSINGS_MIN = 3
_SUGGESTIVE_NAME = re.compile(r"(?i)(?<![a-z])(dir|ddd?|drct|direction|heading|bearing|azimuth)(?![a-z])")
"""Such a name needs less evidence. It is not enough, since `DD` also stands for degree days."""


def check_plain_mean(source: JobSource, sample: Iterable[Record]) -> None:
    """Raise AmbiguousFile if the job averages what looks like directions, and the user chose no method."""
    if source.name not in ("hourly", "resample") or "how" in source.parameters:
        return
    job = load(source)
    if source.text != ready_made(source.name).text or is_one_of(job.source.kind, QUANTITIES):
        return
    grouping = job.operator
    assert isinstance(grouping, Grouping)
    takes_plain_mean = any(type(column.aggregate) is Mean for column in grouping.columns)
    if not takes_plain_mean and source.name == "resample":
        return
    by_kind: dict[str, dict[str, list[Any]]] = defaultdict(lambda: defaultdict(list))
    for record in filter(job.source.takes(), sample):
        value = grouping.columns[-1].value(record)
        if value is not None:
            key = repr([record.device, *(part(record) for part in grouping.key_parts)])
            by_kind[record.kind][key].append(value)

    replaces_job = ("hourly", "resample") if source.name == "hourly" else None
    for kind, series in by_kind.items():
        name = str(source.parameters.get("value") or kind)
        parameters = {"how": "mean_direction"}
        if len(by_kind) > 1:
            parameters["kind"] = glob.escape(kind)
        circular = Choice("the mean direction", parameters=parameters, replaces_job=replaces_job)
        if len(by_kind) == 1 and all(compass_degrees(value) is not None for value in chain(*series.values())):
            raise AmbiguousFile(f"{name!r} has compass points, which are not numbers", [circular])
        is_known = is_direction(name) or is_one_of(name, QUANTITIES)
        if takes_plain_mean and not is_known and wraps_around(name, list(series.values())):
            plain = Choice("the plain mean", parameters={"how": "mean"}, replaces_job=replaces_job)
            problem = f"{name!r} wraps around between 360 and 0, as a direction does"
            raise AmbiguousFile(problem, [circular, plain])


def wraps_around(name: str, series: Sequence[Sequence[Any]]) -> bool:
    """Whether the values of some series wander around a circle of 360 degrees. The limits are assumptions."""
    # A 0 says nothing, since it also stands for calm, darkness and off.
    numbers = [[value for value in values if isinstance(value, int | float) and value] for values in series]
    angles = list(chain(*numbers))
    if not all(0 < angle <= 360 for angle in angles):
        return False
    steps = [after - before for values in numbers for before, after in pairwise(values)]
    if _SUGGESTIVE_NAME.search(name):
        return any(abs(step) > 270 for step in steps)
    # A load that switches between 5 W and 350 W is rarely in between.
    between = [angle for angle in angles if 30 <= angle < 330]
    if len(between) < len(angles) / 3 or len({angle // 30 for angle in between}) < 8:
        return False
    # A counter wraps only one way. On a line, the longest jumps are the rarest. On a circle, half turns are.
    crossings = min(sum(step > 315 for step in steps), sum(step < -315 for step in steps))
    half_turns = sum(157.5 < abs(step) <= 202.5 for step in steps)
    return crossings >= max(_CROSSINGS_MIN, half_turns)
