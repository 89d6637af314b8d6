"""The replicated state that relates a service's log time to dates and to running time (`kv.log_clock`).

It does not exist before the first `@LEAD` or `@FINAL`, so older logs replay unchanged.
"""

from __future__ import annotations

from typing import Protocol

import msgspec
from msgspec.structs import replace

from kv.machine.records import DATES, DEADLINE
from kv.state.records import Records

STEPS_MAX = 16


class Refund(msgspec.Struct, frozen=True):
    """Time for the keys up to `revision`. The deadlines are visited first, and then what is set aside."""

    size_ms: int
    revision: int
    next_record: bytes = DEADLINE


class Dates(msgspec.Struct, frozen=True):
    """The record `DATES`."""

    lead_ms: int = 0
    """How far log time is ahead of Unix time."""
    paused_ms: int = 0
    """The sum of the long gaps between log entries. Log time minus this is running time."""
    steps_back_ms: tuple[int, ...] = ()
    is_final: bool = False
    """Whether `@FINAL` has executed. The remaining fields belong to `kv.machine.refunds`."""

    set_back_ms: int = 0
    """The sum of the steps back."""
    refundable_ms: int = 0
    doubt_until_ms: int = 0
    """In running time."""
    revision: int = 0
    """Keys up to this revision may have aged by a pause."""
    refund: Refund | None = None
    discard_at_ms: int | None = None
    """No key that is set aside is discarded before this running time. None if there is none."""
    generation: int = 0
    """Rises whenever `revision` is set for all slots, which outdates the records under `AGED`."""

    @property
    def open_steps_ms(self) -> tuple[int, ...]:
        """The steps by which the date was set back and not forward again, oldest first."""
        if self.is_final:
            return self.steps_back_ms
        return (self.set_back_ms,) if self.set_back_ms else ()


class Dated(Protocol):
    """What this module needs from `kv.machine.keyspace`."""

    dates: Dates | None
    records: Records


def load(records: Records) -> Dates | None:
    data = records.get(DATES)
    return None if data is None else msgspec.msgpack.decode(data, type=Dates)


def save(space: Dated, dates: Dates) -> None:
    space.dates = dates
    space.records.put(DATES, msgspec.msgpack.encode(dates))


def set_lead(space: Dated, lead_ms: int) -> None:
    dates = space.dates or Dates()
    steps_ms = _after_step(dates.steps_back_ms, back_ms=lead_ms - dates.lead_ms)
    save(space, replace(dates, lead_ms=lead_ms, steps_back_ms=steps_ms))


def add_pause(space: Dated, gap_ms: int) -> None:
    dates = space.dates or Dates()
    save(space, replace(dates, paused_ms=dates.paused_ms + gap_ms))


def _after_step(earlier_ms: tuple[int, ...], back_ms: int) -> tuple[int, ...]:
    """Add a step back. A step forward is negative, and cancels the latest ones.

    >>> _after_step((50,), 7), _after_step((50, 7), -10), _after_step((50, 7), -99)
    ((50, 7), (47,), ())
    """
    steps_ms = list(earlier_ms)
    while back_ms < 0 and steps_ms:
        back_ms += steps_ms.pop()
    if back_ms > 0:
        steps_ms.append(back_ms)
    if len(steps_ms) > STEPS_MAX:  # Merge the two smallest neighbours.
        sum_ms, first = min((steps_ms[place] + steps_ms[place + 1], place) for place in range(STEPS_MAX))
        steps_ms[first : first + 2] = [sum_ms]
    return tuple(steps_ms)
