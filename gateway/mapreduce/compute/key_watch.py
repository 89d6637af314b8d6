"""Notes under which keys a mapper passes on the values of each unit.

A mapper that reads `device` or `unit` may or may not keep units apart. It does not if a key gets unchanged
values of two. Those may be in different splits, so each task reports a sample of its keys.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from hashlib import blake2b
from typing import Any

from gateway.mapreduce.model import keys
from gateway.mapreduce.model.operators import Mapper
from gateway.mapreduce.model.payload_units import stated_unit
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.model.units import SAMPLED_KEYS, KeySamples
from underlay.data.tables.layout import Layout
from underlay.data.tables.units import units_as_read

_SAMPLES_MAX = 32
"""So that the report fits in a message."""


class KeyWatch:
    """Its `map` takes the place of a mapper."""

    def __init__(self, mapper: Mapper) -> None:
        self._mapper = mapper
        self._table_units: dict[tuple[str, str], str] | None = None
        """By device and kind, either of which may be empty. None while the records have payloads."""
        self._hashes: dict[tuple[str, str], set[int]] = {}
        self._changed: set[tuple[str, str]] = set()
        """Kinds and units whose values the mapper may convert itself, or only count."""

    def begin_file(self, layout: Layout | None) -> None:
        if layout is None:
            self._table_units = {}
        elif layout.has_payloads:
            self._table_units = None
        else:
            self._table_units = {(device, kind): unit for device, kind, unit in units_as_read(layout) if unit}

    def map(self, record: Any) -> Any:
        pairs = self._mapper(record)
        if pairs is None or self._table_units == {}:
            return pairs
        return self._watched(record, pairs)

    def samples(self) -> KeySamples:
        samples: KeySamples = {}
        for kind, unit in sorted({*self._hashes, *self._changed})[:_SAMPLES_MAX]:
            hashes = [] if (kind, unit) in self._changed else sorted(self._hashes[kind, unit])
            samples.setdefault(kind, {})[unit] = tuple(hashes[:SAMPLED_KEYS])
        return samples

    def _watched(self, record: Record, pairs: Any) -> Iterator[Any]:
        for pair in pairs:
            yield pair  # first, so that the collector reports a bad one
            unit = self._unit_of(record)
            if not unit or type(record.value) not in (int, float) or type(pair) not in (tuple, list):
                continue
            key, value = pair
            if not _is_passed_on(record.value, value):
                self._changed.add((record.kind, unit))
                continue
            hashes = self._hashes.setdefault((record.kind, unit), set())
            hashes.add(_hash(key))
            if len(hashes) > 100 * SAMPLED_KEYS:
                hashes.intersection_update(sorted(hashes)[:SAMPLED_KEYS])

    def _unit_of(self, record: Record) -> str | None:
        units = self._table_units
        if units is None:
            return stated_unit(record) if "fields" in record.__dict__ else None
        device, kind = record.device, record.kind
        return units.get(("", kind)) or units.get((device, kind)) or units.get((device, ""))


def _is_passed_on(number: float, emitted: Any) -> bool:
    """Alone, or as in `(value, 1)`. With text beside it, the reducer could tell the units apart."""
    if type(emitted) in (tuple, list):
        return all(type(part) in (int, float) for part in emitted) and number in emitted
    return type(emitted) in (int, float) and emitted == number


@lru_cache(maxsize=4096)
def _hash(key: keys.Key) -> int:
    return int.from_bytes(blake2b(keys.pack(key), digest_size=6).digest())
