"""An imported reading: what identifies it, and what the store can hold.

A reading is identified by its series, exact time, sequence number and decoded value, never by its file or
line. A file may hold the same reading twice, such as two visits within one minute, and a job counts both. So
equal readings of one file are numbered, and that `copy` is part of the identity too.
"""

from __future__ import annotations

from hashlib import blake2b
from math import inf
from typing import Annotated

import msgspec

from edge.observation import Observation, alternate_key
from gateway.formats.values import times_in
from gateway.readings import decode_reading, whole_value
from gateway.validation import EVENT_S_MAX, PAYLOAD_LIMIT_MAX, UNNUMBERED, Limits, validation_error
from underlay.data.meaning import key_of, plain_names
from underlay.messages import Message

READINGS_MAX = 2000
"""Per request."""
LIMITS = msgspec.structs.replace(Limits.for_payloads(PAYLOAD_LIMIT_MAX), future_s_max=inf)
"""An import takes whatever any service can export."""


class Imported(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A reading from a file."""

    observation: Observation
    copy: Annotated[int, msgspec.Meta(ge=0)] = 0
    """How many equal readings its file has before it."""

    def own_key(self) -> bytes:
        """A storage key that no other reading can have. It sorts directly after `Observation.key`."""
        digest = blake2b(b"%d %b" % (self.copy, content_of(self.observation)), digest_size=12).digest()
        return alternate_key(self.observation.key(), digest)


class Import(Message, frozen=True, array_like=True, tag=20):
    """An endpoint submits valid readings. The reply is an `Answer` with `ImportCounts`."""

    transport = "local"
    token: int
    readings: tuple[Imported, ...]
    measure: bool = False
    """Store nothing, and answer with the size of the new readings by kind."""


class AskBudgets(Message, frozen=True, array_like=True, tag=21):
    """The reply is an `Answer` with a `Budget` for each of retention's limits on size."""

    transport = "local"
    token: int


class ImportCounts(msgspec.Struct, frozen=True):
    """How many readings were written, and how many the store already had."""

    new: int
    known: int


def content_of(observation: Observation) -> bytes:
    """What distinguishes observations with one key. Spellings such as 20 and 20.0 make no difference."""
    return _content(observation, decode_reading(observation.kind, observation.payload))


def says_the_same(one: Observation, other: Observation) -> bool:
    """Whether two observations with one key are one reading. Either may leave out the unit.

    This compares whole payloads, because `decode_reading` leaves out fields that a built-in sensor lacks.
    """
    values = [whole_value(each.payload) for each in (one, other)]
    if len(stating := [each for each in values if isinstance(each, dict) and "unit" in each]) == 1:
        del stating[0]["unit"]
    return _content(one, values[0]) == _content(other, values[1])


def repeats(live: Observation, stored: Observation) -> bool:
    """Whether a message without a number says the same as the observation at its key."""
    return live.id.sequence == UNNUMBERED and says_the_same(live, stored)


def _content(observation: Observation, value: object) -> bytes:
    """A message keeps its time as a field and may call its value `energy`. A row does neither."""
    fields = value if isinstance(value, dict) else {"value": value}
    if list(fields) != ["value"]:
        times = times_in({str(name): each for name, each in fields.items()})
        fields = {name: each for name, each in fields.items() if times.get(name) != observation.t_event}
        plain = plain_names(observation.kind)
        names = [name for name in fields if key_of(str(name)) in plain]
        if len(names := names or [name for name in ("celsius", "percent") if name in fields]) == 1:
            fields["value"] = fields.pop(names[0])
    pairs = sorted(
        ascii((name, int(each) if isinstance(each, float) and each.is_integer() else each))
        for name, each in fields.items()
    )
    return " ".join([repr(observation.t_event), *pairs]).encode()


def storage_problem(observation: Observation) -> str:
    """Why the store cannot hold an observation, or an empty string."""
    if not 0.0 <= observation.t_event <= EVENT_S_MAX:
        return "its time is outside the years 1970 to 2286, which the store can hold"
    return validation_error(observation, len(observation.payload), 0.0, LIMITS)
