"""What a gateway answers if asked whether imported readings contradict stored ones."""

from __future__ import annotations

from typing import Any

import msgspec

from gateway.storage.deletion.messages import PreviewPart


class Conflict(msgspec.Struct, frozen=True):
    """An instant at which a series has another value in the store than in an import."""

    device: str
    kind: str
    t_event: float
    stored: Any
    imported: Any
    """The payloads, as in `/observations`."""


class Conflicts(msgspec.Struct):
    """The answer for one batch of readings."""

    count: int = 0
    """How many imported readings would be stored beside a different one."""
    first: Conflict | None = None
    outdated: list[PreviewPart] = []
    """What to delete so that only the imported values remain at their instants."""
