"""Observations of any series as columns: the form in which an import reads, sorts and sends them.

A payload's *shape* is the bytes before and after its number (`gateway.storage.series.shapes`). A `Coded`
column has its distinct `values`, and each row's index into them as `codes`. `facts` has the other fields of
each row.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

import msgspec
import numpy as np

from edge.observation import Observation, ObservationId
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.storage.series.block import ENTRY_BYTES_MAX, Coded, Integers, reading_mask
from gateway.storage.series.shapes import Shape, split_payload

FACTS = np.dtype(
    [
        ("t_event", "f8"),
        ("t_gen", "f8"),
        ("sequence", "i8"),
        ("number", "f8"),
        ("file", "i4"),  # the index among the import's files
        ("copy", "i4"),  # this and the rest are set by `copies.with_copies`
        ("twins", "i4"),
        ("shares_key", "?"),
    ]
)
_STORED = ["t_event", "t_gen", "sequence", "number"]
_GATHERED_ROWS = 10_000
_GATHERED_BYTES = 1 << 22
_Encoded = tuple[list[tuple[str, str]], bytes, list[Shape], bytes, bytes]


@dataclass(frozen=True)
class Columns:
    """Observations as columns. Unlike in a `Block`, keys may repeat or be unsorted, and payloads large."""

    series: Coded[tuple[str, str]]
    """The stored device and kind."""
    shape: Coded[Shape]
    facts: np.ndarray[tuple[int, ...], np.dtype[np.void]]

    @staticmethod
    def of(observations: Sequence[Observation]) -> Columns:
        shapes: dict[bytes, Shape] = {}
        numbers: dict[bytes, float] = {}
        for payload in dict.fromkeys(row.payload for row in observations):
            shapes[payload], numbers[payload] = shape_of(payload)
        facts = np.zeros(len(observations), FACTS)
        facts[_STORED] = [
            (row.t_event, row.t_gen, row.id.sequence, numbers[row.payload]) for row in observations
        ]
        return Columns(
            series=Coded.of((row.id.device, row.kind) for row in observations),
            shape=Coded.of(shapes[row.payload] for row in observations),
            facts=facts,
        )

    @staticmethod
    def joined(parts: Sequence[Columns]) -> Columns:
        return Columns(
            series=Coded.joined([part.series for part in parts]),
            shape=Coded.joined([part.shape for part in parts]),
            facts=np.concatenate([part.facts for part in parts]),
        )

    def __len__(self) -> int:
        return len(self.facts)

    def take(self, rows: slice | Integers) -> Columns:
        facts = self.facts[rows] if isinstance(rows, slice) else self.facts.take(rows)  # faster than an index
        return Columns(self.series.take(rows), self.shape.take(rows), facts)

    def observations(self) -> Iterator[Observation]:
        rows = zip(self.series.cells(), self.shape.cells(), self.facts[_STORED].tolist(), strict=True)
        for (device, kind), shape, (t_event, t_gen, sequence, number) in rows:
            yield Observation(ObservationId(device, sequence), kind, t_event, t_gen, shape.payload(number))

    def count_readings(self) -> int:
        """Count the rows that are neither remainders nor gap records."""
        is_reading = np.array([kind != REMAINDER_KIND for _, kind in self.series.values], bool)
        return int(np.count_nonzero(is_reading[self.series.codes] & reading_mask(self.shape)))

    def shape_bytes(self) -> Integers:
        """The size of each payload without its number."""
        sizes = [len(shape.head) + len(shape.tail) for shape in self.shape.values]
        return np.array(sizes, np.int64)[self.shape.codes]

    def encode(self) -> bytes:
        series, shape = self.series, self.shape
        return msgspec.msgpack.encode(
            (series.values, series.codes.tobytes(), shape.values, shape.codes.tobytes(), self.facts.tobytes())
        )

    @staticmethod
    def decode(data: bytes) -> Columns:
        series, series_codes, shapes, shape_codes, facts = msgspec.msgpack.decode(data, type=_Encoded)
        return Columns(
            series=Coded(series, np.frombuffer(series_codes, np.int64)),
            shape=Coded(shapes, np.frombuffer(shape_codes, np.int64)),
            facts=np.frombuffer(facts, FACTS),
        )


def gathered(observations: Iterable[Observation]) -> Iterator[Columns]:
    """Convert observations in parts of bounded size."""
    part = []
    size_bytes = 0
    for observation in observations:
        part.append(observation)
        size_bytes += len(observation.payload)
        if len(part) == _GATHERED_ROWS or size_bytes > _GATHERED_BYTES:
            yield Columns.of(part)
            part = []
            size_bytes = 0
    if part:
        yield Columns.of(part)


def shape_of(payload: bytes) -> tuple[Shape, float]:
    """Like `split_payload`, but it does not decode a payload that no block would take."""
    if len(payload) > ENTRY_BYTES_MAX:
        return Shape(payload), 0.0
    return split_payload(payload)


def stretches(codes: Integers) -> list[slice]:
    """The ranges of consecutive rows with one code. No code is negative."""
    edges = np.flatnonzero(np.diff(codes, prepend=-1, append=-1))
    return [slice(start, end) for start, end in pairwise(edges.tolist())]


def groups_of(*keys: Integers) -> tuple[Integers, Integers]:
    """Group rows by some columns. Return the first row of each group, and the group of each row."""
    size = len(keys[0])
    groups = np.zeros(size, np.int64)  # at first, all rows are in one group
    count = 1 if size else 0
    for key in keys:
        is_constant = (key == key[:1]).all()
        if is_constant:
            continue
        # Each distinct pair of an old group and a value becomes a new group.
        codes, code_count = _numbered(key)
        groups, count = _numbered(groups * code_count + codes)
    firsts = np.full(count, size)
    np.minimum.at(firsts, groups, np.arange(size))
    return firsts, groups


def _numbered(key: Integers) -> tuple[Integers, int]:
    """The rank of each value among the distinct ones, and their number. Small values need no sorting."""
    if key.min() < 0 or key.max() > 4 * len(key):
        distinct, codes = np.unique(key, return_inverse=True)
        return codes, len(distinct)
    occurs = np.bincount(key) > 0
    ranks = np.cumsum(occurs)  # by value, counted from 1
    return ranks.take(key) - 1, int(ranks[-1])
