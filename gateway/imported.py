"""An imported reading: what identifies it, and what the store can hold.

A reading is identified by its series, exact time, sequence number and decoded value, never by its file or
line. A file may hold the same reading twice, such as two visits within one minute, and a job counts both. So
equal readings of one file are numbered, and that `copy` is part of the identity too.

Names stay as the file spells them. Unlike those of live devices, they never become topics or paths.
"""

from __future__ import annotations

import re
from functools import lru_cache
from hashlib import blake2b
from math import isfinite
from typing import Annotated

import msgspec

from edge.observation import PAYLOAD_BYTES_MAX, Observation, alternate_key
from gateway.formats.values import times_in
from gateway.readings import decode_reading, whole_value
from gateway.validation import EVENT_S_MAX, SEQUENCE_MAX, UNNUMBERED
from underlay.data.meaning import key_of, plain_names
from underlay.messages import Message

READINGS_MAX = 2000
"""Per request."""
NAME_CHARACTERS_MAX = 255
_NOT_IN_DEVICE = re.compile(r"[{}\x00-\x1f]")
_NOT_IN_KIND = re.compile(r"[:{}\x00-\x1f]")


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


class ImportCounts(msgspec.Struct, frozen=True):
    """How many readings were written, and how many the store already had."""

    new: int
    known: int


def content_of(observation: Observation) -> bytes:
    """What distinguishes observations with one key. Spellings such as 20 and 20.0 make no difference."""
    return _content(observation, decode_reading(observation.kind, observation.payload))


def repeats(live: Observation, stored: Observation) -> bool:
    """Whether a message without a number says the same as the observation at its key.

    This compares whole payloads, because `decode_reading` leaves out fields that a built-in sensor lacks.
    """
    first, second = (_content(each, whole_value(each.payload)) for each in (live, stored))
    return live.id.sequence == UNNUMBERED and first == second


def _content(observation: Observation, value: object) -> bytes:
    """A message keeps its time as a field and may call its value `energy`. A row does neither."""
    fields = value if isinstance(value, dict) else {"value": value}
    if list(fields) != ["value"]:
        times = times_in({str(name): each for name, each in fields.items()})
        fields = {name: each for name, each in fields.items() if times.get(name) != observation.t_event}
        plain = plain_names(observation.kind)
        if len(names := [name for name in fields if key_of(str(name)) in plain]) == 1:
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
    if not 0 <= observation.id.sequence <= SEQUENCE_MAX:
        return f"the sequence {observation.id.sequence} is out of range (0 to {SEQUENCE_MAX})"
    if not isfinite(observation.t_gen):
        return f"t_gen must be finite, not {observation.t_gen}"
    if len(observation.payload) > PAYLOAD_BYTES_MAX:
        return f"its value has {len(observation.payload)} bytes and the limit is {PAYLOAD_BYTES_MAX}"
    return _series_problem(observation.id.device, observation.kind)


@lru_cache(maxsize=64)
def _series_problem(device: str, kind: str) -> str:
    return name_problem("device", device) or name_problem("kind", kind)


def name_problem(role: str, name: str) -> str:
    """Why a name cannot be part of a key, or an empty string. `role` is `device` or `kind`."""
    if not 0 < len(name) <= NAME_CHARACTERS_MAX:
        return f"the {role} {name!r:.40} must have 1 to {NAME_CHARACTERS_MAX} characters"
    found = (_NOT_IN_DEVICE if role == "device" else _NOT_IN_KIND).search(name)
    return f"the {role} {name!r:.40} contains {found[0]!r}, which the store cannot hold" if found else ""
