"""The tables `power` and `radio` of a `[[device]]`, which override the profiles (docs/compare/energy.md)."""

from typing import Annotated, Any

import msgspec

from topologies.spec.values import Ratio, Table
from underlay.power.energy import ModemMode

_Milliamps = Annotated[float, msgspec.Meta(ge=0, le=1e6)]
_Seconds = Annotated[float, msgspec.Meta(ge=0, le=1e4)]


class PowerSettings(Table, frozen=True, kw_only=True):
    """The board. Currents are measured at the battery, without its radios. Defaults: the device profile's."""

    awake_ma: _Milliamps | None = None
    """Current while the processor runs. A device without `sleep` always draws it."""
    sleep_ma: _Milliamps | None = None
    """Current in sleep."""
    wakeup_mc: Annotated[float, msgspec.Meta(gt=0, le=1e9)] | None = None
    """Measured charge (mA × s) of a wake-up that connects, with radios and tail. Replaces the model's."""
    boot_s: _Seconds | None = None
    """Time from sleep until the program runs."""
    radio_wait_ratio: Ratio | None = None
    """Share of the time awake while its last frames and receive windows end. Default: 1. Use 0 if it naps."""
    reading_s: _Seconds | None = None
    """Duration of one reading."""
    reading_ma: _Milliamps | None = None
    """The sensor's current during a reading, in addition to `awake_ma`."""
    photograph_s: _Seconds | None = None
    """Duration of one photograph."""
    photograph_ma: _Milliamps | None = None
    """The camera's current during a photograph, in addition to `awake_ma`."""
    tls_handshake_s: _Seconds | None = None
    """Time that the processor needs for a full TLS handshake."""
    converter_ratio: Annotated[float, msgspec.Meta(ge=0.01, le=1)] | None = None
    """Efficiency of a switching converter. It applies to the profiles' currents, not to those set here."""
    self_discharge_ratio: Ratio | None = None
    """Share of a full battery that is lost in a year. Default: the profile's, at any capacity."""


class RadioSettings(Table, frozen=True, kw_only=True):
    """What a radio adds to the board's current, measured at the battery. Defaults: the radio profile's."""

    of: str | None = None
    """A link profile, such as `lte-m`, to choose one of several radios. Default: all of them."""
    transmit_ma: _Milliamps | None = None
    """Current while it sends a frame."""
    receive_ma: _Milliamps | None = None
    """Current while it receives a frame."""
    listen_ma: _Milliamps | None = None
    """Current while it waits for frames."""
    sleep_ma: _Milliamps | None = None
    """Current while it is off or, for a cellular modem, in standby."""
    connect_s: _Seconds | None = None
    """Duration of the association after a wake-up, or of a cellular connection's set-up."""
    connect_ma: _Milliamps | None = None
    """Mean current during `connect_s`."""
    tail_s: _Seconds | None = None
    """How long a cellular radio stays connected after its last packet. The operator sets it."""
    tail_ma: _Milliamps | None = None
    """Mean current of a connected cellular radio between packets."""
    listen_window_s: Annotated[float, msgspec.Meta(gt=0, le=1e4)] | None = None
    """Length of one listen window. An idle radio opens one every `listen_window_s / listen_ratio`."""
    modem: ModemMode | None = None
    """What a cellular modem does while its device sleeps. `auto`, the usual default, picks the cheaper."""
    attach_s: _Seconds | None = None
    """How long a modem that was switched off needs to start, register and connect. Replaces `connect_s`."""
    attach_ma: _Milliamps | None = None
    """Mean current during `attach_s`."""
    off_ma: _Milliamps | None = None
    """Current of a modem that is switched off."""


def overrides(settings: PowerSettings | RadioSettings | None) -> dict[str, Any]:
    """The values that a table sets."""
    values = msgspec.structs.asdict(settings) if settings else {}
    return {key: value for key, value in values.items() if value is not None and key != "of"}
