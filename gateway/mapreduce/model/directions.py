"""Recognizes directions by their name or unit, because the mean of 340° and 20° is not 180°.

A ready-made job that selects a direction by name gets `MeanDirection` (see `query.series`). One that reads
many kinds has summed them alike by the time it knows their names, so it leaves such a mean empty.
Percentiles are plain numbers, with a warning. The values themselves never make a series a direction.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import lru_cache
from shlex import quote
from unicodedata import normalize

from gateway import rules
from gateway.mapreduce.aggregates import Mean, TimeWeightedMean
from gateway.mapreduce.aggregates.direction import MeanOfRadians
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.sorted_runs import Pair
from gateway.mapreduce.inputs.units import UnitReport
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import Job, JobSource
from gateway.mapreduce.model.operators import pack_value, unpack_value
from underlay.diagnostics import Diagnostic

_DIRECTION = re.compile(
    r"(.*(wind|gust|wave) ?(from )?(dir|direction|bearing|deg|richtung|richting)|wdir"
    r"|vind ?(retning|riktning)|tuulen ?suunta|kierunek wiatru"
    r"|dir(ection|eccion|ezione|ec?cao)? ?(du |del? |do )?(vent|viento|vento))"
    r"( (avg|mean|deg|degt|degrees|rad|radians?|\d+ ?m?))*"
)
_MAY_BE_DIRECTION = re.compile(rb"wind|gust|wave|wdir|vind|tuulen|wiatru|vi?ent")
"""A quick test of a packed key in lower case."""
_PLAIN = "a plain mean or percentile of directions is wrong if they cross north"
_DEGREES = {"°", "deg", "degt", "degree", "degrees"}
_UNNAMED_KINDS = ("value", "state", "sensor")
"""With these kinds, the device's name says what is measured, as in Home Assistant."""


def for_radians(job: Job) -> Job:
    """A ready-made job whose mean is circular for both degrees and radians."""
    grouping = job.operator
    assert isinstance(grouping, Grouping)
    columns = [
        replace(column, aggregate=MeanOfRadians()) if column.assumes_degrees else column
        for column in grouping.columns
    ]
    return replace(job, operator=Grouping(grouping.key_parts, columns, grouping.where, grouping.windows))


@lru_cache(maxsize=1024)
def is_direction(name: str) -> bool:
    """Whether a kind or heading names a compass direction.

    >>> [is_direction(name) for name in ("Wind Direction (°)", "WDIR", "wind_dir_std", "WD")]
    [True, True, False, False]
    """
    unaccented = re.sub("[\u0300-\u036f]", "", normalize("NFD", name.lower()))
    return bool(_DIRECTION.fullmatch(" ".join(re.findall(r"[a-z\d]+", unaccented))))


def names_radians(text: str) -> bool:
    """Whether a unit is the radian, or a name ends with it."""
    return bool(re.search(r"(?i)(^|[\W_])rad(ians?)?\W*$", text))


def noting_directions(
    source: JobSource, job: Job, rows: Iterable[Pair], warnings: dict[str, int]
) -> Iterator[Pair]:
    """Pass on a job's rows, without plain means of several directions. Adds to `warnings`."""
    if not _has_plain_statistics(job):
        yield from rows
        return
    heading = str(source.parameters.get("value", ""))
    chosen_column = "--set " + quote(f"value={heading}") if is_direction(heading) else ""
    assert isinstance(job.operator, Grouping)
    columns = job.operator.columns
    means = [column.name for column in columns if isinstance(column.aggregate, Mean | TimeWeightedMean)]
    problem = f"{_PLAIN}, so such means are left empty" if means else _PLAIN
    for key, row in rows:
        choice = chosen_column or _choice_of_direction(key)
        if choice:
            warnings[f"{problem}; use `job run resample {choice}`"] = 1
            cells = unpack_value(row)
            is_single_reading = cells.get("n") == 1 and "coverage" not in cells
            if not is_single_reading:
                row = pack_value(cells | dict.fromkeys(means))
        yield key, row


def about_degrees(job: Job, units: UnitReport | None) -> Iterator[Diagnostic]:
    """Warn of the readings that only their unit shows to be angles."""
    if units is None or not _has_plain_statistics(job):
        return
    for kind in units.kinds:
        if not is_direction(kind) and _DEGREES.intersection(map(str.lower, units.stated_units_of(kind))):
            hint = "For a direction, use the job resample with --set how=mean_direction."
            yield rules.SUSPECT_SERIES(f"{kind!r} is in degrees; {_PLAIN}", hint)


def expects_radians(job: Job) -> bool:
    """Whether the job comes from `for_radians`."""
    columns = job.operator.columns if isinstance(job.operator, Grouping) else ()
    return any(isinstance(column.aggregate, MeanOfRadians) for column in columns)


def _has_plain_statistics(job: Job) -> bool:
    operator = job.operator
    return isinstance(operator, Grouping) and any(column.skips_directions for column in operator.columns)


def _choice_of_direction(key: bytes) -> str:
    """The flags that give the circular mean of a key's series. Empty if that is no direction."""
    if not _MAY_BE_DIRECTION.search(key.lower()):  # a pattern that ignores case is several times slower
        return ""
    parts = keys.unpack(key)
    assert isinstance(parts, tuple)
    *others, kind = (part for part in parts if isinstance(part, str))
    if is_direction(kind):
        return "--set " + quote(f"kind={kind}")
    if kind in _UNNAMED_KINDS and others and is_direction(others[-1]):
        return "--set how=mean_direction --set " + quote(f"device={others[-1]}")
    return ""
