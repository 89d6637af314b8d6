"""Searches the store for a sample of a file's readings."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from gateway.api_client import ApiClient, ApiError
from gateway.formats.reading import device_name, kind_name
from gateway.identity import flattened
from gateway.importing.results import ImportFailed
from gateway.importing.units import with_unit
from gateway.validation import EVENT_S_MAX
from underlay.data.tables.layout import Layout
from underlay.data.tables.rows import Reading, readings
from underlay.data.tables.survey import sample_blocks
from underlay.data.tables.views import as_rows

SERIES_MAX = 8
Series = tuple[str, str]
"""A stored device and kind."""


def sample_of(path: Path, layout: Layout) -> dict[Series, list[Reading]]:
    if layout.shape == "events":
        layout = as_rows(layout)
    found: dict[tuple[str, str], list[Reading]] = {}
    for reading in readings(layout, sample_blocks(path, layout)[0], Reading, lambda *_: None):
        if 0 <= reading.t_event < EVENT_S_MAX:
            found.setdefault((reading.device, reading.kind), []).append(reading)
    stored = {}
    for (device, kind), own in found.items():
        with suppress(ValueError):  # the import reports such rows
            stored[device_name(device), kind_name(kind)] = own
    return stored


def stored_at(client: ApiClient, series: Series, times: Collection[float]) -> list[dict[str, Any]]:
    """The stored readings at the first of these times that the series has."""
    times_s = sorted(times)
    while times_s and (page := _page(client, series, since_s=times_s[0])):
        if shared := [stored for stored in page if stored["t_event"] in times]:
            return shared
        times_s = [time_s for time_s in times_s[1:] if time_s > page[-1]["t_event"]]
    return []


def _page(client: ApiClient, series: Series, *, since_s: float) -> list[dict[str, Any]]:
    device, kind = series
    try:
        answer = client.request("GET", f"/api/v1/devices/{device}/{kind}/observations?since={since_s!r}")
    except ApiError as error:
        raise ImportFailed(f"{error}; nothing was stored") from error
    observations: list[dict[str, Any]] = msgspec.json.decode(answer)["observations"]
    return observations


def has_value(payload: object, reading: Reading, layout: Layout) -> bool:
    cells = [cell for _, cell in flattened(payload)] if isinstance(payload, dict) else [payload]
    value = reading.value
    if layout.shape == "readings":
        value = with_unit(layout, reading.kind, reading.fields, set()).get("celsius", value)
    return value in cells
