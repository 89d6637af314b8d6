"""The limits of retention, and what new readings would do to them."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from math import inf
from typing import Annotated, TypeVar

import msgspec

from edge.observation import Observation, ObservationId
from gateway.storage.large_observations import stored_value
from gateway.storage.retention.pages import Row
from underlay import durations, sizes

DEAD_LETTER_KIND = "dead-letter"
DEAD_LETTER_SHARE = 10
"""By default, dead letters may take a tenth of `keep_bytes` even if readings have used all of it."""
LETTERS_MIN = 5
"""Dead letters always have room for this many maximum-size messages, so one picture cannot evict all."""
_DAY_S = 86_400

KeepDays = Annotated[float, msgspec.Meta(gt=0, le=1e6)]
KeepBytes = Annotated[int, msgspec.Meta(ge=1)]
_Limit = TypeVar("_Limit", int, float)


class KindLimits(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Limits on the observations of one kind."""

    keep_days: KeepDays | None = None
    """Replaces the general limit."""
    keep_bytes: KeepBytes | None = None
    """Applies in addition to the general limit."""


class Retention(msgspec.Struct, frozen=True):
    """Limits on the observations in the storage tier. None means no limit."""

    keep_days: float | None = None
    keep_bytes: int | None = None
    """The total size of keys and values, counted once and not per replica."""
    kinds: dict[str, KindLimits] = {}
    dead_letter_bytes_min: int = 0

    @property
    def enabled(self) -> bool:
        if self.keep_days or self.keep_bytes:
            return True
        return any(kind.keep_days or kind.keep_bytes for kind in self.kinds.values())

    @property
    def limits_size(self) -> bool:
        return bool(self.keep_bytes or any(kind.keep_bytes for kind in self.kinds.values()))

    @property
    def code(self) -> str:
        """A short name of exactly these limits."""
        return hashlib.sha256(self.describe().encode()).hexdigest()[:8]

    def settings(self) -> dict[str, float]:
        """The limits that are set, by their key within `[storage]`."""
        limits = {"keep_days": self.keep_days, "keep_bytes": self.keep_bytes}
        for kind, own in sorted(self.kinds.items()):
            limits |= {f"kinds.{kind}.keep_days": own.keep_days, f"kinds.{kind}.keep_bytes": own.keep_bytes}
        return {key: value for key, value in limits.items() if value is not None}

    def describe(self) -> str:
        """The limits as settings.

        >>> Retention(30.0, kinds={"wind": KindLimits(keep_bytes=20_000)}).describe()
        'keep_days = 30, kinds.wind.keep_bytes = 20_000'
        """
        settings = [f"{key} = {value:_}".removesuffix(".0") for key, value in self.settings().items()]
        return ", ".join(settings) or "none"

    def in_words(self) -> str:
        """The limits with their units.

        >>> Retention(730.0, kinds={"wind": KindLimits(keep_bytes=20_000)}).in_words()
        'keep_days = 2 years, kinds.wind.keep_bytes = 20 kB'
        """
        settings = []
        for key, value in self.settings().items():
            if key.endswith("keep_days"):
                settings.append(f"{key} = {durations.in_words(value * _DAY_S)}")
            else:
                settings.append(f"{key} = {sizes.in_words(int(value))}")
        return ", ".join(settings) or "none"

    def loosened_to(self, previous: Retention) -> Retention:
        """The looser value of each limit. Results that mean the same are equal."""
        keep_days = _looser(self.keep_days, previous.keep_days)
        kinds = {}
        for kind in sorted(self.kinds.keys() | previous.kinds.keys()):
            own = self.kinds.get(kind, KindLimits())
            before = previous.kinds.get(kind, KindLimits())
            kind_days = _looser(own.keep_days or self.keep_days, before.keep_days or previous.keep_days)
            kind_bytes = _looser(own.keep_bytes, before.keep_bytes)
            if kind == DEAD_LETTER_KIND and self.keep_bytes and not own.keep_bytes:
                kind_bytes = before.keep_bytes  # Without it, they get a part of the general limit.
            limits = KindLimits(None if kind_days == keep_days else kind_days, kind_bytes)
            if limits != KindLimits():
                kinds[kind] = limits
        return Retention(
            keep_days, _looser(self.keep_bytes, previous.keep_bytes), kinds, self.dead_letter_bytes_min
        )

    def keep_s(self, kind: str) -> float:
        """How long a kind stays after it was stored."""
        kind_days = self.kinds.get(kind, KindLimits()).keep_days
        days = kind_days or self.keep_days or inf
        return days * _DAY_S

    def dead_letter_bytes(self, reading_bytes: int) -> int | None:
        """The limit of the dead letters, beside readings of that total size."""
        kind_limit_bytes = self.kinds.get(DEAD_LETTER_KIND, KindLimits()).keep_bytes
        if kind_limit_bytes or not self.keep_bytes:
            return kind_limit_bytes
        unused_bytes = self.keep_bytes - reading_bytes
        guaranteed_bytes = self.keep_bytes // DEAD_LETTER_SHARE
        return max(unused_bytes, guaranteed_bytes, self.dead_letter_bytes_min)

    def size_error(self, observation: Observation, size_bytes: int) -> str:
        """Return an error if the observation alone exceeds a size limit, or else an empty string.

        Storing it would make retention delete everything older, and then the observation itself.
        """
        if not self.keep_bytes and not self.kinds:
            return ""
        kind_limit_bytes = self.kinds.get(observation.kind, KindLimits()).keep_bytes
        limit_bytes = min(kind_limit_bytes or inf, self.keep_bytes or inf)
        if 4 * size_bytes < limit_bytes:  # keys add much less than that
            return ""
        row = Row.of(observation.key(), stored_value(observation.encode()), stored_s=0)
        if row.size_bytes <= limit_bytes:
            return ""
        if limit_bytes == kind_limit_bytes:
            table = f"storage.kinds.{observation.kind}"
        else:
            table = "storage"
        return f"the observation needs {row.size_bytes} bytes and {table}.keep_bytes is {limit_bytes}"

    def budgets(self, used_bytes: Mapping[str, int]) -> list[Budget]:
        """The limits on size, given the size of each kind's readings."""
        budgets = [
            Budget(kind=kind, keep_bytes=limits.keep_bytes, used_bytes=used_bytes.get(kind, 0))
            for kind, limits in self.kinds.items()
            if limits.keep_bytes
        ]
        if self.keep_bytes:
            budgets.append(Budget(kind=None, keep_bytes=self.keep_bytes, used_bytes=sum(used_bytes.values())))
        return budgets


class Budget(msgspec.Struct, frozen=True):
    """One `keep_bytes`, and how much of it is in use."""

    kind: str | None
    """None for the general limit."""
    keep_bytes: int
    used_bytes: int

    def needed_bytes(self, new_bytes: Mapping[str, int]) -> int:
        """How much of these sizes by kind counts against this limit."""
        if self.kind is None:
            return sum(new_bytes.values())
        return new_bytes.get(self.kind, 0)

    def admits(self, new_bytes: Mapping[str, int]) -> bool:
        return self.needed_bytes(new_bytes) <= max(0, self.keep_bytes - self.used_bytes)


def reading_bytes_min(kind: str = "t") -> int:
    """The size of the smallest reading of a kind. A lower `keep_bytes` keeps nothing."""
    smallest = Observation(ObservationId("a", 0), kind, t_event=0.0, t_gen=0.0, payload=b"0")
    return Row.of(smallest.key(), smallest.encode(), stored_s=0).size_bytes


def _looser(limit: _Limit | None, other: _Limit | None) -> _Limit | None:
    if limit is None or other is None:
        return None
    return max(limit, other)
