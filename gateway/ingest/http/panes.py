"""What the dashboard's state says about `up --compare`. `gateway/dashboard/pane.js` draws it."""

from __future__ import annotations

import msgspec


class PaneDevice(msgspec.Struct):
    """A device and its place on the map."""

    name: str
    label: str
    role: str
    x: float
    y: float


class PaneSite(msgspec.Struct, omit_defaults=True):
    """The network without its storage hosts."""

    devices: list[PaneDevice]
    links: list[tuple[str, str]]
    extent: list[tuple[float, float]] | None = None
    """If devices move, the corners of their area. All places are then in metres."""


class PaneFrame(msgspec.Struct):
    """The present state of one architecture. A reading is decided when it arrives or its deadline passes."""

    name: str
    marks: dict[str, str]
    """The brokers, caches and workers."""
    on_time: int
    decided: int
    piles: dict[str, tuple[int, int, int]]
    """By source, the readings that the sink lacks: before their deadline, after it, and known to be lost."""
    unstored: dict[str, tuple[int, int]]
    """By sink, the readings that wait for the store: for less than the deadline, and for more."""
    flows: list[tuple[str, str, float]]
    """Sender, addressee and bytes per second of the packets with readings. `*` is a broadcast."""
    faulty: dict[str, str]
    cut: list[tuple[str, str]]
    asleep: list[str]
    positions: dict[str, tuple[float, float]]
    """Where the moving devices are."""
    why: str
    """The faults in force."""


class LiveComparison(msgspec.Struct):
    """The architectures of a simulation, side by side."""

    deadline_s: float
    site: PaneSite
    frames: list[PaneFrame]
    kind_deadlines_s: dict[str, float] = {}
    """The deadlines that differ from `deadline_s`, by kind."""
