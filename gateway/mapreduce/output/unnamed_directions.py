"""Recognizes directions by their values, before a ready-made job takes their plain mean.

`model.directions` handles those with a known name. Values are weaker evidence, so the user is asked.
Among other kinds, the mean is left empty. An import records its finding in the catalogue.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain, islice, pairwise
from typing import Any

from msgspec.structs import replace

from gateway.mapreduce.aggregates import Mean
from gateway.mapreduce.aggregates.direction import compass_degrees
from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.directions import (
    NARROW_ARC_DEG,
    about_empty_mean,
    is_direction,
    takes_default_mean,
)
from gateway.mapreduce.model.inputs import AmbiguousFile, FileSplit, Selection
from gateway.mapreduce.model.job import DIRECTIONS_PARAMETER, JobSource
from gateway.mapreduce.model.job_loading import load
from gateway.mapreduce.model.operators import Grouping
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.output.results import Result
from gateway.observations.formats.reading import kind_name
from underlay.data.meaning import QUANTITIES, is_one_of
from underlay.data.tables.ambiguity import Choice

_SAMPLE_RECORDS = 10_000
_CROSSINGS_MIN = 3
_SUGGESTIVE_NAME = re.compile(r"(?i)(?<![a-z])(dir|ddd?|drct|direction|heading|bearing|azimuth)(?![a-z])")
"""Such a name needs less evidence. It is not enough, since `DD` also stands for degree days."""


def with_directions(source: JobSource, sample: Iterable[Record]) -> JobSource:
    """Tell a job which kinds of its files look like directions. Raises AmbiguousFile if it has no others."""
    if not _may_ask(source):
        return source
    job = load(source)
    if is_one_of(job.source.kind, QUANTITIES):
        return source
    grouping = job.operator
    assert isinstance(grouping, Grouping)
    takes_plain_mean = any(type(column.aggregate) is Mean for column in grouping.columns)
    if not takes_plain_mean and source.name == "resample":
        return source
    by_kind: dict[str, dict[str, list[Any]]] = defaultdict(lambda: defaultdict(list))
    for record in filter(job.source.takes(), sample):
        value = grouping.columns[-1].value(record)
        if value is not None:
            key = repr([record.device, *(part(record) for part in grouping.key_parts)])
            by_kind[record.kind][key].append(value)

    directions = []
    for kind, series in by_kind.items():
        name = str(source.parameters.get("value") or kind)
        if len(by_kind) == 1 and all(compass_degrees(value) is not None for value in chain(*series.values())):
            raise AmbiguousFile(f"{name!r} has compass points, which are not numbers", _choices(source)[:1])
        if takes_plain_mean and not _is_known(name) and wraps_around(name, list(series.values())):
            if len(by_kind) == 1:
                raise _question(source, name)
            directions.append(kind)
    if not directions:
        return source
    return replace(source, parameters={**source.parameters, DIRECTIONS_PARAMETER: json.dumps(directions)})


def check_stored_mean(source: JobSource, result: Result) -> None:
    """Raise AmbiguousFile if a job over the store has read nothing but an unnamed direction."""
    if not result.facts.suspect_series or not _may_ask(source):
        return
    kinds = set()
    for key, row in result.rows():
        if row.get("mean", row.get("value")) is not None:
            return
        kinds.add(key[result.key_names.index("kind")])
    if len(kinds) == 1:
        kind = min(kinds)
        if not _is_known(kind) and about_empty_mean(f"kind={kind}") in result.facts.suspect_series:
            raise _question(source, kind)


def stored_directions(table: FileSplit) -> tuple[str, ...]:
    """The kinds under which an import stores a table's unnamed directions."""
    by_kind: dict[str, dict[str, list[Any]]] = defaultdict(lambda: defaultdict(list))
    for record in islice(records_of_file(table, Selection(), lambda *_: None), _SAMPLE_RECORDS):
        assert isinstance(record, Record)
        by_kind[record.kind][record.device].append(record.value)
    return tuple(
        kind_name(kind)
        for kind, series in by_kind.items()
        if not _is_known(kind) and wraps_around(kind, list(series.values()))
    )


def _may_ask(source: JobSource) -> bool:
    return takes_default_mean(source) and source.text == ready_made(source.name).text


def _is_known(name: str) -> bool:
    return is_direction(name) or is_one_of(name, QUANTITIES)


def _question(source: JobSource, name: str) -> AmbiguousFile:
    return AmbiguousFile(f"{name!r} looks like a direction, which wraps around at 360", _choices(source))


def _choices(source: JobSource) -> list[Choice]:
    replaces_job = ("hourly", "resample") if source.name == "hourly" else None
    return [
        Choice("the mean direction", parameters={"how": "mean_direction"}, replaces_job=replaces_job),
        Choice("the plain mean", parameters={"how": "mean"}, replaces_job=replaces_job),
    ]


def wraps_around(name: str, series: Sequence[Sequence[Any]]) -> bool:
    """Whether the values of some series wander around a circle of 360 degrees. The limits are assumptions."""
    # A 0 says nothing, since it also stands for calm, darkness and off.
    numbers = [[value for value in values if isinstance(value, int | float) and value] for values in series]
    angles = list(chain(*numbers))
    if not all(0 < angle <= 360 for angle in angles):
        return False
    if _SUGGESTIVE_NAME.search(re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name)):
        return max(angles, default=0) - min(angles, default=0) > NARROW_ARC_DEG
    steps = [after - before for values in numbers for before, after in pairwise(values)]
    # A load that switches between 5 W and 350 W is rarely in between.
    between = [angle for angle in angles if 30 <= angle < 330]
    if len(between) < len(angles) / 3 or len({angle // 30 for angle in between}) < 8:
        return False
    # A counter wraps only one way. On a line, the longest jumps are the rarest. On a circle, half turns are.
    crossings = min(sum(step > 315 for step in steps), sum(step < -315 for step in steps))
    half_turns = sum(157.5 < abs(step) <= 202.5 for step in steps)
    return crossings >= max(_CROSSINGS_MIN, half_turns)
