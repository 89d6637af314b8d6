"""What a service may hold, given what it has acknowledged.

For each item, the model has the least and the greatest number of copies. An attempt to send raises the
greatest, and an acknowledgement the least. So an unacknowledged item may or may not be there, and may also
appear later, from the spool of a machine that returns.

An acknowledged message is stored, repeats one that is, or is a dead letter. So a message that must not become
a reading is either refused, or expected among the dead letters.

Retention lowers the least number to zero, but only if a limit can justify the deletion. That enough was
deleted is checked separately. The model thus needs neither exact sizes nor the times of the sweeps.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from math import inf

DEAD_LETTER = "dead-letter"
SHORT_DAYS = 1 / 86_400
"""A `keep_days` that a test can wait for. Any other must outlast the test."""
KEY_BYTES_MIN = 40
OVERHEAD_BYTES_MAX = 500
CHUNKING_FACTOR_MAX = 1.01
ROUNDING_S = 0.1
"""Arrival times are whole milliseconds, and each reading of a burst gets its own."""


@dataclass(frozen=True)
class Settings:
    """The part of `cluster.toml` that operations change."""

    pack: bool = False
    source_topic: str | None = None
    payload_bytes: int = 16 * 2**20
    keep_days: float | None = None
    keep_bytes: int | None = None
    keep_days_by_kind: dict[str, float] = field(default_factory=dict)
    keep_bytes_by_kind: dict[str, int] = field(default_factory=dict)


@dataclass(frozen=True)
class Item:
    """A reading, a picture or a dead letter. No two have the same content."""

    device: str
    kind: str
    content: float | str
    """A number, or the digest of bytes."""
    size_bytes: int = 0
    """The length of those bytes."""


@dataclass(frozen=True)
class Row:
    """One stored copy of an item, as a client reads it."""

    item: Item
    t_event: float


@dataclass
class Expectation:
    """The ranges of an item's event time and of its number of copies."""

    t_event_min: float
    t_event_max: float
    copies_min: int = 0
    copies_max: int = 0
    in_doubt: bool = False
    """Whether an attempt went unacknowledged."""


class Model:
    def __init__(self) -> None:
        self.settings = Settings()
        self.expected: dict[Item, Expectation] = {}
        self.series: set[tuple[str, str]] = set()
        """Every device and kind that was offered, also in vain."""

    # -- what happens

    def sent(
        self,
        item: Item,
        *,
        acknowledged: bool,
        t_event: float | None,
        during_s: tuple[float, float] = (-inf, inf),
        stored_once: bool = True,
    ) -> None:
        """Record an attempt. An item without `t_event` gets a time `during_s` the attempt."""
        self.offered(item)
        if t_event is not None:
            earliest_s = latest_s = t_event
        else:
            earliest_s = during_s[0] - ROUNDING_S
            latest_s = during_s[1] + ROUNDING_S if acknowledged else inf
        expected = self.expected.setdefault(item, Expectation(earliest_s, latest_s))
        expected.t_event_max = max(expected.t_event_max, latest_s)
        expected.copies_max = 1 if stored_once else expected.copies_max + 1
        if acknowledged:
            expected.copies_min = 1 if stored_once else expected.copies_min + 1
        else:
            expected.in_doubt = True
        self._allow_deletions()

    def sent_in_vain(
        self, item: Item, letter: Item, *, acknowledged: bool, during_s: tuple[float, float]
    ) -> None:
        """Record an attempt to send what must not be stored as `item`. If acknowledged, it is `letter`."""
        self.offered(item)
        if acknowledged:
            self.sent(letter, acknowledged=True, t_event=None, during_s=during_s, stored_once=False)

    def offered(self, item: Item) -> None:
        """Watch the item's series. Unless `sent` is called too, the item must never appear."""
        if item.kind != DEAD_LETTER:
            self.series.add((item.device, item.kind))

    def configured(self, settings: Settings) -> None:
        self.settings = settings
        self._allow_deletions()

    def observed(self, rows: list[Row]) -> None:
        """Learn from a correct answer: what retention has deleted must not return."""
        present = {row.item for row in rows}
        for item, expected in list(self.expected.items()):
            if item not in present and not expected.in_doubt:
                del self.expected[item]

    # -- what may be read

    def violations(self, rows: list[Row]) -> Iterator[str]:
        """Say what is wrong if these are all stored observations and dead letters."""
        copies = Counter(row.item for row in rows)
        for item, expected in self.expected.items():
            if not expected.copies_min <= copies[item] <= expected.copies_max:
                yield f"{copies[item]} copies of {item}, but {expected}"
        for row in rows:
            expected = self.expected.get(row.item)
            if expected is None:
                yield f"{row} was refused, deleted or never sent"
            elif not expected.t_event_min <= row.t_event <= expected.t_event_max:
                yield f"{row} has the wrong time for {expected}"

    def pending_deletions(self, rows: list[Row]) -> Iterator[str]:
        """Say which limits retention has yet to enforce."""
        copies = Counter(row.item for row in rows)
        for row in rows:
            if self._expires(row.item):
                yield f"{row} has not expired"
        for limit_bytes, items in self._size_limits():
            used_bytes = sum(copies[item] * (item.size_bytes + KEY_BYTES_MIN) for item in items)
            if used_bytes > limit_bytes:
                yield f"at least {used_bytes} bytes are stored under a limit of {limit_bytes}"

    def latest_candidates(self, rows: list[Row], now_s: float) -> list[Row]:
        """Which rows of one series may be its latest. Operations follow a future one with a current one."""
        past = [row for row in rows if row.t_event <= now_s + ROUNDING_S]
        future = [row for row in rows if row not in past]
        if not past:
            return future
        newest_s = max(row.t_event for row in past)
        # Keys have whole milliseconds, and a spool may deliver a reading in doubt after the current one.
        newest = [row for row in past if newest_s - row.t_event <= 0.001]
        return newest + [row for row in future if self.expected[row.item].in_doubt]

    # -- retention, as docs/data/retention.md defines it

    def _allow_deletions(self) -> None:
        for item, expected in self.expected.items():
            if self._expires(item):
                expected.copies_min = 0
        for limit_bytes, items in self._size_limits():
            self._allow_deleting_oldest(items, limit_bytes)
        if self.settings.keep_bytes is not None:
            letters = [item for item in self.expected if item.kind == DEAD_LETTER]
            self._allow_deleting_oldest(letters, self.settings.keep_bytes // 10)

    def _allow_deleting_oldest(self, items: list[Item], limit_bytes: int) -> None:
        """An item is safe if it fits together with everything that may be newer."""
        sizes = [(self.expected[item].t_event_max, self._bytes_max(item)) for item in items]
        for item in items:
            expected = self.expected[item]
            if sum(size for t_event, size in sizes if t_event >= expected.t_event_min) > limit_bytes:
                expected.copies_min = 0

    def _bytes_max(self, item: Item) -> float:
        return self.expected[item].copies_max * (item.size_bytes * CHUNKING_FACTOR_MAX + OVERHEAD_BYTES_MAX)

    def _size_limits(self) -> Iterator[tuple[int, list[Item]]]:
        """Each limit on observations, with the items that count towards it."""
        for kind, limit_bytes in self.settings.keep_bytes_by_kind.items():
            yield limit_bytes, [item for item in self.expected if item.kind == kind]
        if self.settings.keep_bytes is not None:
            yield self.settings.keep_bytes, [item for item in self.expected if item.kind != DEAD_LETTER]

    def _expires(self, item: Item) -> bool:
        return self.settings.keep_days_by_kind.get(item.kind, self.settings.keep_days) == SHORT_DAYS
