"""`Run.readings()`: each scheduled reading with its true and its stored value, its fate and its latency."""

from __future__ import annotations

from datetime import UTC, datetime
from math import isfinite
from operator import itemgetter
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from edge.sensors.values import number_in
from topologies.explaining.stored_observations import EVENTS, OnRecord, scheduled_observations
from topologies.manifest import Manifest
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.totals import FATES
from topologies.metrics.records import reads
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.summary import read_summary
from topologies.metrics.timeliness.delivery import Pairs
from underlay.errors import InputError
from underlay.tracing.trace import Record


def reading_rows(folder: Path) -> list[dict[str, Any]]:
    """The rows in order of time. Raises InputError."""
    if not folder.exists():
        raise InputError("there is no such folder", file=folder)
    Manifest.read(folder)  # refuses a folder that holds no run
    rows: dict[str, dict[str, Any]] = {}
    shared = _SharedPass()
    for true, stored, unit, fault in scheduled_observations(folder, shared.read):
        rows[str(true.id)] = {
            "device": true.id.device,
            "kind": true.kind,
            "time": datetime.fromtimestamp(true.t_event, UTC),
            "unit": unit or None,
            "true_value": number_in(true.payload),
            "value": number_in(stored.payload) if stored else None,
            "fault": fault,
        }
    fates = _fates_at_the_sink(shared.trace)
    latencies_s = _latencies_at_the_sink_s(shared.trace)
    for id_, row in rows.items():
        row["fate"] = fates.get(id_)
        row["latency_s"] = latencies_s.get(id_)
    return sorted(rows.values(), key=itemgetter("time"))


def ids_under_way(folder: Path) -> set[str]:
    """The readings that were on their way to the sink at the end. Raises InputError."""
    if not read_summary(folder).ledger.fates.under_way:  # This usually saves a pass over the trace.
        return set()
    fates = _fates_at_the_sink(_whole_trace(folder))
    return {id_ for id_, fate in fates.items() if fate == "under_way"}


class _SharedPass:
    """Reads a trace once, for the ledger and for `scheduled_observations`."""

    def read(self, folder: Path, on_record: OnRecord) -> None:
        self._pass_on = on_record
        self.trace = _whole_trace(folder, self)

    @reads(*EVENTS)
    def _on_record(self, record: Record) -> None:
        self._pass_on(record)


def _whole_trace(folder: Path, *readers: object) -> TraceData:
    """A trace that counts the whole run. Jobs are not limited to the measurement window."""
    trace = TraceData.of(folder, *readers)
    trace.manifest = replace(trace.manifest, warmup_s=0.0, stop_s=trace.manifest.duration_s)
    return trace


def _latencies_at_the_sink_s(trace: TraceData) -> dict[str, float]:
    """The latency of each reading that arrived, by id, to the trace's resolution."""
    pairs = Pairs.of(trace, (trace.manifest.sink,))
    latencies_s = (pairs.arrived_s[:, 0] - pairs.made_s).tolist()
    by_id = zip(trace.counted.made, latencies_s, strict=True)
    return {id_: round(latency_s, 6) for id_, latency_s in by_id if isfinite(latency_s)}


def _fates_at_the_sink(trace: TraceData) -> dict[str, str]:
    """The ledger's fates by id."""
    accounts = DeliveryAnalysis(trace).accounts
    fates = accounts.fates[:, accounts.subscribers.index(trace.manifest.sink)].tolist()
    return {id_: FATES[fate] for id_, fate in zip(accounts.ids, fates, strict=True)}
