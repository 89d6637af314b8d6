"""Marks the records whose direction is in radians, for a job from `directions.for_radians`.

Each record is judged by its own unit, so a mean does not depend on which devices share a split.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator

from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.records import AnyRecord, Record
from gateway.mapreduce.inputs.payload_units import stated_unit
from gateway.mapreduce.model.directions import names_radians
from gateway.tables.checking.units import units_as_read
from gateway.tables.layout import Layout


def marked_readings(records: Iterable[AnyRecord]) -> Iterator[AnyRecord]:
    """Mark stored or exported readings."""
    for record in records:
        assert isinstance(record, Record)
        record.in_radians = names_radians(stated_unit(record) or "")
        yield record


def marked_rows(
    records: Iterable[AnyRecord], layout: Layout, aggregated: Collection[str]
) -> Iterator[AnyRecord]:
    """Mark a table's records. `aggregated` has the column that the job names, if any. Raises JobFailed."""
    if layout.has_payloads:
        yield from marked_readings(records)
        return
    fields = [field for field in (*layout.fields, *layout.named) if field.name in aggregated and field.unit]
    series = [("", "", field.unit) for field in fields] or units_as_read(layout)
    marks = defaultdict[tuple[str, str], set[bool]](set)
    for device, kind, unit in series:
        marks[device, kind].add(names_radians(unit))
    for record in records:
        assert isinstance(record, Record)
        # An empty name stands for all devices or kinds.
        found = {
            mark
            for device in (record.device, "")
            for kind in (record.kind, "")
            for mark in marks[device, kind]
        }
        if len(found) > 1:
            raise JobFailed(
                f"only some of {record.device}'s directions are in radians; convert them to degrees"
            )
        record.in_radians = any(found)
        yield record
