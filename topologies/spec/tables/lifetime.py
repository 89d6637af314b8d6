"""The `[lifetime]` table of a spec, for `birdhouse lifetime`."""

from typing import Annotated, Literal

import msgspec

_Celsius = Annotated[float, msgspec.Meta(ge=-60, le=60)]


class LifetimeSettings(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The climate, power supply and maintenance of a colony over years, from 1 January."""

    years: Annotated[float, msgspec.Meta(ge=0.001, le=50)] = 10.0
    """The simulated time of each Monte Carlo trial."""
    histories: Annotated[int, msgspec.Meta(ge=5, le=200)] = 20
    """Number of Monte Carlo trials. More trials narrow the confidence interval."""
    states: Annotated[int, msgspec.Meta(ge=10, le=10_000)] = 30
    """Number of short runs per architecture that check the predicted delivery."""
    settle_s: Annotated[float, msgspec.Meta(ge=0, le=1e6)] = 30.0
    """Time that the protocols get in a short run to adapt, after the routes have converged."""
    repair_days: Annotated[float, msgspec.Meta(ge=0.001, le=1e5)] | Literal["never"] = 14.0
    """Mean time until a part or battery of a birdhouse or relay is replaced. Others use their `mttr_h`."""
    mtbf_h: dict[str, Annotated[float, msgspec.Meta(ge=1, le=1e12)]] = {}
    """Overrides the mean time between random failures, by device or disk profile."""
    beta: Annotated[float, msgspec.Meta(ge=0, le=1)] = 0.02
    """Share of random failures that hit all parts of one profile and role (IEC 61508-6: 0.01 to 0.1)."""
    board_mw: Annotated[float, msgspec.Meta(ge=0, le=1e6)] | None = None
    """Replaces the mean power of every board and its sensors. Default: what each device draws in a run."""
    panel_w: Annotated[float, msgspec.Meta(ge=0, le=1e4)] = 0.0
    """Peak power of the horizontal solar panel on each device with a battery and no `panel_w` of its own."""
    shade_ratio: Annotated[float, msgspec.Meta(ge=0, le=1)] = 0.5
    """A panel without a `shade_ratio` of its own loses a random share of its light, up to this maximum."""
    latitude: Annotated[float, msgspec.Meta(ge=-90, le=90)] | None = None
    """Degrees north. Default: as in `[sun]`."""
    january_c: _Celsius = 1.0
    """Mean temperature in the middle of January."""
    july_c: _Celsius = 19.0
    """Mean temperature in the middle of July."""
    window_s: Annotated[float, msgspec.Meta(ge=1, le=1e8)] = 3600.0
    """Limits the measurement window of a short run. It still covers every sensor's period and batch."""
