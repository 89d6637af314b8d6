"""Keeps ready-made jobs from reporting 180° as the mean of 340° and 20°.

A job that selects a direction by name gets `MeanDirection` (see `query.series`). One that reads many kinds
has summed them alike by the time it knows their names, so it can only leave the mean of a direction empty.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from shlex import quote
from unicodedata import normalize

from gateway.mapreduce.model import keys
from gateway.mapreduce.model.operators import Grouping, Operator, pack_value, unpack_value
from gateway.mapreduce.model.sorted_runs import Pair

_DIRECTION = re.compile(
    r"(.*(wind|gust|wave) ?(from )?(dir|direction|bearing|deg|richtung|richting)|wdir|wd|mwd"
    r"|vind ?(retning|riktning)|tuulen ?suunta|kierunek wiatru"
    r"|dir(ection|eccion|ezione|ec?cao)? ?(du |del? |do )?(vent|viento|vento))"
    r"( (avg|mean|deg|degt|degrees|rad|radians?|\d+ ?m?))*"
)
_MAY_BE_DIRECTION = re.compile(rb"(?i)wind|gust|wave|wd|vind|tuulen|wiatru|vi?ent")
"""A quick test of a packed key."""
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
    operator: Operator, rows: Iterable[Pair], warnings: dict[str, int]
) -> Iterator[Pair]:
    """Empty the plain means of directions in a ready-made job's rows, and add the reason to `warnings`."""
    columns = operator.columns if isinstance(operator, Grouping) else ()
    empty_means = {column.name: None for column in columns if column.skips_directions}
    for key, row in rows:
        choice = _choice_of_direction(key) if empty_means and _MAY_BE_DIRECTION.search(key) else ""
        if not choice:
            yield key, row
            continue
        command = f"job run resample --set how=mean_direction --set {quote(choice)}"
        warnings[f"directions have no plain mean or percentile, so it is left empty; use `{command}`"] = 1
        yield key, pack_value(unpack_value(row) | empty_means)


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
