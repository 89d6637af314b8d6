"""Builds devices from the places of a layout, their profiles and each `[[device]]`.

`Origins.drop` records that a key of the spec is not used there, so that `origins` can warn about keys without
effect.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

import msgspec

from topologies.network.boards import find_sensor_nodes
from topologies.network.file_links import from_file
from topologies.network.leaves import keeps_listening, sleep_of
from topologies.network.origins import Origins
from topologies.network.power import powered, radio_name, radio_uses, radios_without_figures
from topologies.network.roles import Roles, roles_of
from topologies.spec.files.positions import fitted
from topologies.spec.layout import PROFILE_OF_ROLE, SENSOR_BOARD, Layout, Place
from topologies.spec.model import DeviceSettings, Spec
from topologies.spec.profiles import device_profile, disk_profile
from topologies.spec.tables.power import PowerSettings, RadioSettings
from topologies.spec.urgent import urgent_kinds
from underlay.clock import DeviceClock
from underlay.network import Channel, Device, Link
from underlay.power.device_usage import Drive
from underlay.radio.motion import Track

_HARDWARE_KEYS = ("enforce_profile", "disk", "disk_endurance_bytes")
_MODEM_OFF_KEYS = ("attach_s", "attach_ma", "off_ma")
_MODEM_STANDBY_KEYS = ("connect_s", "connect_ma", "tail_s", "listen_ma", "sleep_ma")


def build_devices(
    layout: Layout,
    settings_of: Mapping[str, Sequence[DeviceSettings]],
    leaves: Collection[str],
    links: Sequence[Link],
    channels: Sequence[Channel],
    origins: Origins,
    spec: Spec,
) -> Iterator[Device]:
    boards = dict.fromkeys(sorted(find_sensor_nodes(spec, roles_of(layout), links, channels)), SENSOR_BOARD)
    devices = {
        place.name: build_device(place, settings_of[place.name], boards.get(place.name))
        for place in layout.places
    }
    urgent = urgent_kinds(spec)
    for name, device in devices.items():
        if device.sleep and urgent:
            sleep = msgspec.structs.replace(
                device.sleep, wake_on=tuple(sorted(urgent.union(device.sleep.wake_on)))
            )
            devices[name] = msgspec.structs.replace(device, sleep=sleep)
    radios = radio_uses(links, channels, lambda name, link: radio_name(link, devices[name].profile))
    without_figures = radios_without_figures(links, channels)
    with_signal: set[str] = set()
    with_height: set[str] = set()
    for channel in channels:
        if not channel.signal:
            continue
        with_signal.update(channel.members)
        is_outdoors = channel.signal.environment and not channel.signal.is_indoors
        if is_outdoors or channel.signal.ground != "flat":
            with_height.update(channel.members)
    has_wired_edges = any(edge.wired for edge in layout.edges)
    for place in layout.places:
        if place.name not in with_signal:
            origins.drop(place.name, "motion affects only channels with `signal`", ["track"])
            origins.drop(place.name, "it needs a channel with `signal`", ["tx_power_dbm", "antenna_gain_dbi"])
        if place.name not in with_height:
            origins.drop(place.name, "it needs a channel with an outdoor signal.environment", ["height_m"])
        settings = settings_of[place.name]
        uses = radios.get(place.name, {})
        device = powered(
            devices[place.name], place.role, settings, uses, without_figures.get(place.name, {}), spec
        )
        _drop_unused_power_keys(device, origins)
        _drop_unused_modem_keys(device, settings, origins)
        # The links of an added sink must not bypass the delays and bottlenecks that a file describes.
        is_added_sink = place.role == "sink" and not place.label
        avoid_transit = has_wired_edges and is_added_sink
        yield msgspec.structs.replace(
            device, avoid_transit=avoid_transit, forwards=place.name not in leaves, uplinks=place.uplinks
        )


def settings_by_device(
    spec: Spec, layout: Layout, names: Roles, origins: Origins
) -> dict[str, list[DeviceSettings]]:
    """List each device's settings: a network file's attributes, then each `[[device]]`. The last wins."""
    settings_of: dict[str, list[DeviceSettings]] = {}
    for place in layout.places:
        file_settings = from_file(f"node {place.name}", place.attributes, DeviceSettings, devices=place.name)
        settings_of[place.name] = [] if file_settings is None else [file_settings]
        if file_settings is not None and file_settings.profile is not None:
            device_profile(file_settings.profile, "network.file")
    for n, settings in enumerate(spec.device):
        if settings.profile is not None:
            device_profile(settings.profile, f"device[{n}].profile")
        if settings.disk is not None:
            disk_profile(settings.disk, f"device[{n}].disk")
        keys = origins.declare(f"device[{n}]", settings)
        for device in names.devices(settings.devices, f"device[{n}].devices"):
            settings_of[device].append(settings)
            if settings.clock_offset_s or settings.drift_ppm:
                origins.drop(device, f"device[{n}] replaces the clock", ("clock_offset_s", "drift_ppm"))
            origins.apply(device, keys)
    for device, tables in settings_of.items():
        if keeps_listening(device, names, tables):
            tables.append(DeviceSettings(devices=device, listen_ratio=1.0))
            origins.drop(device, "0 applies only to birdhouses", ["listen_ratio"])
    return settings_of


def placed(devices: Iterable[Device], tracks: Mapping[str, Track], spec: Spec) -> tuple[Device, ...]:
    """Add the tracks to the devices, and update their positions in drawings.

    If the spec positions at least half of the devices, these are drawn where they start. The other devices
    are drawn in a row above them.
    """
    with_tracks = tuple(msgspec.structs.replace(device, track=tracks.get(device.name)) for device in devices)
    spec_gives_positions = any(table.position_m or table.position_deg or table.track for table in spec.device)
    most_lack_tracks = 2 * len(tracks) < len(with_tracks)
    if most_lack_tracks or not spec_gives_positions:
        return with_tracks
    starts_m = {name: track.position_m(0.0) for name, track in tracks.items()}
    # In a drawing, y grows downwards.
    drawn = fitted({name: (x, -y) for name, (x, y) in starts_m.items()})
    others = [device.name for device in with_tracks if device.track is None]
    if others:
        # Shrink the map to make room for the row at the top.
        drawn = {name: (0.1 + 0.8 * x, 0.2 + 0.8 * y) for name, (x, y) in drawn.items()}
        # The row stays near a flat site, which would otherwise get only a strip of the map.
        ys = [y for _, y in drawn.values()]
        row_y = max(0.05, min(ys) - max(0.06, (max(ys) - min(ys)) / 3))
        drawn |= {name: ((n + 0.5) / len(others), row_y) for n, name in enumerate(others)}
    placed_devices: list[Device] = []
    for device in with_tracks:
        x, y = drawn[device.name]
        placed_devices.append(msgspec.structs.replace(device, x=x, y=y))
    return tuple(placed_devices)


def build_device(place: Place, settings: Sequence[DeviceSettings], board: str | None = None) -> Device:
    """`board` replaces the default profile of the device's role."""
    overrides: dict[str, Any] = {"sleep": sleep_of(settings)}
    for table in settings:
        fields = ("profile", "cpu_share", "memory_mb", "queue_bytes", *_HARDWARE_KEYS)
        overrides |= {field: getattr(table, field) for field in fields if getattr(table, field) is not None}
        if table.clock_offset_s or table.drift_ppm:
            overrides["clock"] = DeviceClock(table.clock_offset_s, table.drift_ppm)
    profile_name = overrides.pop("profile", board or PROFILE_OF_ROLE[place.role])
    profile = device_profile(profile_name)
    enforced = overrides.pop("enforce_profile", None)
    disk = overrides.pop("disk", None)
    endurance_bytes = overrides.pop("disk_endurance_bytes", None)
    overrides["message_cpu_ms"] = profile.message_cpu_ms
    if enforced:
        overrides.setdefault("cpu_share", profile.cpu_share)
    if enforced or disk or endurance_bytes:
        medium = disk_profile(disk or profile.disk)
        overrides["drive"] = Drive(
            disk or profile.disk, medium.sync_ms, endurance_bytes or medium.endurance_bytes
        )
    return Device(name=place.name, profile=profile_name, x=place.x, y=place.y, **overrides)


def _drop_unused_modem_keys(device: Device, settings: Sequence[DeviceSettings], origins: Origins) -> None:
    if device.power is None:
        return
    keys: Sequence[str]
    for table in settings:
        if not table.radio:
            continue
        radios = list(device.power.radios)
        scope = ""
        if table.radio.of:
            name = radio_name(table.radio.of, device.profile)
            radios = [radio for radio in radios if radio.name == name]
            scope = f" of {table.radio.of}"
        modes = {radio.modem for radio in radios}  # A radio that is not cellular has the mode None.
        if device.sleep is None or modes <= {None}:
            reason = "it needs a cellular radio on a device that sleeps"
            keys = ("modem", *_MODEM_OFF_KEYS)
        elif modes <= {None, "standby"}:
            reason = "the modem stays in standby"
            keys = _MODEM_OFF_KEYS
        elif modes == {"off"}:
            reason = "the modem is switched off"
            keys = _MODEM_STANDBY_KEYS
        else:
            continue
        origins.drop(device.name, reason, [f"radio.{key}{scope}" for key in keys])


def _drop_unused_power_keys(device: Device, origins: Origins) -> None:
    board = [f"power.{key}" for key in PowerSettings.__struct_fields__]
    if device.radio is None:
        keys = ["listen_ratio", *(f"radio.{key}" for key in RadioSettings.__struct_fields__)]
        origins.drop(device.name, "these devices have no radio", keys)
    if device.power is None:
        origins.drop(device.name, "these devices have neither battery nor radio", ["battery_volts", *board])
    elif not device.power.panel_w:
        origins.drop(device.name, "these devices have no panel", ["shade_ratio"])
    if device.battery_j is None:
        keys = ["panel_w", "shade_ratio", "power.self_discharge_ratio"]
        origins.drop(device.name, "these devices have no battery", keys)
    if device.sleep is None:
        origins.drop(
            device.name,
            "these devices do not sleep",
            ["power.sleep_ma", "power.boot_s", "power.radio_wait_ratio", "power.wakeup_mc"],
        )
