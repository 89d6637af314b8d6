"""Searches the store for a sample of a file's readings."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from gateway.api_client import ApiClient, ApiError
from gateway.imports.client.results import ImportFailed
from gateway.imports.client.units import with_unit
from gateway.observations.formats.reading import device_name, kind_name
from gateway.observations.validation import EVENT_S_MAX
from gateway.storage.identity import flattened
from gateway.tables.columns.views import as_rows
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import Block
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.survey import sample_blocks

SERIES_MAX = 8
Series = tuple[str, str]
"""A stored device and kind."""
Page = list[dict[str, Any]]
"""Consecutive stored readings, as the HTTP API has them."""
_CACHED_PAGES = 4
"""The number of cached pages per series."""


def sample_of(path: Path, layout: Layout) -> dict[Series, list[Reading]]:
    return by_series(layout, sample_blocks(path, layout)[0])


def by_series(layout: Layout, blocks: Iterable[Block]) -> dict[Series, list[Reading]]:
    if layout.shape == "events":
        layout = as_rows(layout)
    series: dict[tuple[str, str], list[Reading]] = {}
    for reading in readings(layout, blocks, Reading, lambda *_: None):
        if 0 <= reading.t_event < EVENT_S_MAX:
            series.setdefault((reading.device, reading.kind), []).append(reading)
    stored = {}
    for (device, kind), series_readings in series.items():
        with suppress(ValueError):  # the import reports such rows
            stored[device_name(device), kind_name(kind)] = series_readings
    return stored


def stored_at(client: ApiClient, series: Series, times: Collection[float]) -> Page:
    """Return stored readings at these times, from the first page of the series that has any."""
    for page in StoredPages(client).covering(series, sorted(times)):
        shared = [stored for stored in page if stored["t_event"] in times]
        if shared:
            return shared
    return []


class StoredPages:
    """Reads pages of stored series. It caches them, because the files of a folder have similar times."""

    def __init__(self, client: ApiClient) -> None:
        self._client = client
        self._cache = defaultdict[Series, deque[tuple[float, Page]]](lambda: deque(maxlen=_CACHED_PAGES))

    def covering(self, series: Series, sorted_times_s: Sequence[float]) -> Iterator[Page]:
        """Pages that include the readings at these times. Raises ImportFailed."""
        index = 0
        while index < len(sorted_times_s):
            page = self._page(series, sorted_times_s[index])
            if not page:
                return
            yield page
            # Skip the times that this page covers, and always at least one.
            index = bisect_right(sorted_times_s, page[-1]["t_event"], lo=index + 1)

    def _page(self, series: Series, time_s: float) -> Page:
        for since_s, cached in self._cache[series]:
            # An empty page means that nothing is stored from `since_s` on.
            reaches_time = not cached or time_s <= cached[-1]["t_event"]
            if since_s <= time_s and reaches_time:
                return cached
        device, kind = series
        try:
            answer = self._client.request(
                "GET", f"/api/v1/devices/{device}/{kind}/observations?since={time_s!r}"
            )
        except ApiError as error:
            raise ImportFailed(f"{error}; nothing was stored") from error
        page: Page = msgspec.json.decode(answer)["observations"]
        self._cache[series].append((time_s, page))
        return page


def has_value(payload: object, reading: Reading, layout: Layout) -> bool:
    """Whether a stored payload contains the value that an import would store for the reading."""
    if isinstance(payload, dict):
        cells = [cell for _, cell in flattened(payload)]
    else:
        cells = [payload]
    value = reading.value
    if layout.shape == "readings":
        stored_fields = with_unit(layout, reading.kind, reading.fields, converted=set())
        value = stored_fields.get("celsius", value)
    return value in cells
