"""Divides sorted readings into request bodies: compressed blocks for long series, and rows for the rest."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import NamedTuple

import msgspec
import numpy as np

from edge.observation import Observation
from gateway.imports.client.columns import Columns, stretches
from gateway.observations.readings import GAP_PAYLOAD
from gateway.storage.import_records.readings import BLOCK_READINGS_MAX, BLOCKS_MAX, READINGS_MAX, Imported
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.storage.series.block import ENTRY_BYTES_MAX, Block, Coded, Integers, reading_mask
from gateway.storage.series.codec import ROWS_MAX, encode_blocks
from gateway.storage.series.keys import BlockKey
from kv.limits import INLINE_BYTES_MAX

REQUEST_BYTES = 1 << 20
REQUEST_DEVICES_MAX = 100
"""Each device needs a write of its own, and a request must end in time on a slow disk too."""
BLOCK_ROWS_MIN = 30
"""Shorter series are sent as rows. Each block needs its own write, but a device's rows share one."""
_ENVELOPE_BYTES = 160
"""An encoded observation is at most this much longer than its shape."""
_FILLED_BYTES = INLINE_BYTES_MAX * 9 // 10
_Row = tuple[Observation, tuple[int, int]]
"""A reading with its copy number and its number of twins."""


class Body(NamedTuple):
    data: bytes
    twins: int
    """The readings that are not sent, because they equal one in `data`."""


def bodies(parts: Iterable[Columns]) -> Iterator[Body]:
    """Divide sorted readings into the bodies of requests.

    Readings that share a key are always sent as rows, so that the gateway sees them in order.
    """
    blocks = _Blocks()
    rows = _Rows()
    for columns in parts:
        codes = columns.series.codes
        is_alone_at_key = ~columns.facts["shares_key"]
        is_small = columns.shape_bytes() <= ENTRY_BYTES_MAX - _ENVELOPE_BYTES
        fits_block = is_alone_at_key & is_small
        is_long_series = np.bincount(codes, weights=fits_block) >= BLOCK_ROWS_MIN
        goes_in_block = fits_block & is_long_series[codes]

        block_rows = np.flatnonzero(goes_in_block)
        for series in stretches(codes[block_rows]):
            yield from blocks.add(columns.take(block_rows[series]))
        yield from rows.add(_single_rows(columns, np.flatnonzero(~goes_in_block)))
    yield from blocks.flush()
    yield from rows.flush()


class _Blocks:
    """Collects encoded blocks, and yields a body whenever a request is full."""

    def __init__(self) -> None:
        self._values: dict[bytes, bytes] = {}
        self._rows = self._twins = 0
        self._rows_max: dict[str, int] = {}
        """How many rows of each kind fill a block. An oversized block would have to be compressed twice."""

    def add(self, series: Columns) -> Iterator[Body]:
        _, kind = series.series.values[0]
        twins = series.facts["twins"] * reading_mask(series.shape)
        start = 0
        while start < len(series):
            end = start + self._rows_max.get(kind, ROWS_MAX)
            block = _block_of(series.take(slice(start, end)))
            values = encode_blocks(block)
            # Estimate how many rows fill a block, unless this is only the short end of the series.
            more_rows_follow = start + len(block) < len(series)
            was_split = len(values) > 1
            if more_rows_follow or was_split:
                encoded_bytes = sum(map(len, values.values()))
                fitting = len(block) * _FILLED_BYTES // encoded_bytes
                self._rows_max[kind] = min(fitting, ROWS_MAX)
            for key, value in values.items():
                summary = BlockKey.parse(key)
                assert summary is not None
                if len(self._values) == BLOCKS_MAX or self._rows + summary.rows > BLOCK_READINGS_MAX:
                    yield from self.flush()
                self._values[key] = value
                self._rows += summary.rows
                if kind != REMAINDER_KIND:
                    self._twins += int(twins[start : start + summary.rows].sum())
                start += summary.rows

    def flush(self) -> Iterator[Body]:
        if self._values:
            yield Body(msgspec.msgpack.encode(self._values), self._twins)
        self._values = {}
        self._rows = 0
        self._twins = 0


class _Rows:
    """Collects single readings, and yields a body whenever a request is full."""

    def __init__(self) -> None:
        self._rows: list[Imported] = []
        self._devices: set[str] = set()
        self._size_bytes = self._twins = 0

    def add(self, rows: Iterable[_Row]) -> Iterator[Body]:
        """Add readings. Those with one key go into one request if they fit."""
        for _, group in groupby(rows, lambda row: row[0].key()):
            shared = list(group)
            size_bytes = sum(len(observation.payload) + _ENVELOPE_BYTES for observation, _ in shared)
            if len(self._rows) + len(shared) > READINGS_MAX or self._size_bytes + size_bytes > REQUEST_BYTES:
                yield from self.flush()
            for observation, (copy, twins) in shared:
                self._rows.append(Imported(observation, copy))
                self._devices.add(observation.id.device)
                self._size_bytes += len(observation.payload) + _ENVELOPE_BYTES
                if observation.kind != REMAINDER_KIND and observation.payload != GAP_PAYLOAD:
                    self._twins += twins
                if len(self._rows) == READINGS_MAX or self._size_bytes > REQUEST_BYTES:
                    yield from self.flush()
            if len(self._devices) >= REQUEST_DEVICES_MAX:
                yield from self.flush()

    def flush(self) -> Iterator[Body]:
        if self._rows:
            yield Body(msgspec.msgpack.encode(self._rows), self._twins)
        self._rows = []
        self._devices = set()
        self._size_bytes = 0
        self._twins = 0


def _single_rows(columns: Columns, rows: Integers) -> Iterator[_Row]:
    for start in range(0, len(rows), READINGS_MAX):
        part = columns.take(rows[start : start + READINGS_MAX])
        yield from zip(part.observations(), part.facts[["copy", "twins"]].tolist(), strict=True)


def _block_of(columns: Columns) -> Block:
    device, kind = columns.series.values[0]
    facts = columns.facts
    return Block(
        device=device,
        kind=kind,
        t_event=facts["t_event"].copy(),
        t_gen=facts["t_gen"].copy(),
        sequence=facts["sequence"].copy(),
        shape=columns.shape,
        number=facts["number"].copy(),
        suffix=Coded.repeated(b"", len(facts)),
        stored_s=np.zeros(len(facts), np.int64),
        imports=Coded.repeated((), len(facts)),
    )
