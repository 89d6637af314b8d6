"""Reads a run's trace in one pass, and keeps only the data that the metrics need.

The modules of `records` read one topic each. This module holds what concerns several topics.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import msgspec

from edge.viewers.node import NAME as VIEWERS
from topologies.manifest import Manifest
from topologies.metrics.records import handlers, reads
from topologies.metrics.records.clients import ClientRecords
from topologies.metrics.records.copies import CopyRecords
from topologies.metrics.records.custody import Custody
from topologies.metrics.records.deliveries import DeliveryRecords
from topologies.metrics.records.energy import EnergyRecords
from topologies.metrics.records.faults import FaultRecords
from topologies.metrics.records.flows import FlowRecords
from topologies.metrics.records.job_attempts import JobRecords
from topologies.metrics.records.job_traffic import JobTraffic, main_job, read_job_traffic
from topologies.metrics.records.observations import Counted, counted
from topologies.metrics.records.programs import ProgramRecords
from topologies.metrics.records.sightings import Sightings
from topologies.metrics.records.sleep import SleepRecords
from topologies.metrics.records.storage import StorageRecords
from topologies.metrics.records.traffic import TrafficRecords
from topologies.metrics.records.usage_series import UsageSeries
from topologies.metrics.records.viewers import ViewerRecords
from topologies.schedule import RunSchedule
from underlay.faults import Pause, SkewClock
from underlay.faults.state import NetworkState
from underlay.support.garbage_collection import rare_collections
from underlay.tracing.trace import Record, read_written

_TAIL_BYTES = 4096
_CONNECTION_EVENTS = frozenset(("session-changed", "timed-out"))


def has_end_record(folder: Path) -> bool:
    """Whether the last line of a run's trace records the end of the run. Reads only the file's tail."""
    path = folder / "trace.jsonl"
    with path.open("rb") as file:
        file.seek(max(0, path.stat().st_size - _TAIL_BYTES))
        _, _, last_line = file.read().rstrip().rpartition(b"\n")
    try:
        return msgspec.json.decode(last_line, type=Record).get("event") == "run-ended"
    except (msgspec.DecodeError, UnicodeDecodeError):
        return False


@dataclass(repr=False)
class TraceData(DeliveryRecords, StorageRecords, TrafficRecords, FaultRecords):
    """The data extracted from a trace: the fields of its four topics, and the readers that stand alone."""

    folder: Path = Path()
    custody: Custody = field(init=False)
    energy: EnergyRecords = field(init=False)
    viewers: ViewerRecords = field(init=False)
    clients: ClientRecords = field(default_factory=ClientRecords)
    programs: ProgramRecords = field(default_factory=ProgramRecords)
    sightings: Sightings = field(default_factory=Sightings)
    series: UsageSeries = field(default_factory=UsageSeries)
    flows: FlowRecords = field(default_factory=FlowRecords)
    sleep: SleepRecords = field(default_factory=SleepRecords)
    jobs: tuple[JobTraffic, ...] = ()
    job_records: JobRecords = field(default_factory=JobRecords)
    copies: CopyRecords = field(default_factory=CopyRecords)

    def __post_init__(self) -> None:
        super().__post_init__()
        self.energy = EnergyRecords(self.manifest)
        self.viewers = ViewerRecords(self.manifest)
        self.custody = Custody(self.manifest.duration_s)

    @staticmethod
    @rare_collections()
    def of(folder: Path, *readers: object) -> TraceData:
        """Read the manifest, schedule and trace in a run's folder; raises InputError.

        Further `readers` get the records that they ask for with `reads`, in the same pass.
        """
        manifest = Manifest.read(folder)
        schedule = RunSchedule.read(folder)
        if schedule is None:
            from topologies.planning.run_schedule import rebuilt_schedule

            schedule = rebuilt_schedule(folder, manifest)
        trace = TraceData(manifest, schedule, folder=folder)
        handlers_of = handlers(
            trace,
            trace.energy,
            trace.custody,
            trace.clients,
            trace.copies,
            trace.flows,
            trace.job_records,
            trace.programs,
            trace.sightings,
            trace.series,
            trace.sleep,
            trace.viewers,
            *readers,
        ).get
        for record in read_written(folder / "trace.jsonl"):
            if record["event"] in _CONNECTION_EVENTS and record.get("node") == VIEWERS:
                continue  # The viewers' own connections explain nothing about delivery.
            for handle in handlers_of(record["event"], ()):
                handle(record)
        trace._withdraw_dead_letters()
        trace.jobs = read_job_traffic(folder)
        return trace

    @property
    def job(self) -> JobTraffic | None:
        return main_job(self.jobs)

    @cached_property
    def counted(self) -> Counted:
        """The observations that were due between warm-up and cool-down."""
        drifting = {applied.fault.device for applied in self.faults if isinstance(applied.fault, SkewClock)}
        return counted(self.made, self.schedule, self.manifest, drifting, self._unfinished_pauses_s())

    def _unfinished_pauses_s(self) -> dict[str, float]:
        """By device, the start of a pause that is active at the window's end, and ends after the run."""
        state = NetworkState()
        for applied in self.faults:
            if applied.t_s < self.manifest.stop_s:
                state.apply(applied.fault, applied.number, applied.ends)
        paused_s: dict[str, float] = {}
        for applied in self.faults:
            ends_after_run = applied.until_s is not None
            if isinstance(applied.fault, Pause) and ends_after_run and applied.number in state.holds:
                paused_s.setdefault(applied.fault.device, applied.t_s)
        return paused_s

    @reads("found-stored")
    def _on_found_stored(self, record: Record) -> None:
        """Count as stored what the sink found at its start. A crash can prevent the `stored` record."""
        for first, last in record["sequences"]:
            for sequence in range(first, last + 1):
                stored = {**record, "id": f"{record['source']}:{sequence}"}
                self._on_stored(stored)
                self.custody.on_stored(stored)

    def _withdraw_dead_letters(self) -> None:
        """Remove the arrival of each rejected observation, unless storage or another destination took it."""
        for id_ in list(self.dead_letters):
            if id_ in self.stored or id_ in self._at_destination or id_ not in self.made:
                del self.dead_letters[id_]
            elif id_ not in self.finished:
                self.arrived[id_].pop(self.manifest.sink, None)
