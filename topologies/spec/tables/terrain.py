"""The keys of `[terrain]`."""

from typing import Annotated, Literal

from msgspec import Meta

from topologies.spec.values import Table

ALTITUDE_MIN_M = -500
ALTITUDE_MAX_M = 9000
"""No land lies outside these limits, so other values are placeholders such as -9999."""
STORED_GROUND = "terrain.npz"
"""The file in which a run keeps its part of the elevation file."""

Altitude = Annotated[float, Meta(ge=ALTITUDE_MIN_M, le=ALTITUDE_MAX_M)]


class TerrainSettings(Table, frozen=True, kw_only=True):
    """The ground between the devices, for channels with a `signal` (docs/compare/motion.md#terrain)."""

    file: str | tuple[str, ...] = ()
    """An elevation file (GeoTIFF or SRTM `.hgt`), or a list of tiles, relative to the spec.
    Without one, the ground is interpolated between the altitudes of the positions."""
    unit: Literal["m", "ft"] | None = None
    """The unit of the elevations in `file`. Default: the one that it declares, or else metres."""
    altitude_error_m: Annotated[float, Meta(ge=0, le=100)] | None = None
    """The standard error of the positions' altitudes. A greater one gives smoother ground, and 0 makes them
    exact. By default, those in the spec are exact, and the error of those in a file is estimated, up to a GPS
    receiver's 12 m."""
    flat: bool = False
    """With `true` the ground is flat, whatever `file` and the altitudes say."""

    @property
    def files(self) -> tuple[str, ...]:
        return (self.file,) if isinstance(self.file, str) else self.file
