"""Fetches what a map task needs besides its split's records. `split_reader` copies the records themselves.

A job that reads whole rows needs the descriptions of the imported tables. Other jobs need nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec

from gateway.mapreduce.inputs.splits import TABLES, RangeSplit, StoreSplit
from gateway.storage.import_records.catalogue import read_catalogue, tables_of
from gateway.storage.import_records.tables import ImportedTable
from gateway.storage.script import Script, run_script
from kv.client import Client
from kv.slots import slot_of
from underlay.node import Context
from underlay.support.bounded import BoundedMap

Fetched = Callable[[Context, Mapping[str, bytes], str], None]
"""Gets the files to put beside the split's file, by their suffix, and an error or an empty string."""


class SplitMetadata:
    """Serves all map attempts of one worker, so that a job's tasks read the catalogue only once."""

    def __init__(self) -> None:
        self._tables_by_job: BoundedMap[str, tuple[ImportedTable, ...]] = BoundedMap(2)

    def fetch(
        self, ctx: Context, client: Client[Context], job: str, split: StoreSplit, then: Fetched
    ) -> None:
        """Call `then` with the outcome, immediately if there is nothing to fetch."""

        def on_tables(ctx: Context, tables: list[ImportedTable] | None) -> None:
            if tables is None:
                then(ctx, {}, "the store did not send its list of imports")
            else:
                then(ctx, {TABLES: msgspec.msgpack.encode(tables)}, "")

        if isinstance(split, RangeSplit) and split.ranges and split.ranges.whole_rows:
            run_script(ctx, client, self._imported_tables(job, split), on_tables)
        else:
            then(ctx, {}, "")

    def _imported_tables(self, job: str, split: RangeSplit) -> Script[list[ImportedTable]]:
        """The tables. Event logs, and tables without a device in the split, list no devices."""
        if job not in self._tables_by_job:
            entries = yield from read_catalogue()
            self._tables_by_job.put(job, tables_of(entries))
        slots = [bounds for part in split.parts for bounds in part.slots]
        tables = []
        for table in self._tables_by_job[job]:
            device_slots = (slot_of(device.encode()) for device in table.devices)
            is_in_split = any(first <= slot <= last for slot in device_slots for first, last in slots)
            has_rows = is_in_split and table.layout.shape == "readings"
            tables.append(table if has_rows else msgspec.structs.replace(table, devices={}))
        return tables
