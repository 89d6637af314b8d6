"""The table `[[viewer]]` (docs/failures/viewers.md)."""

from typing import Annotated, Literal

import msgspec

from topologies.spec.values import Globs, Table

USUAL_COUNT = 10
"""A run's length is chosen for this many viewers, so that a sweep over `count` does not change it."""


class ViewerSettings(Table, frozen=True, kw_only=True):
    """People who ask for a birdhouse's latest observation. A request times out after `deadline_s`."""

    devices: Globs = "sink"
    """The devices at which the viewers ask, as names or patterns."""
    count: Annotated[int, msgspec.Meta(ge=0, le=100_000)] = USUAL_COUNT
    """Viewers at each of these devices."""
    rate_per_s: Annotated[float, msgspec.Meta(ge=1e-6, le=1e3)] = 0.1
    """Requests per second of each viewer, at random times (a Poisson process). The default is assumed."""
    kind: str | None = None
    """The kind of observation. Default: each kind of the chosen birdhouse equally often."""
    distribution: Literal["uniform", "zipf"] = "uniform"
    """How a request chooses its birdhouse: all equally often, or by Zipf's law."""
    zipf_exponent: Annotated[float, msgspec.Meta(ge=0, le=10)] | None = None
    """The k-th birdhouse is chosen in proportion to 1 / k ** exponent. Default: 0.99."""
