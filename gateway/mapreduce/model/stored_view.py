"""Lets a job name imported data as it names the columns of the file. `tables.views` does that for files.

An import turns the column `Water Temp, °C` into the kind `water_temp`, or into a field of an event under its
whole heading. A job may call either `Water Temp`.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from typing import Any, BinaryIO

from edge.observation import Observation
from gateway.formats.reading import Reading, kind_name, stored_pattern
from gateway.mapreduce.model.inputs import Selection
from gateway.mapreduce.model.records import Record
from gateway.readings import is_event
from underlay.data.meaning import unit_name
from underlay.data.tables.cells import number_of
from underlay.data.tables.headings import heading_of
from underlay.data.tables.views import Wanted, columns_called


def stored_kind(pattern: str) -> str:
    """The kind that an import makes of a heading. Without a blank, a name is a kind already.

    >>> stored_kind("Water Temp, °C"), stored_kind("T")
    ('water_temp', 'T')
    """
    is_heading = " " in pattern and not _is_converted(pattern)
    return stored_pattern(heading_of(pattern)[0], kind_name) if is_heading else pattern


def _is_converted(heading: str) -> bool:
    """A job that names `Temp (°F)` must not get the stored degrees Celsius."""
    kind, unit = heading_of(heading)
    return unit_name(unit) != "°C" and "celsius" in Reading("", kind, 0, unit).with_unit()


class StoredView:
    """Gives stored records the kinds and fields that one job names."""

    def __init__(self, wanted: Wanted) -> None:
        self._wanted = wanted
        self._kinds = {kind: each for each in wanted.kinds if (kind := stored_kind(each)) not in wanted.kinds}
        self._sources = lru_cache(maxsize=1024)(self._find_sources)

    def records(self, file: BinaryIO, selection: Selection) -> Iterator[Record]:
        """The selected records in a file of `SplitReader`, where each has a 4-byte length prefix."""
        takes = selection.takes()
        while size_bytes := int.from_bytes(file.read(4)):
            record = self.record(Observation.decode(file.read(size_bytes)))
            if takes(record):
                yield self.with_columns(record)

    def record(self, observation: Observation) -> Record:
        """The record with its kind as the job spells it, and its fields as they are stored."""
        record = Record.of(observation)
        record.kind = self._kinds.get(record.kind, record.kind)
        return record

    def with_columns(self, record: Record) -> Record:
        """Add the fields that the job names. An object as a device sends it keeps its exact names."""
        if not self._wanted.columns:
            return record
        fields, of_log = record.fields, is_event(record.payload)
        if of_log or not fields.keys().isdisjoint(("value", "celsius", "percent")):
            for name, source in self._sources(record.kind, tuple(fields)).items():
                cell = fields[source]
                if of_log and name in self._wanted.numbers and isinstance(cell, str):
                    with suppress(ValueError):  # digits such as `045` are stored as text
                        cell = number_of(cell, ".")
                fields[name] = cell
        return record

    def _find_sources(self, kind: str, stored: tuple[Any, ...]) -> dict[str, Any]:
        """The stored field for each name. A kind cannot be a key: the rest of its row are other records."""
        sources, headings = {}, list(map(str, stored))
        for name in self._wanted.columns:
            value = (
                "value"
                if "value" in stored or _is_converted(name)
                else "celsius"
                if "celsius" in stored
                else "percent"
            )
            is_operand = name in self._wanted.aggregated and value in stored
            if len(places := columns_called(name, headings)) == 1:
                sources[name] = stored[places[0]]
            elif is_operand and (
                kind_name(own := heading_of(name)[0]) == kind or columns_called(own, [kind])
            ):
                sources[name] = value
        return sources
