"""The keys of `[lorawan]`."""

from typing import Annotated, Literal

from msgspec import Meta

from topologies.spec.values import Table


class LorawanSettings(Table, frozen=True, kw_only=True):
    """What a LoRaWAN network and its devices can change. A channel's `frequencies` names the region."""

    receive_delay_s: Annotated[float, Meta(ge=1, le=15)] = 1.0
    """From the end of an uplink to the first receive window, RX1. RX2 follows a second later.
    The Things Stack sets 5. A board that stays awake meanwhile uses more energy."""
    rx2_spreading_factor: Annotated[int, Meta(ge=7, le=12)] | None = None
    """Default: the region's. A lower one shortens the window and its frames."""
    timing_error_ms: Annotated[float, Meta(ge=0, le=100)] | None = None
    """The error of a device's timer, for which it widens each window. Default: 10, as in LoRaMac-node."""
    windows: Literal["regional", "minimal"] = "regional"
    """With `minimal`, both windows always open for six symbols, at the uplink's data rate and in its band."""
    dwell_time: bool = True
    """Whether frames are limited to 400 ms in `AS923`, `AU915` and `US915`.
    In `US915`, `false` only permits a larger `mtu_bytes`."""
    gateway_gain_db: Annotated[float, Meta(ge=0, le=30)] | None = None
    """How much more sensitive a gateway is than an end device. It extends the range of uplinks only.
    Default: 4.5 to 6, by spreading factor; 0 where the spec gives `sensitivity_dbm` or `signal.range_m`."""

    def __post_init__(self) -> None:
        sets_windows = self.rx2_spreading_factor is not None or self.timing_error_ms is not None
        if self.windows == "minimal" and sets_windows:
            raise ValueError('rx2_spreading_factor and timing_error_ms need windows = "regional"')
