"""The keys for positions, tracks and signal."""

from typing import Annotated, Literal

from msgspec import Meta

from gateway.tables.options import TableOptions
from topologies.spec.values import Seconds, Table
from underlay.radio.environments import Environment

COORDINATE_MAX_M = 1e8

Coordinate = Annotated[float, Meta(ge=-COORDINATE_MAX_M, le=COORDINATE_MAX_M)]
Position = tuple[Coordinate, Coordinate]
Degrees = tuple[Annotated[float, Meta(ge=-90, le=90)], Annotated[float, Meta(ge=-180, le=180)]]
Waypoints = Annotated[tuple[tuple[Seconds, Coordinate, Coordinate], ...], Meta(min_length=1)]
Length = Annotated[float, Meta(ge=1, le=COORDINATE_MAX_M)]
Speed = Annotated[float, Meta(ge=1e-3, le=1e4)]
# Not a fixed tuple: in a union with a bounded number, that crashes msgspec.
Speeds = Annotated[tuple[Speed, ...], Meta(min_length=2, max_length=2)]
Height = Annotated[float, Meta(ge=0.1, le=1e4)]
Duplicates = Literal["first", "last", "keep"]
Decibels = Annotated[float, Meta(ge=-200, le=200)]


class TrackSettings(Table, frozen=True, kw_only=True):
    """How a device moves. Give one of `points`, `path_m`, `file` and `area_m`."""

    points: Waypoints | None = None
    """Waypoints as `[seconds, x, y]`."""
    path_m: Annotated[tuple[Position, ...], Meta(min_length=2)] | None = None
    """Waypoints as `[x, y]`, passed at `speed_mps`."""
    file: str | None = None
    """A table, a GPX, GeoJSON, KML or Cooja file, or an ns-2 `setdest` script, relative to the spec.

    A table without times gives fixed positions.
    """
    area_m: tuple[Length, Length] | None = None
    """Random waypoints between `[0, 0]` and this corner."""
    speed_mps: Speed | Speeds | None = None
    """Default: walking, 1.34. It replaces a file's times. Random waypoints also take `[min, max]`."""
    pause_s: Seconds | None = None
    """The pause at each random waypoint."""
    start_s: Annotated[float, Meta(ge=-1e8, le=1e8)] = 0.0
    """Added to all times. A negative value skips the beginning."""
    repeat: bool = False
    """Whether to loop a closed track, or to move back and forth on an open one."""
    name: str | int | None = None
    """Which track of `file`. Default: the one with the device's name, or else one each in order."""
    columns: dict[str, str] | None = None
    """The columns of `time`, `device`, `altitude`, and `x` and `y` or `lat` and `lon`, if not recognised."""
    table: TableOptions | None = None
    """Other options for reading a table, such as `time_format`."""
    duplicates: Duplicates | None = None
    """Which of several points with one name to use. By default they are an error."""


class SignalSettings(Table, frozen=True, kw_only=True):
    """Makes a channel's rate and loss depend on distance. Omitted keys keep the profile's value."""

    tx_power_dbm: Decibels | None = None
    """Transmit power of the members that set none in a `[[device]]`."""
    sensitivity_dbm: Decibels | None = None
    """The signal at which a tenth of the frames is lost. It defines the range."""
    reference_loss_db: Decibels | None = None
    """The path loss at `reference_m`."""
    reference_m: Length | None = None
    """The distance at which the path loss is `reference_loss_db`."""
    exponent: Annotated[float, Meta(ge=1, le=10)] | None = None
    """The path loss exponent: 2 in free space, 3 to 4 with obstacles."""
    shadowing_db: Annotated[float, Meta(ge=0, le=30)] | None = None
    """Standard deviation of the shadowing loss, drawn once for any two devices."""
    rates: tuple[tuple[Decibels, Annotated[float, Meta(ge=1e-4, le=1)]], ...] | None = None
    """Steps of the rate, as `[dB above the sensitivity, share of rate_kbps]`."""
    environment: Environment | None = None
    """The surroundings, in place of `reference_loss_db`, `reference_m` and `exponent`."""
    frequency_mhz: Annotated[float, Meta(ge=30, le=1e5)] | None = None
    """The carrier frequency, on which the path loss of an `environment` depends."""
    height_m: Height | None = None
    """The antenna height of the members that set none in a `[[device]]`. Default: 1.5."""
    gateway_height_m: Height | None = None
    """Replaces `height_m` for members other than birdhouses.
    Default: 15 on LoRa, LoRaWAN and HaLow, 30 on cellular, and none with `range_m`."""
    extra_loss_db: Decibels | None = None
    """Added to every path, for example for an enclosure or as a fade margin."""
    range_m: Annotated[float, Meta(ge=1, le=1e6)] | None = None
    """A known range. It sets `extra_loss_db` so that devices with the channel's values reach this far."""
