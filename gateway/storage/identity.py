"""Decides whether two observations are one record, whether they were sent or imported.

A record is identified by its series, exact time, sequence number and typed fields. How it is written makes no
difference: `20` or `20.0`, a nested object or a heading with dots, an empty cell or an absent field. Neither
do an export's bookkeeping and fields that only repeat the time, the device or the kind.

A file may hold the same record twice, such as two visits within one minute, and a job counts both. So equal
records of one file are numbered, and that *copy* is part of the identity too. A live source with
`repeats = "distinct"` numbers its equal events likewise (`gateway.delivery.undated`).

The first record of an instant takes `Observation.key`. Any other takes a key with a hash of its identity.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from hashlib import blake2b
from typing import Any

from edge.observation import Observation, alternate_key
from gateway.meaning import base_unit, key_of, names_a_source, plain_names, unit_name
from gateway.observations.formats.credentials import MASK
from gateway.observations.formats.reading import device_name, kind_name
from gateway.observations.formats.values import in_base_unit, times_in, unit_field
from gateway.observations.readings import decode_reading, is_event, notes_of, whole_value
from gateway.observations.validation import UNNUMBERED
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.storage.large_observations import stored_fingerprint, stored_observation, stored_time_s
from gateway.tables.columns.event_logs import names_a_detector

_DEPTH_MAX = 16
_SPREADSHEET_DIGITS = 15
"""Saving a workbook again may turn 0.10544100000000001 into 0.105441."""
_FORMERLY_DROPPED = re.compile(r"(?i)(key|pass|auth|appid|code|token|secret|pwd|psk)\d*(\.|$)")
_TRUTH = {"true": 1, "false": 0, "True": 1, "False": 0}


def content_of(observation: Observation, ignored: Sequence[str] = ()) -> bytes:
    """The normalised time and fields. With the copy number, they distinguish records that share a key."""
    ignored = (*ignored, *notes_of(observation.payload).bookkeeping)
    return _content(observation, _converted(_identifying_fields(observation, ignored)))


def says_the_same(one: Observation, other: Observation, ignored: Sequence[str] = (), digits: int = 0) -> bool:
    """Whether two observations with the same key have the same content. Either may omit the unit.

    With `digits`, only that many significant digits of a fraction count.
    """
    ignored = (*ignored, *notes_of(one.payload).bookkeeping, *notes_of(other.payload).bookkeeping)
    fields = _identifying_fields(one, ignored)
    other_fields = _identifying_fields(other, ignored)
    if "unit" not in fields or "unit" not in other_fields:
        fields.pop("unit", None)
        other_fields.pop("unit", None)
    fields, other_fields = _converted(fields), _converted(other_fields)
    if digits:
        fields, other_fields = _rounded(fields, digits), _rounded(other_fields, digits)
    return _content(one, fields) == _content(other, other_fields)


def is_imported_as(row: Observation, stored: Observation) -> bool:
    """Like `says_the_same`, but either reading may have further columns, or have been through a spreadsheet.

    A file may also have a built-in sensor's reading in its decoded form.
    """
    if says_the_same(row, stored, further_columns(row, stored), digits=_SPREADSHEET_DIGITS):
        return True
    return any(content in _uncatalogued_contents(row) for content in _uncatalogued_contents(stored)[:1])


def repeats(live: Observation, stored: Observation) -> bool:
    """Whether a live observation repeats the stored one: the same content and the same copy number."""
    is_same_copy = notes_of(live.payload).copy == notes_of(stored.payload).copy
    return is_same_copy and says_the_same(live, stored, _formerly_different(live, stored))


def _formerly_different(live: Observation, stored: Observation | None = None) -> list[str]:
    """The fields of a message that release 0.11.0 stored differently, if `stored` may be from that release.

    It dropped some fields as credentials, and kept others that are now masked.
    """
    cells = _cells(stored) if stored else {}
    return [
        name
        for name, cell in _cells(live).items()
        if (MASK in str(cell) and MASK not in str(cells.get(name)))
        or (name not in cells and _FORMERLY_DROPPED.search(name))
    ]


def _cells(observation: Observation) -> dict[str, Any]:
    value = whole_value(observation.payload)
    return dict(flattened(value)) if isinstance(value, dict) else {}


def is_stored_as(value: bytes, existing: bytes) -> bool:
    """Like `repeats`, for encoded observations or manifests."""
    if stored_fingerprint(existing) == stored_fingerprint(value):
        return stored_time_s(existing) == stored_time_s(value)
    live = stored_observation(value)
    stored = stored_observation(existing)
    return live is not None and stored is not None and repeats(live, stored)


def own_keys(observation: Observation, copy: int) -> list[bytes]:
    """The keys with a hash of this record's identity: the current key, then any that 0.3.0 imported under."""
    contents = dict.fromkeys((content_of(observation), *_uncatalogued_contents(observation)))
    return [_identity_key(observation, copy, content) for content in contents]


def _identity_key(observation: Observation, copy: int, content: bytes) -> bytes:
    digest = blake2b(b"%d %b" % (copy, content), digest_size=12).digest()
    return alternate_key(observation.key(), digest)


def live_keys(live: Observation) -> list[bytes]:
    """The possible keys of a live observation whose usual key is taken, in order of preference.

    The alternate key may hold an equal value from another instant of the same millisecond.
    """
    copy = notes_of(live.payload).copy
    keys = [_identity_key(live, copy, content_of(live)), live.alternate_key()]
    if live.id.sequence != UNNUMBERED:
        keys.reverse()  # as in an experiment's sink
    different = _formerly_different(live)
    if different:
        keys.append(_identity_key(live, copy, content_of(live, different)))
    return keys


def further_columns(one: Observation, other: Observation) -> list[str]:
    """The columns that only one of two readings has, if they share the value or all columns of one."""
    if one.kind == REMAINDER_KIND or is_event(one.payload) != is_event(other.payload):
        return []
    fewer, more = sorted((_columns(one), _columns(other)), key=len)
    is_extension = fewer and fewer < more and "value" not in more
    return sorted(fewer ^ more) if is_extension or "value" in fewer & more else []


def _columns(observation: Observation) -> set[str]:
    """The identifying fields without the unit, and the empty cells."""
    empty = {name for name, cell in _cells(observation).items() if cell in (None, "")}
    return (_identifying_fields(observation, ()).keys() | empty) - {"unit"}


def _identifying_fields(observation: Observation, ignored: Sequence[str]) -> dict[str, Any]:
    value = whole_value(observation.payload)
    if not isinstance(value, dict):
        value = {"value": value}
    cells = {
        name: _TRUTH.get(str(cell), cell) if isinstance(cell, str | bool) else cell
        for name, cell in flattened(value)
    }
    return identifying(observation, cells, ignored)


def identifying(observation: Observation, value: dict[str, Any], ignored: Sequence[str]) -> dict[str, Any]:
    """The fields of a decoded payload that identify it, with its value as `value` and its unit as `unit`."""
    # Only the import knows the zone and the format of an event's time.
    times = times_in(notes_of(observation.payload).times or {})
    fields = {}
    for name, cell in flattened(value):
        if cell in (None, "") or name in ignored or times.get(name) == observation.t_event:
            continue
        if not _names_its_series(observation, name, cell):
            fields[name] = cell
    if "unit" not in fields:
        unit_key = unit_field(fields)
        if unit_key:
            fields["unit"] = fields.pop(unit_key)
    return _with_value(observation.kind, fields)


def _converted(fields: dict[str, Any]) -> dict[str, Any]:
    """Convert the value to its base unit, such as 1 kW to 1000 W."""
    if "value" not in fields or not isinstance(fields.get("unit"), str):
        return fields
    unit = unit_name(fields["unit"])
    return fields | {"value": in_base_unit(fields["value"], unit), "unit": base_unit(unit)}


def _rounded(fields: dict[str, Any], digits: int) -> dict[str, Any]:
    fractions = {name: cell for name, cell in fields.items() if isinstance(cell, float) and cell % 1}
    return fields | {name: float(f"{cell:.{digits}g}") for name, cell in fractions.items()}


def _with_value(kind: str, fields: dict[str, Any]) -> dict[str, Any]:
    """Rename the field that holds the value, such as `energy` or `celsius`, to `value`, in place."""
    plain = plain_names(kind)
    names = [name for name in fields if key_of(str(name)) in plain]
    if not names:
        names = [name for name in ("celsius", "percent") if name in fields]
    if len(names) == 1:
        fields["value"] = fields.pop(names[0])
    return fields


def flattened(fields: dict[Any, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Flatten nested fields as the JSON lines reader does: `{"a": {"b": 1}}` yields `("a.b", 1)`."""
    for name, cell in fields.items():
        if isinstance(cell, dict) and prefix.count(".") < _DEPTH_MAX:
            yield from flattened(cell, f"{prefix}{name}.")
        else:
            yield f"{prefix}{name}", cell


def _names_its_series(observation: Observation, name: str, cell: Any) -> bool:
    """Whether a field only repeats the observation's kind or device."""
    if name == "kind":
        return kind_name(str(cell)) == observation.kind
    if names_a_source(name) or names_a_detector(name):
        return device_name(str(cell)) == observation.id.device
    return False


def _uncatalogued_contents(observation: Observation) -> list[bytes]:
    """The contents that release 0.3.0 may have computed for this observation.

    There can be two, because that release may have read a device name such as `002` as a number.
    It stored no remainders.
    """
    if observation.kind == REMAINDER_KIND:
        return []
    value = decode_reading(observation.kind, observation.payload)
    device = observation.id.device
    contents = [_content(observation, value)]
    if isinstance(value, dict) and device.isdecimal():
        names = [name for name, cell in value.items() if cell == device and names_a_detector(str(name))]
        if names:
            with_numeric_device = value | {names[0]: int(device)}
            contents.append(_content(observation, with_numeric_device))
    return contents


def _content(observation: Observation, value: object) -> bytes:
    """Serialise the time and the fields canonically, without fields that repeat the time.

    Stored keys contain a hash of the result, so the format must not change.
    """
    fields = value if isinstance(value, dict) else {"value": value}
    if list(fields) != ["value"]:
        times = times_in({str(name): value for name, value in fields.items()})
        fields = {name: value for name, value in fields.items() if times.get(name) != observation.t_event}
        fields = _with_value(observation.kind, fields)
    pairs: list[str] = []
    for name, cell in fields.items():
        # Whole floats become integers, so that 20.0 and 20 give the same text.
        if isinstance(cell, float) and cell.is_integer():
            cell = int(cell)
        pairs.append(ascii((name, cell)))
    pairs.sort()
    return " ".join([repr(observation.t_event), *pairs]).encode()
