"""The answers of the ether's process to the supervisor."""

from __future__ import annotations

import msgspec

from underlay.emulation.ether.hops import HopTotals, PortTotals
from underlay.emulation.ether.lag import LagSummary


class Failed(msgspec.Struct, frozen=True, tag=True):
    """The command failed, and the run cannot continue."""

    reason: str


class Totals(msgspec.Struct, frozen=True, tag=True):
    """The ether's counters."""

    hops: list[HopTotals]
    ports: list[PortTotals]
    lag: LagSummary
    """Since the run's start."""
    cpu_ratio: float
    """Share of one core, since the run's start."""
    pause_ms: float = 0.0
    """The p99 lag that recurring pauses of the machine alone would cause."""


class FrameOutcome(msgspec.Struct, frozen=True, array_like=True):
    """What the model decided about one frame for one hop."""

    medium: str
    source: str
    target: str
    key: bytes
    """The probe's identifier, or empty for any other frame."""
    size_bytes: int
    """Size as an IP packet."""
    offered_s: float
    """When the ether read it, on the monotonic clock."""
    due_s: float
    """When the receiver should have it, or `LOST`, `QUEUE_FULL` or `CUT`."""


class ProbeLog(msgspec.Struct, frozen=True, tag=True):
    """The logged outcomes."""

    outcomes: list[FrameOutcome]


class Lags(msgspec.Struct, frozen=True, tag=True):
    """The histogram of lags since the run's start."""

    counts: dict[int, int]
    pause_ms: float = 0.0
    """The p99 lag that all pauses of the machine so far would cause."""


Answer = Failed | Totals | Lags | ProbeLog | None
