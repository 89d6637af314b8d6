"""Finds the columns that name a table's devices, from their headings and types.

Which values occur plays no part. A log that has one sensor this week and two next week must give the first
sensor the same name both times. `series_rules` asks about any other column that seems to separate devices.

A column's *place*, or `at`, is its index from 0; -1 means no column. A column is *free* if `roles` has given
it no meaning yet.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec.structs import replace

from gateway.meaning import DEVICE_NAMES, is_one_of, key_of
from gateway.tables.columns.column_types import values_in
from gateway.tables.columns.time_columns import Columns, has_timestamps
from gateway.tables.layout import Layout
from gateway.tables.parsing.cells import quantities

_INSTRUMENTS = "device station node logger board mote meter deveui mac macaddress serial entity feed topic"
_PLACES = "nestbox box hive room site location"
_PARTS = "sensor probe channel"
"""Headings that can name a device, in order of preference and without `_SUFFIX`."""
_NUMBERED = "device station node logger board mote sensor channel"
"""Headings under which numbers identify devices even without a suffix such as `id`.

Under other headings, such as `room` or `meter`, numbers may be measurements.
"""
_SUFFIX = re.compile(r"(id|index|name|code|number|no|nr)$")
_THINGS = "item|tag|unit|nest|tree|plant|plot|animal|bird|host|client|machine|vehicle"
_ID_WORD = re.compile(rf"(?i:(\b|_|{_THINGS})id|eui|address)$|[a-z]I[dD]$")
_OF_RADIO = re.compile(r".*(rssi|snr|lqi|linkquality).*")
_OF_HOPPING_RADIO = re.compile(r".*(spreadingfactor|datarate|fcnt|deveui|bssid)|sf|ssid")


def further_device_columns(layout: Layout, sample: Columns, free: Sequence[int]) -> list[int]:
    """Find more columns that belong in the device's name.

    If the layout has no device yet, an instrument or a place comes first. Parts of the device, such as a
    channel, follow.
    """
    stems = {at: _stem(layout.names[at]) for at in free}
    # Next to other figures of a radio, `channel` may be a frequency and not a part of the device.
    if _has_heading(layout, _OF_RADIO) or _has_heading(layout, _OF_HOPPING_RADIO):
        free = [at for at in free if stems[at] != "channel"]

    def columns_of(wanted_stems: list[str]) -> list[int]:
        """For each stem, the first free column that has it and holds names."""
        columns = []
        for stem in wanted_stems:
            for at in free:
                if stems[at] == stem and _has_names(layout, at, sample[at]):
                    columns.append(at)
                    break
        return columns

    if layout.device >= 0:
        device_stem = _stem(layout.names[layout.device])
        return columns_of([stem for stem in _PARTS.split() if stem != device_stem])
    owners = columns_of(_INSTRUMENTS.split() + _PLACES.split())
    if not owners and any(key_of(layout.names[at]) == "id" for at in free):
        return []  # the column `id` may name the devices to which the parts belong
    return owners[:1] + columns_of(_PARTS.split())


def with_device_columns(layout: Layout, places: Sequence[int]) -> Layout:
    """Make columns part of the device's name. In a wide table, they stop being kinds."""
    if not places:
        return layout
    device, *tags = (at for at in (layout.device, *layout.tags, *places) if at >= 0)
    fields = layout.fields
    if layout.wide:
        fields = tuple(field for field in fields if field.at not in places)
    added = (*layout.added_to_device, *places)
    return replace(
        layout, device=device, tags=tuple(tags), added_to_device=added, device_name="", fields=fields
    )


def may_name_devices(layout: Layout, at: int) -> bool:
    """Whether a column's heading suggests devices.

    The user is asked if such a column varies within a series.
    """
    if at in layout.series_tags:
        return True
    heading = layout.names[at].split(".")[-1]
    if _is_radio_channel(layout, heading):
        return False
    if is_one_of(heading, f"{DEVICE_NAMES} id") or is_one_of(_stem(heading), f"{_INSTRUMENTS} {_PARTS}"):
        return True
    if is_one_of(_stem(heading), _PLACES):
        return key_of(heading).endswith(("id", "index"))
    # Any other identifier counts only if the device has no column, or one that detection added.
    if layout.device >= 0 and layout.device not in layout.added_to_device:
        return False
    return bool(_ID_WORD.search(heading))


def may_be_a_code(heading: str) -> bool:
    """Whether an identifier may stand for something other than a device, as `weather_id` does."""
    return bool(_stem(heading)) and not is_one_of(_stem(heading), f"{_INSTRUMENTS} {_PLACES} {_PARTS}")


def may_be_shared(layout: Layout) -> bool:
    """Whether different loggers may write the same device name, because it is only a place or a channel."""
    if layout.device not in layout.added_to_device:
        return False
    return is_one_of(_stem(layout.names[layout.device]), f"{_PLACES} {_PARTS}")


def _is_radio_channel(layout: Layout, heading: str) -> bool:
    """Whether a column holds a radio's channel, and so does not name devices.

    A signal strength alone does not show it: a 433 MHz thermometer has a switch called `channel`.
    """
    if _stem(heading) != "channel":
        return False
    if _has_heading(layout, _OF_HOPPING_RADIO):
        return True
    return key_of(heading) != "channel" and _has_heading(layout, _OF_RADIO)


def _has_heading(layout: Layout, pattern: re.Pattern[str]) -> bool:
    return any(pattern.fullmatch(key_of(name)) for name in layout.names)


def _stem(heading: str) -> str:
    """A heading's key without its path and suffix: `sensor` for `meta.Sensor No.`."""
    last_part = heading.rstrip(".").split(".")[-1]
    return _SUFFIX.sub("", key_of(last_part))


def _has_names(layout: Layout, at: int, cells: Sequence[str]) -> bool:
    """Whether a column holds names, and not measurements."""
    values = values_in(cells)
    heading = layout.names[at]
    # An empty column names nothing, and the table's only field must remain its value.
    if not values or [field.at for field in layout.fields] == [at]:
        return False
    if has_timestamps(values):
        return False
    if layout.columns[at].text:
        return True
    numeric, _ = quantities(values)
    if not numeric:
        return True
    # A number with a fraction other than zero is a measurement.
    if any(re.search(r"[.,]0*[1-9]", cell) for cell in values):
        return False
    return is_one_of(_stem(heading), _NUMBERED) or bool(_SUFFIX.search(key_of(heading)))
