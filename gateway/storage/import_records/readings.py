"""An imported reading, and what the store can hold. `gateway.storage.identity` says what identifies it."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Annotated

import msgspec

from edge.observation import Observation
from gateway.observations.validation import EVENT_S_MAX, PAYLOAD_LIMIT_MAX, Limits, validation_error
from gateway.storage.import_records.tables import REMAINDER_KIND
from underlay.messages import Message
from underlay.node import Context

READINGS_MAX = 2000
"""The most readings in a request that sends rows."""
BLOCKS_MAX = 100
BLOCK_READINGS_MAX = 16_384
"""The most readings in a request that sends blocks. It must end in time even if none is stored packed."""
LIMITS = msgspec.structs.replace(Limits.for_payloads(PAYLOAD_LIMIT_MAX), future_s_max=inf)
"""An import takes whatever any service can export."""


class Imported(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A reading from a file."""

    observation: Observation
    copy: Annotated[int, msgspec.Meta(ge=0)] = 0
    """The number of equal readings that come before this one in its file."""


Readings = tuple[Imported, ...] | dict[bytes, bytes]
"""Rows, or encoded blocks (`gateway.imports.server.blocks`)."""
OnNewest = Callable[[Context, bytes, Observation], None]
"""Takes the last reading of a series that one transaction has stored, with its key."""


class Import(Message, frozen=True, array_like=True, tag=20):
    """An endpoint submits valid readings. The reply is an `Answer` with `ImportCounts`."""

    transport = "local"
    token: int
    readings: Readings
    measure: bool = False
    """Store nothing, and answer with the size of the new readings by kind."""
    import_id: str = ""
    """The import's id in the catalogue. Without an id, the readings cannot be undone."""
    compare: bool = False
    """Store nothing, and answer with `Conflicts`."""
    replaces: bool = False
    """A reading overwrites another value at its key, where one transaction can do that."""


class AskBudgets(Message, frozen=True, array_like=True, tag=21):
    """The reply is an `Answer` with a `Budget` for each of retention's limits on size."""

    transport = "local"
    token: int


class ImportCounts(msgspec.Struct, frozen=True):
    """How many readings were written, and how many the store already had."""

    new: int
    known: int


class ImportUndone(Exception):
    """The import was undone, or has not begun."""


def storage_problem(observation: Observation) -> str:
    """Why the store cannot hold an observation, or an empty string."""
    if not 0.0 <= observation.t_event <= EVENT_S_MAX:
        return "its time is outside the years 1970 to 2286, which the store can hold"
    if observation.kind == REMAINDER_KIND:
        observation = msgspec.structs.replace(observation, kind="row")  # only an import may use that name
    return validation_error(observation, len(observation.payload), 0.0, LIMITS)
