"""The storage keys that a job needs, in the terms of `kv.machine.series`.

A *series* is the keys with one prefix `obs:{device}:kind:`, in time order. A *loose* reading has a key of its
own, and a *packed* one is a row of a compressed *block* (`gateway.storage.series`).
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from gateway.observations.validation import EVENT_S_MAX
from gateway.storage.series.keys import PREFIX
from kv.operations import Command

_UNBOUNDED = b""
_AFTER_COLON = b";"
"""Follows `:` in ASCII, so `prefix;` sorts just above all keys that begin with `prefix:`."""


class KeyRanges(msgspec.Struct, frozen=True, array_like=True):
    """One range of time in each series that matches a pattern.

    A key holds `t_event` rounded to a millisecond (`Observation.key`). Rounding preserves order, so the
    range includes both rounded bounds. Tasks filter the records again by their exact times.
    """

    patterns: tuple[bytes, ...]
    low: bytes = _UNBOUNDED
    high: bytes = _UNBOUNDED
    """`low` and `high` are appended to a series' prefix to give the bounds of its range."""
    whole_pictures: bool = True
    """False if the job cannot look into a payload. Only the start of a large JPEG is then read."""
    whole_rows: bool = False
    """Whether the records of one device and instant must be in one split."""

    @classmethod
    def of(cls, patterns: Iterable[bytes], since_s: float, until_s: float) -> KeyRanges:
        """The ranges that cover `since_s <= t_event < until_s`."""
        low = high = _UNBOUNDED
        # The key of the time -0.0 sorts before that of 0.0, so a range from 0 has no lower bound.
        if since_s > 0:
            low = _in_key(min(since_s, EVENT_S_MAX + 1))
        if until_s <= EVENT_S_MAX:
            high = _in_key(max(0.0, until_s)) + _AFTER_COLON
        return cls(tuple(dict.fromkeys(patterns)), low, high)

    def bounds(self, series: bytes) -> tuple[bytes, bytes]:
        """The start and the exclusive end of the range in one series."""
        if self.high:
            end = series + self.high
        else:
            end = series[:-1] + _AFTER_COLON  # replaces the final colon
        return series + self.low, end

    def command(
        self,
        name: bytes,
        slots: tuple[int, int],
        start: bytes,
        limit: int,
        revision: int | None,
        *,
        packed: bool = False,
    ) -> Command:
        """A command of `kv.machine.series` for one page of loose keys, or of blocks.

        A block is named after its last entry, so one beyond `high` may be needed. The caller skips the rest.
        """
        first_slot, last_slot = slots
        at_revision = b"" if revision is None else b"%d" % revision
        page = b"%d" % first_slot, b"%d" % last_slot, start, b"%d" % limit, at_revision
        if packed:
            block_patterns = [PREFIX + pattern for pattern in self.patterns]
            return name, *page, PREFIX + b"obs:{", self.low, _UNBOUNDED, *block_patterns
        return name, *page, b"obs:{", self.low, self.high, *self.patterns


def _in_key(t_event: float) -> bytes:
    return b"%017.3f" % t_event
