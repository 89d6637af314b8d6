"""The objects and list items inside a source's message: which series each belongs to, and which time it has.

A *place* is the path of an object. An *item* is an object in a list. Whether an item gets its own time never
depends on how many others its list has.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Container
from typing import Any

from gateway.meaning import names_a_source
from gateway.observations.formats.credentials import MASK
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.timestamps import (
    DAY_S,
    Envelope,
    Timestamp,
    UnplacedTime,
    check_is_current,
    is_creation_time,
    may_be_registration,
    named_timestamp,
    timestamps_in,
)
from gateway.observations.formats.values import is_time_name, scalar

Path = tuple[str, ...]
Fields = dict[Path, Any]
"""The scalar values of a message by their path: `{"a": [7]}` has the path `("a", "0")`."""
_Objects = dict[Path, dict[str, Any]]

_HISTORY_S_MAX = 30 * DAY_S
"""An item's `created_at` that is older may date a backlog or a device's registration."""
_IDENTIFIER = re.compile(r"(id|idx|no|number|ch|channel|port|pin|addr|address|serial)$", re.IGNORECASE)


def objects_of(fields: Fields) -> _Objects:
    """The scalar values of each object in a message. A wrapped time belongs to the object around it."""
    objects: _Objects = {}
    for path, value in fields.items():
        if not path:
            continue
        is_wrapped_time = len(path) > 1 and path[-1] == "value" and is_time_name(path[-2])
        cut = -2 if is_wrapped_time else -1
        objects.setdefault(path[:cut], {})[".".join(path[cut:])] = value
    return objects


def item_labels(place: Path, values: dict[str, Any]) -> dict[str, str]:
    """Return the fields that identify an item of a nested list, whose position may vary between messages."""
    if len(place) < 2 or not _is_item(place):
        return {}
    labels: dict[str, str] = {}
    for name in sorted(values):
        label = label_of(name, values[name])
        if label is not None and names_a_source(name):
            labels[name] = str(label)
    if "measurementId" in values:  # SenseCAP's older decoders give only a number, and the newer also a name
        is_named = "type" in labels and not labels["type"].startswith(("report_", "upload_"))
        labels["measurementId"] = "" if is_named else str(whole(values["measurementId"]))
    return labels


def label_of(name: str, value: Any) -> str | int | None:
    """The value if it can identify a sensor. Channel 2.0 is channel 2, but depth 2.0 is a reading."""
    if isinstance(value, float) and _IDENTIFIER.search(name):
        value = whole(value)
    return value if type(value) in (str, int) and value != MASK else None


def whole(value: Any) -> Any:
    """Convert a float to an integer if it stands for exactly one."""
    if isinstance(value, float) and value.is_integer() and abs(value) <= 2**53:
        return int(value)
    return value


def without_positions(path: Path) -> str:
    """The name that a field has in every item of its list.

    >>> without_positions(("readings", "0", "created_at"))
    'readings.created_at'
    """
    return ".".join(key for key in path if not key.isdecimal())


def named_item_times(fields: Fields, name: str, timezone: str) -> dict[Path, Timestamp]:
    """The times in the items' field `name`, such as `readings.at`, by place. Raises Malformed.

    An item whose clock was never set is left out.
    """
    paths = {_item_around(path): path for path in fields if without_positions(path) == name}
    lists = {place[:-1] for place in paths}
    for place in map(_item_around, fields):
        if place and place[:-1] in lists and place not in paths:
            raise Malformed(f"the item {'.'.join(place)[:100]} has no time in {name}")
    times = {}
    for place, path in paths.items():
        timestamp = named_timestamp(".".join(path), fields[path], timezone)
        if timestamp:
            times[place] = timestamp._replace(field=".".join(path[len(place) :]))
    return times


def object_times(
    fields: Fields, envelope: Envelope, stored: Collection[Path], *, items_form_series: bool
) -> dict[Path, Timestamp]:
    """The time of each object that has one. Raises UnplacedTime if a `stored` field would get a wrong time.

    Args:
        items_form_series: false if the source picks items by their position, or stores them as one event.
    """
    objects = objects_of(fields)
    labels = {place: item_labels(place, values) for place, values in objects.items()}
    history = _history(labels) if items_form_series else set()
    times = dict(envelope.item_times)
    for place in sorted(objects, key=len):  # outer objects first
        timestamps = timestamps_in(objects[place], envelope.timezone)
        is_named = place in envelope.item_times or innermost_with_time(place, envelope.item_times) is not None
        if is_named or not timestamps:
            continue
        best = timestamps[0]
        outer_place = innermost_with_time(place, times)
        outer = envelope.time if outer_place is None else times[outer_place]
        if outer and may_be_registration(best, outer):
            if place not in history:
                # If it dated the readings, all messages of the device would have one time.
                others = (timestamp for timestamp in timestamps if not is_creation_time(timestamp.field))
                best = next(others, outer)._replace(field=best.field)
            elif not envelope.is_settled and (labels[place] or outer.unix_s - best.unix_s > _HISTORY_S_MAX):
                # Alone in its list, an item with labels would have the outer time. It must not get another.
                name = without_positions((*place, best.field))[:100]
                raise UnplacedTime(
                    f"{name} is days before {outer.field}, and may date a reading or a device",
                    "set `time` to the field that dates the readings",
                )
        times[place] = best
    if not envelope.is_settled:
        for place in _undated_objects(fields, stored, times, history):
            values = objects.get(place, {})
            if place not in history and (envelope.time or innermost_with_time(place, times) is not None):
                values = {name: value for name, value in values.items() if not is_creation_time(name)}
            prefix = without_positions(place) + "."
            check_is_current(values, envelope.unix_now, is_item=place in history, prefix=prefix)
    return times


def innermost_with_time(path: Path, times: Container[Path]) -> Path | None:
    """The place of the innermost object around a value that has a time, if any."""
    for depth in reversed(range(len(path))):
        if path[:depth] in times:
            return path[:depth]
    return None


def _is_item(place: Path) -> bool:
    return bool(place) and place[-1].isdecimal()


def _item_around(path: Path) -> Path:
    """The place of the innermost item that has a field, or else that of the message."""
    place = path[:-1]
    while place and not _is_item(place):
        place = place[:-1]
    return place


def _history(labels: dict[Path, dict[str, str]]) -> set[Path]:
    """The items that only their times tell apart: those without labels, or with the labels of another."""
    series = {place: (place[:-1], *labels[place].values()) for place in labels if _is_item(place)}
    counts = Counter(series.values())
    return {place for place in series if not labels[place] or counts[series[place]] > 1}


def _undated_objects(
    fields: Fields, stored: Collection[Path], times: Container[Path], history: Container[Path]
) -> list[Path]:
    """The nested objects whose readings get their time from further out.

    One that has only texts, such as a firmware's version and date, counts only in a history.
    """
    places: dict[Path, None] = {}
    for path in stored:
        is_number = isinstance(scalar(fields[path]), int | float)
        place = path[:-1]
        while place and place not in times:
            if is_number or place in history:
                places[place] = None
            place = place[:-1]
    return list(places)
