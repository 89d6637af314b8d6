"""What the playback's page gets. A list without a comment has one value for each frame."""

from __future__ import annotations

import msgspec

from underlay.faults.verb import Pair

LEVELS = 9


class Device(msgspec.Struct, frozen=True):
    name: str
    label: str
    role: str
    way: list[tuple[float, float, float]]
    """Its track of (time, x, y), with one point if it does not move."""


class Fault(msgspec.Struct, frozen=True, kw_only=True):
    start_s: float
    end_s: float | None
    faulty: dict[str, str]
    """What the map writes beside each device that it concerns."""
    cut: list[Pair]
    silent: list[str]
    """The devices that cannot send or receive."""


class Pane(msgspec.Struct, kw_only=True):
    """One run."""

    name: str
    marks: dict[str, str]
    """The brokers, caches and workers."""
    faults: list[Fault]
    """In order of time."""
    notes: list[str]
    """The faults in force."""
    on_time: list[int]
    decided: list[int]
    why: list[str]
    piles: dict[str, list[list[int]]]
    """By source: waiting, late and lost. Without a map, all sources are added up under an empty name."""
    unstored: dict[str, list[list[int]]]
    """The same for what has arrived but is not stored, under the sink's name."""
    flows: list[tuple[str, str, list[int]]] = []
    """The sender, the addressee, and a level up to LEVELS for each window, which grows as the rate's root."""
    asleep: dict[str, list[int]] = {}
    """By sleeper: 1 or 0."""

    def all_piles(self) -> list[list[list[int]]]:
        return [*self.piles.values(), *self.unstored.values()]


class Playback(msgspec.Struct, kw_only=True):
    devices: list[Device]
    """Those on the map. Empty for a network that is too large."""
    links: list[Pair]
    """The lines that the map always draws."""
    to_scale: bool
    """Whether positions are in metres."""
    noun: str
    """What the piles count."""
    pile_max: int
    times_s: list[float]
    clock: list[str]
    windows: list[int]
    """The index of the window over which traffic is averaged."""
    opening: int
    """The frame at which the page opens."""
    lead_in: int
    """The frame at which the first Play starts."""
    panes: list[Pane]
