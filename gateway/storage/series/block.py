"""Entries of one series as columns. Their keys and values can be restored byte for byte.

An *entry* is an observation's key and value. It is *loose* if it is stored under that key, and not in a
block. A payload is kept as one number and its *shape*, which is the bytes around that number (`shapes`).
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

import msgspec
import numpy as np
from numpy.typing import NDArray

from edge.observation import Observation, ObservationId, series_prefix
from gateway.observations.readings import GAP_PAYLOAD
from gateway.storage.series.keys import ENTRY_KEY
from gateway.storage.series.shapes import Shape, split_payload

ENTRY_BYTES_MAX = 4096
"""A larger value stays loose."""

T = TypeVar("T")
Floats = NDArray[np.float64]
Integers = NDArray[np.int64]
Rows = slice | NDArray[Any]
"""A range, a mask or positions."""

# The length of an integer in msgpack, and the numbers at which it changes.
_INTEGER_BYTES = np.array([9, 5, 3, 2, 1, 2, 3, 5, 9])
_INTEGER_BOUNDS = np.array([-(2**31), -(2**15), -128, -32, 128, 2**8, 2**16, 2**32])
_FLOAT_BYTES = 9


@dataclass(frozen=True)
class Coded(Generic[T]):
    """A dictionary-encoded column. Every one of `values` is used."""

    values: list[T]
    codes: Integers

    @staticmethod
    def of(cells: Iterable[T]) -> Coded[T]:
        numbers: dict[T, int] = {}
        codes = [numbers.setdefault(cell, len(numbers)) for cell in cells]
        return Coded(list(numbers), np.array(codes, np.int64))

    @staticmethod
    def repeated(cell: T, rows: int) -> Coded[T]:
        values = [cell] if rows else []
        return Coded(values, np.zeros(rows, np.int64))

    @staticmethod
    def joined(parts: Sequence[Coded[T]]) -> Coded[T]:
        # Encode the parts' dictionaries as one column. Each old code plus its part's offset indexes it.
        common = Coded.of(value for part in parts for value in part.values)
        offsets = np.cumsum([0, *(len(part.values) for part in parts[:-1])])
        positions = [part.codes + offset for part, offset in zip(parts, offsets, strict=True)]
        return Coded(common.values, common.codes[np.concatenate(positions)])

    def take(self, rows: Rows) -> Coded[T]:
        codes = self.codes[rows]
        if len(self.values) > 16 * len(codes):  # the cost must not grow with the dictionary
            used, codes = np.unique(codes, return_inverse=True)
            return Coded([self.values[code] for code in used.tolist()], codes)
        is_used = np.bincount(codes) > 0
        values = [self.values[code] for code in np.flatnonzero(is_used).tolist()]
        # A value's new code is the number of used values before it.
        new_codes = np.cumsum(is_used) - 1
        return Coded(values, new_codes[codes])

    def cells(self) -> list[T]:
        return [self.values[code] for code in self.codes.tolist()]


@dataclass(frozen=True)
class Block:
    """Any number of entries, in the order of their distinct keys."""

    device: str
    kind: str
    t_event: Floats
    t_gen: Floats
    sequence: Integers
    shape: Coded[Shape]
    number: Floats
    """The number in each payload. `Shape.payload` rebuilds the payload from it."""
    suffix: Coded[bytes]
    """What an alternate key adds to `Observation.key`."""
    stored_s: Integers
    """When the entry was stored, in Unix time, for retention."""
    imports: Coded[tuple[str, ...]]
    """The imports that each entry came from, if it came only from imports; see `provenance`."""

    @staticmethod
    def of(
        entries: Mapping[bytes, Observation],
        stored_s: int | Mapping[bytes, int],
        imports: Mapping[bytes, tuple[str, ...]] = {},
    ) -> Block:
        """Build a block from at least one entry. All entries must be `packable`, and of one series."""
        keys = sorted(entries)
        rows = [entries[key] for key in keys]
        shapes: dict[bytes, Shape] = {}
        numbers: dict[bytes, float] = {}
        for row in rows:
            if row.payload not in shapes:
                shapes[row.payload], numbers[row.payload] = split_payload(row.payload)
        usual_length = len(rows[0].key())
        if isinstance(stored_s, int):
            times = [stored_s] * len(keys)
        else:
            times = [stored_s[key] for key in keys]
        return Block(
            device=rows[0].id.device,
            kind=rows[0].kind,
            t_event=np.array([row.t_event for row in rows], np.float64),
            t_gen=np.array([row.t_gen for row in rows], np.float64),
            sequence=np.array([row.id.sequence for row in rows], np.int64),
            shape=Coded.of(shapes[row.payload] for row in rows),
            number=np.array([numbers[row.payload] for row in rows], np.float64),
            suffix=Coded.of(key[usual_length:] for key in keys),
            stored_s=np.array(times, np.int64),
            imports=Coded.of(imports.get(key, ()) for key in keys),
        )

    @staticmethod
    def merged(blocks: Sequence[Block]) -> Block:
        """Merge blocks of one series. If a key is in several blocks, the last block wins."""
        if len(blocks) == 1:
            return blocks[0]
        joined = Block(
            device=blocks[0].device,
            kind=blocks[0].kind,
            t_event=np.concatenate([block.t_event for block in blocks]),
            t_gen=np.concatenate([block.t_gen for block in blocks]),
            sequence=np.concatenate([block.sequence for block in blocks]),
            shape=Coded.joined([block.shape for block in blocks]),
            number=np.concatenate([block.number for block in blocks]),
            suffix=Coded.joined([block.suffix for block in blocks]),
            stored_s=np.concatenate([block.stored_s for block in blocks]),
            imports=Coded.joined([block.imports for block in blocks]),
        )
        # Applying `argsort` twice gives each suffix its rank.
        suffix_ranks = np.argsort(np.argsort(joined.suffix.values))[joined.suffix.codes]
        key_parts = np.stack([suffix_ranks, joined.sequence, joined.times_ms()])
        # `lexsort` sorts by its last row first. It is stable, so equal keys stay in the blocks' order.
        order = np.lexsort(key_parts)
        # Keep the last entry of each run of equal keys.
        is_last = np.diff(key_parts[:, order], append=-1).any(axis=0)
        return joined.take(order[is_last])

    def __len__(self) -> int:
        return len(self.t_event)

    @property
    def series(self) -> bytes:
        return series_prefix(self.device, self.kind)

    def take(self, rows: Rows) -> Block:
        return Block(
            device=self.device,
            kind=self.kind,
            t_event=self.t_event[rows],
            t_gen=self.t_gen[rows],
            sequence=self.sequence[rows],
            shape=self.shape.take(rows),
            number=self.number[rows],
            suffix=self.suffix.take(rows),
            stored_s=self.stored_s[rows],
            imports=self.imports.take(rows),
        )

    def key(self, row: int) -> bytes:
        suffix = self.suffix.values[self.suffix.codes[row]]
        return b"%b%017.3f:%010d%b" % (self.series, self.t_event[row], self.sequence[row], suffix)

    def position(self, bound: bytes) -> int:
        """The number of entries whose key is less than `bound`."""
        return bisect_left(range(len(self)), bound, key=self.key)

    def between(self, start: bytes, end: bytes) -> Block:
        """The entries from `start` to before `end`."""
        if not self:
            return self
        if start <= self.key(0) and self.key(-1) < end:
            return self
        return self.take(slice(self.position(start), self.position(end)))

    def has(self, keys: Iterable[bytes]) -> NDArray[np.bool_]:
        """For each entry, whether its key is among these."""
        wanted = frozenset(keys)
        is_present = np.zeros(len(self), np.bool_)
        if wanted:
            rows = slice(self.position(min(wanted)), self.position(max(wanted) + b"\0"))
            is_present[rows] = [key in wanted for key in self.take(rows).entry_keys()]
        return is_present

    def entry_keys(self) -> list[bytes]:
        series = self.series
        rows = zip(self.t_event.tolist(), self.sequence.tolist(), self.suffix.cells(), strict=True)
        return [series + b"%017.3f:%010d%b" % row for row in rows]

    def observations(self) -> Iterator[Observation]:
        payloads = map(Shape.payload, self.shape.cells(), self.number.tolist())
        rows = zip(self.sequence.tolist(), self.t_event.tolist(), self.t_gen.tolist(), payloads, strict=True)
        for sequence, t_event, t_gen, payload in rows:
            yield Observation(ObservationId(self.device, sequence), self.kind, t_event, t_gen, payload)

    def entries(self) -> dict[bytes, bytes]:
        """The keys and values, as if they were loose."""
        return dict(zip(self.entry_keys(), map(Observation.encode, self.observations()), strict=True))

    def times_ms(self) -> Integers:
        return times_ms(self.t_event)

    def sizes_bytes(self) -> Integers:
        """The length of each entry's key and value, without building them."""
        shapes = self.shape.values
        codes = self.shape.codes
        types = np.array([shape.number_type for shape in shapes], np.str_)
        shape_bytes = np.array([len(shape.head) + len(shape.tail) for shape in shapes], np.int64)
        has_float = (types == "float")[codes]
        has_integer = (types == "int")[codes]
        payload_bytes = shape_bytes[codes]
        payload_bytes += has_float * _FLOAT_BYTES
        payload_bytes += has_integer * _integer_bytes(self.number)
        suffix_lengths = np.array([len(suffix) for suffix in self.suffix.values], np.int64)
        suffix_bytes = suffix_lengths[self.suffix.codes]
        empty = Observation(ObservationId(self.device, 0), self.kind, 0.0, 0.0, b"")
        # Compared with `empty`, a payload above 255 bytes needs one more length byte, and the sequence number
        # replaces the single byte of 0.
        extra_length_byte = payload_bytes > 255
        extra_sequence_bytes = _integer_bytes(self.sequence) - 1
        growth: Integers = suffix_bytes + payload_bytes + extra_length_byte + extra_sequence_bytes
        return growth + len(empty.key()) + len(empty.encode())


def times_ms(t_event: Floats) -> Integers:
    """Convert times to milliseconds, rounded exactly as in storage keys."""
    scaled = t_event * 1000
    rounded = np.rint(scaled)
    for row in np.flatnonzero(np.abs(scaled - rounded) == 0.5):  # the product may itself be rounded
        rounded[row] = int(f"{t_event[row]:.3f}".replace(".", ""))
    return rounded.astype(np.int64)


def packable(key: bytes, value: bytes) -> Observation | None:
    """The entry's observation, if a block would give exactly this key and value back."""
    if len(value) > ENTRY_BYTES_MAX or not ENTRY_KEY.fullmatch(key):
        return None
    try:
        observation = Observation.decode(value)
    except msgspec.DecodeError:
        return None
    if key.startswith(observation.key()) and observation.encode() == value:
        return observation
    return None


def _integer_bytes(numbers: Floats | Integers) -> Integers:
    return _INTEGER_BYTES[np.searchsorted(_INTEGER_BOUNDS, numbers, side="right")]


def reading_mask(shapes: Coded[Shape]) -> NDArray[np.bool_]:
    """Which rows are not gap records."""
    return np.array([shape.head != GAP_PAYLOAD for shape in shapes.values], bool)[shapes.codes]
