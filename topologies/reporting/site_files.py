"""Writes the margins that `check` found as a map and as GeoJSON (RFC 7946).

A device's margin is the signal margin of the weakest hop on its route, in dB (see `topologies.ratings`).
"""

from __future__ import annotations

import json
from math import isfinite
from pathlib import Path

from topologies.checks.checked import Checked
from topologies.network.topology import Topology
from topologies.planning.site import relief_of
from topologies.reporting.charts.site_map import site_image
from topologies.reporting.site import Site
from underlay.errors import InputError
from underlay.support.files import writing

_RELIEF_STEPS = 200
_DEGREE_DIGITS = 7
"""About a centimetre."""


def write_site_files(
    checked: Checked, topology: Topology | None, image: Path | str | None, geojson: Path | str | None
) -> None:
    """Write the requested files. Raises InputError before writing if either cannot be made."""
    key = "--map" if image else "--geojson"
    if topology is None:
        raise InputError("the network is unknown until its script runs", key=key, hint="leave out --no-exec")
    if any(device.track and device.track.moves for device in topology.network.devices):
        hint = "run the spec: its report shows the tracks and the signal over time"
        raise InputError("margins need fixed positions, but a device moves", key=key, hint=hint)
    if not any(place.rating for place in checked.site.values()):
        hint = 'give the devices positions, and their radio a signal such as { environment = "rural" }'
        raise InputError("there are no margins, because no route depends on a signal", key=key, hint=hint)
    relief = relief_of(topology, checked.site, _RELIEF_STEPS) if image else None
    site = Site(checked.site, topology.roles, topology.labels, checked.ground, relief)
    contents = {}
    if geojson:
        contents[Path(geojson)] = _geojson(site, topology, Path(geojson))
    if image:
        contents[Path(image)] = site_image(site, checked.title, Path(image))
    for target, content in contents.items():
        with writing(target):
            target.write_bytes(content)


def _geojson(site: Site, topology: Topology, target: Path) -> bytes:
    """A point for each device. The altitude is a property, because a third coordinate is ellipsoidal."""
    placement = topology.placement
    if target.suffix.lower() not in (".geojson", ".json"):
        raise InputError("not a name for GeoJSON", file=target, hint="end the name in .geojson or .json")
    if placement.origin_deg is None:
        raise InputError(
            "GeoJSON needs longitudes and latitudes, but the positions are plain metres",
            key="network.crs",
            hint='name their coordinate system, such as "EPSG:27700", or give lat and lon',
        )
    features = []
    for name, place in site.places.items():
        latitude, longitude = placement.degrees(*placement.tracks[name].position_m(0.0))
        # Wrap the longitude into the range from -180 to 180.
        longitude = (longitude + 180) % 360 - 180
        coordinates = [round(longitude, _DEGREE_DIGITS), round(latitude, _DEGREE_DIGITS)]
        properties = {
            "name": site.label(name),
            "role": site.roles[name],
            "margin_db": place.margin_db,
            "rating": place.rating,
            "next_hop": site.label(place.next_hop) if place.next_hop else None,
            "altitude_m": _altitude_m(topology, name),
            "ground": site.ground,
        }
        geometry = {"type": "Point", "coordinates": coordinates}
        features.append({"type": "Feature", "geometry": geometry, "properties": properties})
    collection = {"type": "FeatureCollection", "features": features}
    return f"{json.dumps(collection, ensure_ascii=False, allow_nan=False, indent=1)}\n".encode()


def _altitude_m(topology: Topology, device: str) -> float | None:
    """The ground's altitude. An elevation file overrides the device's own, as it does for the margins."""
    import numpy as np

    ground = topology.ground
    stated_m = topology.placement.altitudes_m.get(device)
    if ground is None:
        return stated_m
    has_elevation_file = ground.model == "raster"
    if stated_m is not None and not has_elevation_file:
        return stated_m
    x_m, y_m = topology.placement.tracks[device].position_m(0.0)
    altitude_m = float(ground.altitudes_m(np.array([x_m]), np.array([y_m]))[0])
    return round(altitude_m, 1) if isfinite(altitude_m) else stated_m
