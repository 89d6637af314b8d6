"""Keeps ready-made jobs from reporting 180° as the mean of 340° and 20°.

A job that selects a direction by name gets `MeanDirection` (see `query.series`). One that reads many kinds
has summed them alike by the time it knows their names, so it can only leave the mean of a direction empty.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator
from shlex import quote
from typing import Any
from unicodedata import normalize

from gateway.mapreduce.model import keys
from gateway.mapreduce.model.job import DIRECTIONS_PARAMETER, Job, JobSource
from gateway.mapreduce.model.operators import Grouping, pack_value, unpack_value
from gateway.mapreduce.model.sorted_runs import Pair

_DIRECTION = re.compile(
    r"(.*(wind|gust|wave) ?(from )?(dir|direction|bearing|deg|richtung|richting)|wdir|wd|mwd"
    r"|vind ?(retning|riktning)|tuulen ?suunta|kierunek wiatru"
    r"|dir(ection|eccion|ezione|ec?cao)? ?(du |del? |do )?(vent|viento|vento))"
    r"( (avg|mean|deg|degt|degrees|rad|radians?|\d+ ?m?))*"
)
_MAY_BE_DIRECTION = re.compile(rb"(?i)wind|gust|wave|wd|vind|tuulen|wiatru|vi?ent")
"""A quick test of a packed key."""
_SUGGESTIVE_END = re.compile(r"(?i)(?<![a-z])(dir|direction|heading|bearing|azimuth)$")
_MAY_SUGGEST = re.compile(rb"(?i)dir|heading|bearing|azimuth")
_DIRECT_RADIATION = re.compile(r"(?i)rad|solar|irr|^sw|^par")
NARROW_ARC_DEG = 20
"""Within such an arc, the plain and the circular mean differ by less than 0.05° in any window."""
_UNNAMED_KINDS = ("value", "state", "sensor")
"""With these kinds, the device's name says what is measured, as in Home Assistant."""


def is_direction(name: str) -> bool:
    """Whether a kind or heading names a compass direction.

    >>> [is_direction(name) for name in ("Wind Direction (°)", "WDIR", "wind_dir_std", "wind_speed")]
    [True, True, False, False]
    """
    unaccented = re.sub("[\u0300-\u036f]", "", normalize("NFD", name.lower()))
    return bool(_DIRECTION.fullmatch(" ".join(re.findall(r"[a-z\d]+", unaccented))))


def names_radians(text: str) -> bool:
    """Whether a unit is the radian, or a name ends with it."""
    return bool(re.search(r"(?i)(^|[\W_])rad(ians?)?\W*$", text))


def without_direction_means(
    source: JobSource, job: Job, rows: Iterable[Pair], warnings: dict[str, int]
) -> Iterator[Pair]:
    """Empty the plain means of directions in a ready-made job's rows, and add the reason to `warnings`."""
    operator = job.operator
    is_unnamed = _unnamed_test(source, job)
    columns = operator.columns if isinstance(operator, Grouping) else ()
    empty_means = {column.name: None for column in columns if column.skips_directions}
    for key, row in rows:
        choice = _choice_of_direction(key) if empty_means and _MAY_BE_DIRECTION.search(key) else ""
        if empty_means and is_unnamed:
            parts: Any = keys.unpack(key)
            if is_unnamed(parts):
                choice = f"kind={parts[job.key_names.index('kind')]}"
        if empty_means and not choice and _MAY_SUGGEST.search(key) and takes_default_mean(source):
            parts = keys.unpack(key)
            kind = parts[job.key_names.index("kind")]
            if may_average_angles(kind, unpack_value(row)):
                choice = f"kind={kind}"
        if not choice:
            yield key, row
            continue
        warnings[about_empty_mean(choice)] = 1
        yield key, pack_value(unpack_value(row) | empty_means)


def may_average_angles(kind: str, row: dict[str, Any]) -> bool:
    """Judge a series from one row of its result. Unlike a file, a live sensor has no sample to look at."""
    if not _SUGGESTIVE_END.search(kind) or _DIRECT_RADIATION.search(kind) or row.get("n", 0) < 2:
        return False
    lowest, highest = row.get("min", 0), row.get("max", row.get("value"))
    return highest is not None and bool(0 <= lowest < highest - NARROW_ARC_DEG and highest <= 360)


def about_empty_mean(choice: str) -> str:
    command = f"job run resample --set how=mean_direction --set {quote(choice)}"
    return f"directions have no plain mean or percentile, so it is left empty; use `{command}`"


def _unnamed_test(source: JobSource, job: Job) -> Callable[[Any], bool] | None:
    """A test for the keys whose mean a job leaves empty, or None if there are none."""
    in_files = json.loads(str(source.parameters.get(DIRECTIONS_PARAMETER, "[]")))
    if not (in_files or job.imported.directions) or not takes_default_mean(source):
        return None

    def test(key: Any) -> bool:
        parts = dict(zip(job.key_names, key, strict=True))
        kind = parts["kind"]
        stored_kinds = [kind, *(alias.kind for alias in job.imported.kinds if alias.name == kind)]
        return kind in in_files or any(
            series.kind in stored_kinds
            and ("device" not in parts or series.covers(parts["device"], series.kind))
            for series in job.imported.directions
        )

    return test


def takes_default_mean(source: JobSource) -> bool:
    """Whether a job has the name of a ready-made one that averages, and the user chose no method."""
    return source.name in ("hourly", "resample") and "how" not in source.parameters


def _choice_of_direction(key: bytes) -> str:
    """The parameter that selects a key's series if that is a direction, or else an empty string."""
    parts = keys.unpack(key)
    assert isinstance(parts, tuple)
    *others, kind = (part for part in parts if isinstance(part, str))
    if is_direction(kind):
        return f"kind={kind}"
    if kind in _UNNAMED_KINDS and others and is_direction(others[-1]):
        return f"device={others[-1]}"
    return ""
