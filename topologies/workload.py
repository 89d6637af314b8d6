"""What each source is expected to do in the long run. The manifest records it for the projection."""

from __future__ import annotations

from typing import NamedTuple

import msgspec


class Rate(NamedTuple):
    """Events per second while the sun is up, and while it is down."""

    day_per_s: float
    night_per_s: float


class Transfer(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """The calculated cost of one observation on one hop, without retries."""

    sender: str
    receiver: str
    medium: str
    ip_bytes: int
    airtime_s: float
    wait_s: float
    """The time spent waiting for the receive windows of LoRaWAN class A."""
    listen_s: float = 0.0
    """The time for which those windows are open."""


class SensorWork(msgspec.Struct, frozen=True, kw_only=True):
    kind: str
    rate: Rate
    size_bytes: float
    """The mean size of an observation."""
    varies: bool
    """Whether its work differs from one period to the next."""
    route: tuple[Transfer, ...]
    """Empty if its observations cannot be sent."""


class FullHandshakes(msgspec.Struct, frozen=True, kw_only=True):
    """The full TLS handshakes of a sleeper that resumes its sessions, and what one adds to a connection."""

    rate: Rate
    transfers: tuple[Transfer, ...]
    """Both ways over each hop to the broker. The first leaves the sleeper."""
    wait_s: float
    """For one more round trip, and for the board's computing."""


class Workload(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    sensors: tuple[SensorWork, ...]
    flooded: bool = False
    """Whether devices off the route to the sink carry its observations too."""
    connections: Rate = Rate(0.0, 0.0)
    """How often a sleeping device connects, without retries."""
    handshakes_s: float = 0.0
    """How long a sleeper is calculated to wait for answers in each connection."""
    handshakes_bytes: int = 0
    full_handshakes: FullHandshakes | None = None
    work_s: float | dict[str, float] = 0.0
    """How long a sleeper works on each of its own observations, as in `offload.work_s`."""
    window_min_s: float = 0.0
    """How long a sleeper must be measured, because its kept connection ends at random."""
    backoff_max_s: float = 0.0
    """A sleeper's longest wait between failed connections."""
    shared_boots: Rate = Rate(0.0, 0.0)
    """The boots that a sleeper saves by reading several sensors in one wake-up."""
