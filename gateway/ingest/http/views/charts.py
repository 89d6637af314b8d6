"""Reads every value in a range of one series for its chart, a page at a time.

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
from gateway.ingest.http.views.chart_builder import ChartBuilder, Rows
from gateway.ingest.http.views.chart_values import ChartValue, chart_value
from gateway.mapreduce.data.arrival_order import ordered_times_s
from gateway.messages import StoredRange, TimeRange
from gateway.observations.validation import EVENT_S_MAX
from gateway.storage.large_observations import stored_observation
from gateway.storage.series.block import Block, Coded, Floats, Integers
from gateway.storage.series.reader import SeriesPage
from gateway.storage.series.shapes import Shape
from gateway.storage.series.values import ValueColumn, value_column

_CACHED_BYTES_MAX = 256
_DECODED_PER_TURN = 500
_BLOCK_READS = 16
_POSITION_BITS = 48


async def read_chart(node: NodeClient, wanted: TimeRange, field: str = "") -> Chart:
    """Read a range and build the chart of its values, or of one field. Raises DamagedBlock.

    Large payloads are not fetched.
    """
    builder = ChartBuilder()
    stored_count = 0
    start, end = wanted.key_range()
    block_reads = 1
    while start < end:
        page: SeriesPage = await node.ask(StoredRange(start, end, block_reads))
        # Loose readings may end a page early, and the blocks after them would be read in vain.
        block_reads = 1 if page.loose else _BLOCK_READS
        for times_s, ordered, column in _columns(page, wanted.kind, field):
            examples = await _decode(column.examples.values, wanted.kind, field)
            builder.add_fields(name for example in examples for name in example.fields)
            # Readings of one time are in the order of their arrival, or else in that of their keys.
            arrivals = np.rint(np.nan_to_num(ordered - times_s) * 1e6).astype(np.int64)
            ranks = (arrivals << _POSITION_BITS) + np.arange(stored_count, stored_count + len(times_s))
            _add_column(builder, Rows(times_s, ranks, column.values), examples, column.examples.codes)
            stored_count += len(times_s)
        start = page.end
    return builder.finish(stored_count)


def _columns(page: SeriesPage, kind: str, field: str) -> Iterator[tuple[Floats, Floats, ValueColumn]]:
    """Yield a page's times, their `ordered_s` and the values. Equal times are in the order of their keys."""
    blocks = list(page.blocks())
    loose = _loose_columns(page.loose)
    loose_times_s, _, _ = loose
    if page.loose and any(np.isin(loose_times_s, block.t_event).any() for block in blocks):
        yield _loose_columns(page.entries(len(page.loose) + sum(map(len, blocks))))
        return
    for block in blocks:
        ordered = ordered_times_s(block.t_event, block.t_gen, block.sequence)
        yield block.t_event, ordered, _payload_column(block) if field else value_column(block, kind)
    if page.loose:
        yield loose


def _loose_columns(entries: dict[bytes, bytes]) -> tuple[Floats, Floats, ValueColumn]:
    """Manifests and values that are not observations get the time NaN."""
    loose = list(map(stored_observation, entries.values()))
    times_s = np.array([row.t_event if row else nan for row in loose])
    generated_s = np.array([row.t_gen if row else nan for row in loose])
    sequences = np.array([row.id.sequence if row else 0 for row in loose])
    payloads = Coded.of(row.payload if row else b"" for row in loose)
    column = ValueColumn(payloads, np.full(len(loose), nan))
    return times_s, ordered_times_s(times_s, generated_s, sequences), column


def _payload_column(block: Block) -> ValueColumn:
    """Make each distinct payload its own example, because the block's number may belong to any field."""
    payloads = Coded.of(map(Shape.payload, block.shape.cells(), block.number.tolist()))
    return ValueColumn(payloads, np.full(len(block), nan))


async def _decode(payloads: list[bytes], kind: str, field: str) -> list[ChartValue]:
    decoded = []
    for position, payload in enumerate(payloads):
        if position % _DECODED_PER_TURN == 0:
            await asyncio.sleep(0)  # the gateway shares this event loop
        if len(payload) <= _CACHED_BYTES_MAX:
            decoded.append(_cached_chart_value(kind, payload, field))
        else:
            decoded.append(chart_value(kind, payload, field))
    return decoded


def _add_column(builder: ChartBuilder, rows: Rows, examples: list[ChartValue], codes: Integers) -> None:
    """Add the rows that have a value or a break. `codes` gives each row's example, which stands for many."""
    example_numbers = np.array([example.number for example in examples])[codes]
    # A row uses its example's number unless it has its own. If the example has none, neither has the row.
    follows_example = np.isnan(rows.values) | np.isnan(example_numbers)
    values = np.where(follows_example, example_numbers, rows.values)
    is_valid = np.isfinite(values) & (np.abs(rows.times_s) <= EVENT_S_MAX)
    labels = Coded.of(example.label for example in examples)
    label_codes = labels.codes[codes]
    for code, label in enumerate(labels.values):
        chosen = is_valid & (label_codes == code)
        if chosen.any():
            builder.add(label, Rows(rows.times_s[chosen], rows.ranks[chosen], values[chosen]))


_cached_chart_value = lru_cache(maxsize=8192)(chart_value)
