"""Chooses a spec's ground and gives its losses to the channels. Flat sites do not import numpy."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from topologies.network.motion.placement import Placement
from topologies.rules import sites as site_rules
from topologies.rules import specs as rules
from topologies.spec.inputs import located
from topologies.spec.model import Spec
from topologies.spec.tables.terrain import STORED_GROUND, TerrainSettings
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.network import Channel
from underlay.radio.coverage import Coverage
from underlay.radio.motion import Point
from underlay.support.packages import require
from underlay.wording import abridged_list

if TYPE_CHECKING:
    from topologies.network.terrain.ground import Ground


class Terrain(NamedTuple):
    channels: tuple[Channel, ...]
    ground: Ground | None = None
    diagnostics: tuple[Diagnostic, ...] = ()


def terrain_of(
    channels: tuple[Channel, ...], placement: Placement, leaves: Collection[str], spec: Spec, folder: Path
) -> Terrain:
    """Choose the ground, and add its losses to the outdoor channels.

    Raises InputError, or Unavailable if an elevation file needs the extra `terrain`.
    """
    settings = spec.terrain
    tracks = placement.tracks
    members = _outdoor_members(channels)
    if settings.flat or any(name not in tracks for name in members):  # `within_range` reports the latter.
        return Terrain(channels)
    places_m = {name: tracks[name].position_m(0.0) for name in members if not tracks[name].moves}
    moving = [name for name in members if tracks[name].moves]
    if settings.files and moving:
        problem = f"needs fixed positions, but there is a track for {abridged_list(moving, 5)}"
        raise InputError(
            problem, key="terrain.file", hint="give positions instead, or set terrain.flat = true"
        )

    ground = None
    diagnostics = list(_unused_keys(settings, placement, members))
    if members and settings.files:
        ground = _from_files(settings, placement, places_m, folder)
    elif places_m and placement.ground_points:
        ground = _from_points(spec, placement, places_m, diagnostics)
    if ground is None:
        return Terrain(channels, diagnostics=tuple(diagnostics))
    if moving:
        message = "altitudes apply only between fixed devices, so a moving one has flat ground"
        diagnostics.append(rules.ALTITUDE_IGNORED(message, subjects=moving))

    from topologies.network.terrain.losses import terrain_losses_db

    changed = []
    for channel in channels:
        model = channel.signal
        if model and _is_outdoors(channel):
            pairs = list(_relevant_pairs(channel, Coverage(model, tracks, spec.seed), places_m, leaves))
            if pairs:
                losses_db = terrain_losses_db(ground, model, places_m, pairs)
                channel = replace(
                    channel, signal=replace(model, ground=ground.model, terrain_losses_db=losses_db)
                )
        changed.append(channel)
    return Terrain(tuple(changed), ground, tuple(diagnostics))


def _outdoor_members(channels: Sequence[Channel]) -> list[str]:
    members: set[str] = set()
    for channel in channels:
        if _is_outdoors(channel):
            members.update(channel.members)
    return sorted(members)


def _is_outdoors(channel: Channel) -> bool:
    return channel.signal is not None and not channel.signal.is_indoors


def _relevant_pairs(
    channel: Channel, flat: Coverage, fixed: Collection[str], leaves: Collection[str]
) -> Iterator[tuple[str, str]]:
    """Yield the pairs of fixed devices whose terrain loss must be computed.

    Two leaves that are out of range even on flat ground are skipped. Most pairs of a large site are of that
    kind.
    """
    for a, b in channel.pairs_in_range:
        if a not in fixed or b not in fixed:
            continue
        both_are_leaves = a in leaves and b in leaves
        if not both_are_leaves or any(flat.contacts(a, b, 0.0)):
            yield a, b


def _from_files(
    settings: TerrainSettings, placement: Placement, places_m: dict[str, Point], folder: Path
) -> Ground:
    from topologies.network.terrain.ground import FILE_KEY, stored_ground

    paths = [located(name, folder) for name in settings.files]
    for name, path in zip(settings.files, paths, strict=True):
        if not os.path.isfile(path):
            hint = "name a file on this machine, relative to the spec; nothing is downloaded"
            raise InputError(f"{name!r} is not a file", key=FILE_KEY, hint=hint)
    if placement.origin_deg is None:
        hint = (
            'give latitudes and longitudes, or name the system of x and y, such as network.crs = "EPSG:27700"'
        )
        raise InputError("the positions do not say where on the Earth they are", key=FILE_KEY, hint=hint)
    if [path.name for path in paths] == [STORED_GROUND]:
        return stored_ground(paths[0], placement.origin_deg)
    require("rasterio", "pyproj")
    from topologies.network.terrain.raster import raster_ground

    return raster_ground(paths, settings.unit, placement, places_m)


def _from_points(
    spec: Spec, placement: Placement, places_m: dict[str, Point], diagnostics: list[Diagnostic]
) -> Ground | None:
    """Interpolate the ground from altitudes. None if the altitudes show no relief. Adds to `diagnostics`."""
    from topologies.network.terrain.gps_noise import without_noise
    from topologies.network.terrain.points import interpolated_ground, without_placeholders

    listed = sorted(set(placement.ground_points))
    points = without_placeholders(listed)
    if len(points) < len(listed):
        share = f"{len(listed) - len(points):,} of {len(listed):,}"
        message = f"{share} altitudes are 0 and far from all others, so they count as unknown"
        diagnostics.append(rules.ALTITUDE_IGNORED(message, "For a real altitude of 0, write 0.01."))
    if len({altitude_m for _, _, altitude_m in points}) < 2:
        return None
    error_m = spec.terrain.altitude_error_m
    stated = [point for point in points if point[:2] in placement.stated_ground]
    from_files = [point for point in points if point[:2] not in placement.stated_ground]
    if from_files and error_m is None:
        denoised = without_noise(from_files)
        if not denoised.has_relief and not stated:
            message = "the file's altitudes show no hills that stand out from GPS noise"
            hint = "If they are exact, set terrain.altitude_error_m = 0."
            diagnostics.append(site_rules.ALTITUDE_NOISE(message, hint))
            return None
        points = [*stated, *denoised.points]
    return interpolated_ground(points, list(places_m.values()), error_m or 0.0)


def _unused_keys(
    settings: TerrainSettings, placement: Placement, members: Sequence[str]
) -> Iterator[Diagnostic]:
    if settings.files and not members:
        yield rules.UNUSED_KEY("has no effect: it needs an outdoor channel with `signal`", key="terrain.file")
    if settings.unit and not settings.files:
        yield rules.UNUSED_KEY("has no effect: it needs terrain.file", key="terrain.unit")
    uses_altitudes = placement.ground_points and not settings.files
    if settings.altitude_error_m and not uses_altitudes:
        message = "has no effect: the ground does not come from the positions' altitudes"
        yield rules.UNUSED_KEY(message, key="terrain.altitude_error_m")
