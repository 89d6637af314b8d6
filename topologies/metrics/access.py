"""Collisions, retries and airtime of each device on channels with contention, over the whole run."""

from __future__ import annotations

import msgspec

from underlay.trace import Record


class DeviceAccess(msgspec.Struct):
    """The sums of one sender's `access-usage` records."""

    channel: str
    device: str
    transmissions: int = 0
    collisions: int = 0
    retries: int = 0
    abandoned: int = 0
    airtime_s: float = 0.0


class AccessTotals:
    """Adds up records."""

    def __init__(self) -> None:
        self._totals: dict[tuple[str, str], DeviceAccess] = {}

    def add(self, record: Record) -> None:
        key = record["channel"], record["source"]
        total = self._totals.setdefault(key, DeviceAccess(*key))
        total.transmissions += record["transmissions"]
        total.collisions += record["collisions"]
        total.retries += record["retries"]
        total.abandoned += record["abandoned"]
        total.airtime_s = round(total.airtime_s + record["airtime_s"], 9)

    def by_device(self) -> tuple[DeviceAccess, ...]:
        """The most collisions first."""
        return tuple(
            sorted(self._totals.values(), key=lambda each: (-each.collisions, each.channel, each.device))
        )
