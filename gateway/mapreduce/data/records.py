"""`Record`, a mapper's input for an observation."""

from __future__ import annotations

from functools import cached_property
from typing import Any

import msgspec

from edge.observation import Observation
from gateway.mapreduce.data.counters import count
from gateway.mapreduce.data.line import Line
from gateway.meaning import is_guess
from gateway.observations.readings import decode_reading, is_event, is_unclear

GUESSED = "values guessed from a field of another name (name it like the kind, or choose it in the job)"
"""The name of the counter for values whose field had to be guessed."""
_LARGE_BYTES = 1 << 16


def is_large_file(payload: bytes) -> bool:
    """Whether a payload is large and not msgpack. Decoding it would only make two copies in base64."""
    if len(payload) < _LARGE_BYTES:
        return False
    try:
        msgspec.msgpack.decode(payload, type=msgspec.Raw)
    except (msgspec.DecodeError, RecursionError):
        return True
    return False


class Record:
    """One observation.

    Attributes:
        sequence: the sequence number that the device assigned.
        t_event: the time in the data set, in Unix seconds.
        t_gen: the time of generation on the device's clock, in seconds.
        payload: the raw bytes from the device.
    """

    numbered = True
    """Whether `sequence` is the device's own number."""
    added_fields: tuple[str, ...] = ()
    """The fields that are not in the payload, such as other cells of an imported row."""
    conversion: tuple[str, str] | None = None
    """In a table or import with converted units: the unit in the file, and the unit of `value`."""
    in_radians = False
    """Set only for a ready-made job's mean of directions (`compute.radians`)."""

    def __init__(
        self, device: str, sequence: int, kind: str, t_event: float, t_gen: float, payload: bytes
    ) -> None:
        self.device = device
        self.sequence = sequence
        self.kind = kind
        self.t_event = t_event
        self.t_gen = t_gen
        self.payload = payload

    @classmethod
    def of(cls, observation: Observation) -> Record:
        """Convert a stored observation."""
        return cls(
            observation.id.device,
            observation.id.sequence,
            observation.kind,
            observation.t_event,
            observation.t_gen,
            observation.payload,
        )

    @cached_property
    def fields(self) -> dict[str, Any]:
        """The decoded reading, such as `{"celsius": 3.9}`. Empty if the payload is not a reading."""
        if is_large_file(self.payload):
            return {}
        decoded = decode_reading(self.kind, self.payload)
        if isinstance(decoded, int | float):
            return {"value": decoded}
        return decoded if isinstance(decoded, dict) else {}

    @cached_property
    def value(self) -> Any:
        """The field `value`, or else the first field (such as `celsius`). None without fields."""
        fields = self.fields
        if "value" in fields or not fields:
            return fields.get("value")
        name, value = next(iter(fields.items()))
        if is_event(self.payload):
            return value
        if is_guess(self.kind, str(name)) or (len(fields) > 1 and is_unclear(self.kind, fields)):
            count(GUESSED)
        return value

    def add_field(self, name: str, cell: Any) -> None:
        """Add a field, unless the record has it."""
        if name not in self.fields:
            self.fields[name] = cell
            self.added_fields += (name,)

    def _column(self, heading: str) -> Any:
        if heading not in self.fields:
            raise AttributeError(
                f"a record has no {heading!r}, because it is no line of text; use record.fields[COLUMN], or "
                'add records="lines" to the job'
            )
        return self.fields[heading]

    # In `.key("file")`, these names mean an attribute of a line, but a column of a table.
    text = property(lambda self: self._column("text"))
    file = property(lambda self: self._column("file"))
    offset = property(lambda self: self._column("offset"))

    def __str__(self) -> str:
        return f"{self.device}:{self.sequence}"

    def __repr__(self) -> str:
        return f"<Record {self.device}:{self.sequence} {self.kind} at {self.t_event:.3f}>"


class Row(Record):
    """A record from a file, with its fields already parsed."""

    def __init__(
        self, device: str, sequence: int, kind: str, t_event: float, t_gen: float, fields: dict[str, Any]
    ) -> None:
        if "value" in fields:
            value = fields["value"]
        else:
            value = next(iter(fields.values()), None)
        # One assignment bypasses the cached properties, which are too slow for millions of rows.
        self.__dict__ = {
            "device": device,
            "sequence": sequence,
            "kind": kind,
            "t_event": t_event,
            "t_gen": t_gen,
            "payload": b"",
            "fields": fields,
            "value": value,
        }


class UnnumberedRow(Row):
    """A row of a file without the column `sequence`: its `sequence` counts the lines below the header."""

    numbered = False

    def __str__(self) -> str:
        return f"{self.device} in line {self.sequence + 1}"


AnyRecord = Record | Line
