"""Reads every number in a range of one series for its chart, a page at a time.

A page has *blocks*, which hold many readings as columns, and *loose* readings, each at its own key
(`gateway.storage.series`). A *manifest* is stored in place of a large observation.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from functools import lru_cache
from math import nan

import numpy as np

from gateway.ingest.http.answers import Chart
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.views.chart_builder import ChartBuilder
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.payload_units import stated_unit
from gateway.messages import StoredRange, TimeRange
from gateway.observations.readings import is_unclear
from gateway.observations.validation import EVENT_S_MAX
from gateway.storage.large_observations import stored_observation
from gateway.storage.series.block import Coded, Floats
from gateway.storage.series.reader import SeriesPage
from gateway.storage.series.values import ValueColumn, value_column, value_of

_CACHED_BYTES_MAX = 256
_DECODED_PER_TURN = 500
_BLOCK_READS = 16


async def read_chart(node: NodeClient, wanted: TimeRange) -> Chart:
    """Read a range and build its chart, without fetching large payloads. Raises DamagedBlock."""
    builder = ChartBuilder()
    stored_count = 0
    start, end = wanted.key_range()
    block_reads = 1
    while start < end:
        page: SeriesPage = await node.ask(StoredRange(start, end, block_reads))
        # Loose readings may end a page early, and the blocks after them would be read in vain.
        block_reads = 1 if page.loose else _BLOCK_READS
        for times_s, column in _columns(page, wanted.kind):
            stored_count += len(times_s)
            values, units = await _decode(column, wanted.kind)
            is_valid = np.isfinite(values) & (np.abs(times_s) <= EVENT_S_MAX)
            for code, unit in enumerate(units.values):
                rows = is_valid & (units.codes == code)
                if rows.any():
                    builder.add(unit, times_s[rows], values[rows])
        start = page.end
    return builder.finish(stored_count)


def _columns(page: SeriesPage, kind: str) -> Iterator[tuple[Floats, ValueColumn]]:
    """Yield a page's times and values as columns. Manifests and values that are not observations give NaN."""
    for block in page.blocks():
        yield block.t_event, value_column(block, kind)
    loose = list(map(stored_observation, page.loose.values()))
    if loose:
        times_s = np.array([row.t_event if row else nan for row in loose])
        payloads = Coded.of(row.payload if row else b"" for row in loose)
        yield times_s, ValueColumn(payloads, np.full(len(loose), nan))


async def _decode(column: ValueColumn, kind: str) -> tuple[Floats, Coded[str]]:
    """Return each row's number and unit. Only the examples are decoded: payloads that stand for many rows."""
    decoded = []
    for position, payload in enumerate(column.examples.values):
        if position % _DECODED_PER_TURN == 0:
            await asyncio.sleep(0)  # the gateway shares this event loop
        if len(payload) <= _CACHED_BYTES_MAX:
            decoded.append(_cached_number_and_unit(kind, payload))
        else:
            decoded.append(_number_and_unit(kind, payload))
    codes = column.examples.codes
    example_numbers = np.array([number for number, _ in decoded])[codes]
    units = Coded.of(unit for _, unit in decoded)
    # A row uses its example's number unless it has its own. If the example has none, neither has the row.
    follows_example = np.isnan(column.values) | np.isnan(example_numbers)
    numbers = np.where(follows_example, example_numbers, column.values)
    return numbers, Coded(units.values, units.codes[codes])


def _number_and_unit(kind: str, payload: bytes) -> tuple[float, str]:
    """Read a payload's number and unit. The number is NaN unless the payload clearly has one."""
    record = Record(device="", sequence=0, kind=kind, t_event=0.0, t_gen=0.0, payload=payload)
    value = value_of(record.fields)
    if not isinstance(value, int | float) or is_unclear(kind, record.fields):
        return nan, ""
    return float(value), stated_unit(record) or ""


_cached_number_and_unit = lru_cache(maxsize=8192)(_number_and_unit)
