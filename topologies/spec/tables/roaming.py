"""The keys of `[roaming]`."""

from typing import Annotated

from msgspec import Meta

from topologies.spec.values import Globs, Seconds, Table


class RoamingSettings(Table, frozen=True, kw_only=True):
    """Devices that use one access point at a time and keep their address (docs/compare/motion.md)."""

    devices: Globs
    """The roaming devices. They may use only channels with `signal`."""
    access_points: Globs | None = None
    """The devices among which the stations choose, as names or patterns. The default is all relays."""
    controller: str | bool = "hub"
    """The device that steers the stations. With `false`, each stays until its link breaks."""
    baseline: bool = False
    """Whether `birdhouse run` repeats the run without the controller and shows both."""
    margin_db: Annotated[float, Meta(ge=0, le=100)] = 3.0
    """How much stronger another access point must be to trigger a handover."""
    hold_s: Seconds = 0.5
    """How long that access point must stay stronger before the handover."""
    load_db: Annotated[float, Meta(ge=0, le=100)] = 1.0
    """An access point counts as this much weaker for each other station that it serves."""
    lookahead_s: Seconds = 0.0
    """How far ahead the controller knows the tracks. It compares the mean signal over that time."""
    interval_s: Annotated[float, Meta(ge=0.01, le=1e6)] = 0.2
    """The period of beacons, probes and reports."""
    missed_beacons: Annotated[int, Meta(ge=2, le=1000)] = 7
    """After this many missed beacons, a station scans for an access point itself."""
    switch_ms: Seconds = 0.0
    """Radio downtime during a steered handover. 0 is make before break."""
    join_ms: Seconds = 300.0
    """Radio downtime while a station joins an access point itself."""
