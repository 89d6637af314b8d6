"""Reads from a run's trace what a replay shows besides messages: steps, leaders, writes and load.

A step is a fault or an event on a device. A term is the time in which one device led a group of replicas.
`model` defines both.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from math import ceil
from pathlib import Path
from typing import Literal

from topologies.formats import seconds
from topologies.manifest import Manifest
from topologies.message_contents import observation_of_key
from topologies.metrics.failures.outages import Outage
from topologies.metrics.records import handlers, reads
from topologies.metrics.records.sleep import SleepRecords
from topologies.metrics.records.storage import StorageRecords
from topologies.replay.model import Load, Step, Term, Write
from topologies.schedule import RunSchedule
from underlay.support.intervals import Period, within
from underlay.tracing.trace import NODES, Record, read_written

LOAD_VALUES_MAX = 200_000
"""The most load values of all links together. The intervals are lengthened to stay within it."""


class History:
    """What a replay needs from a run's trace. The constructor reads the trace.

    Attributes:
        landmarks: faults and changes of leader.
        made: when each observation was made.
        writes: by key.
        last_step_s: when each observation was last delivered, stored or dropped.
        submitted_jobs, ended_jobs: the records, by job.
        store: the members, leaders and views of the storage tier.
        sent: the number of messages and of their bytes, by device.
        end_s, complete: the time of the last record, and whether that is the end of the run.
    """

    def __init__(self, folder: Path, manifest: Manifest, outages: Sequence[Outage]) -> None:
        self.landmarks: list[Step] = []
        self.made: dict[str, float] = {}
        self.terms: list[Term] = []
        self.writes: dict[str, Write] = {}
        self.last_step_s: dict[str, float] = {}
        self.submitted_jobs: dict[str, Record] = {}
        self.ended_jobs: dict[str, Record] = {}
        self._sleep = SleepRecords()
        self._usage_start_s: float | None = None
        self.store = StorageRecords(manifest, RunSchedule.read(folder) or RunSchedule())
        self.sent: Counter[tuple[str, Literal["count", "bytes"]]] = Counter()
        self.end_s = 0.0
        self.complete = False
        self._path = folder / "trace.jsonl"
        self._manifest = manifest
        self._calls: dict[tuple[str, int], list[str]] = {}
        self._channels = {link.name for link in manifest.links if link.channel}
        # There is a series for each point-to-point link, and at most one for each device on a channel.
        series = sum(not link.channel for link in manifest.links) + len(manifest.devices)
        interval_s = ceil(manifest.duration_s * series / LOAD_VALUES_MAX)
        self._intervals = ceil(manifest.duration_s / interval_s)
        self.load = Load(interval_s, defaultdict(self._zeros), defaultdict(self._zeros))
        handlers_of = handlers(self, self._sleep, self.store).get
        for record in read_written(self._path):
            for handler in handlers_of(record["event"], ()):
                handler(record)
            self.end_s = record["t"]
        for outage in outages:
            self._add(outage)
        self.landmarks.sort(key=lambda step: step.t_s)

    def offer_steps(self, offer: Callable[[Step], object]) -> None:
        """Read the trace again and pass each step to `offer`. There are too many to keep in memory."""
        arrived_s: dict[tuple[str, str], float] = {}
        sinks = self._manifest.sinks

        def step(kind: Literal["made", "delivered", "stored", "dropped"], text: str) -> None:
            offer(Step(record["t"], kind, (record["device"],), f"{record['id']} {text}", (record["id"],)))

        for record in read_written(self._path):
            match record["event"]:
                case "generated":
                    step("made", f"made ({record['kind']}, {record['size_bytes']:,} B)")
                case "delivered":
                    if record["device"] in sinks:
                        arrived_s.setdefault((record["device"], record["id"]), record["t"])
                    step("delivered", "delivered")
                case "finished":
                    step("delivered", "finished")
                case "stored":
                    since_s = arrived_s.pop((record["device"], record["id"]), None)
                    after = "" if since_s is None else f", {seconds(record['t'] - since_s)} after it arrived"
                    step("stored", f"stored{after}")
                case "discarded" | "dead-lettered" if record.get("id"):
                    step("dropped", f"{record['event']} ({record['reason']})")
                case "woke":
                    offer(Step(record["t"], "woke", (record["device"],), f"wakes ({record['cause']})"))
                case "slept":
                    backoff_s = record.get("backoff_s")
                    text = f"gives up, and sleeps for {seconds(backoff_s)}" if backoff_s else "sleeps"
                    offer(Step(record["t"], "slept", (record["device"],), text))

    def awake(self, device: str, window: Period) -> list[Period]:
        periods = [(connection.woke_s, connection.slept_s) for connection in self._sleep.connections[device]]
        return within(periods, *window)

    @reads("delivered", "finished", "stored", "discarded", "dead-lettered")
    def _on_step(self, record: Record) -> None:
        self.last_step_s[record.get("id", "")] = record["t"]

    @reads("usage-interval")
    def _on_usage_interval(self, record: Record) -> None:
        self._usage_start_s = record["start_s"] if record["start_s"] < record["t"] else None

    @reads("generated")
    def _on_generated(self, record: Record) -> None:
        self.made.setdefault(record["id"], record["t"])

    @reads("job-submitted", "job-ended")
    def _on_job(self, record: Record) -> None:
        jobs = self.ended_jobs if record["event"] == "job-ended" else self.submitted_jobs
        jobs.setdefault(record["job"], record)

    @reads("messages-sent")
    def _on_messages_sent(self, record: Record) -> None:
        self.sent[record["device"], "count"] += record["count"]
        self.sent[record["device"], "bytes"] += record["bytes"]

    @reads("run-ended")
    def _on_run_ended(self, _: Record) -> None:
        self.complete = True

    @reads("link-usage")
    def _on_link_usage(self, record: Record) -> None:
        size_bytes = record.get("bytes_on_air")
        if size_bytes:
            shared = record["link"] in self._channels
            series = self.load.senders[record["source"]] if shared else self.load.links[record["link"]]
            if self._usage_start_s is not None:
                self._spread(series, size_bytes, self._usage_start_s, record["t"])
                return
            # A record covers the time before it. On Mininet it is written a little late.
            interval = int((record["t"] - 0.5) / self.load.interval_s)
            series[min(interval, self._intervals - 1)] += size_bytes

    def _spread(self, series: list[int], size_bytes: int, start_s: float, end_s: float) -> None:
        """Divide the bytes of a long usage interval evenly over its time."""
        step_s = self.load.interval_s
        assigned_bytes = 0
        for interval in range(int(start_s / step_s), ceil(end_s / step_s)):
            interval_end_s = (interval + 1) * step_s
            elapsed_share = min(1.0, (interval_end_s - start_s) / (end_s - start_s))
            # Round the running total, so that the parts add up to `size_bytes` exactly.
            total_bytes = round(size_bytes * elapsed_share)
            series[interval] += total_bytes - assigned_bytes
            assigned_bytes = total_bytes

    @reads("took-office")
    def _on_took_office(self, record: Record) -> None:
        group = record["group"]
        device = record["device"]
        ballot = record["ballot"]
        t_s = record["t"]
        self._end_terms(device, t_s, group)
        self.terms.append(Term(group, device, ballot, t_s, self._manifest.duration_s))
        self.landmarks.append(Step(t_s, "office", (device,), f"{device} leads {group} ({ballot})"))

    @reads("left-office")
    def _on_left_office(self, record: Record) -> None:
        group, device = record["group"], record["device"]
        self._end_terms(device, record["t"], group)
        self.landmarks.append(Step(record["t"], "office", (device,), f"{device} steps down in {group}"))

    @reads("process-ended")
    def _on_process_ended(self, record: Record) -> None:
        if record["program"] == NODES:
            self._end_terms(record["device"], record["t"])

    @reads("fault-applied")
    def _on_fault_applied(self, record: Record) -> None:
        """Add disk damage as a landmark. It has no end, so it is not among the outages."""
        fault, t_s = record["fault"], record["t"]
        if fault["fault"] in ("lose-disk", "rot-disk"):
            text = f"{fault['fault']} {fault['device']}"
            self.landmarks.append(Step(t_s, "fault", (fault["device"],), text, until_s=t_s))

    @reads("store-called")
    def _on_store_called(self, record: Record) -> None:
        # Only a write has digests of values. The keys of other calls are ignored.
        keys = record["keys"] if record["digests"] else []
        self._calls[record["device"], record["number"]] = keys
        for key in keys:
            self.writes.setdefault(key, Write(key, observation_of_key(key), record["t"]))

    @reads("store-returned")
    def _on_store_returned(self, record: Record) -> None:
        for key in self._calls.pop((record["device"], record["number"]), ()):
            if not record["failure"] and self.writes[key].confirmed_s is None:
                self.writes[key].confirmed_s = record["t"]

    def _add(self, outage: Outage) -> None:
        text = outage.name
        until_s = outage.until(self._manifest.duration_s)
        self.landmarks.append(Step(outage.start_s, "fault", outage.devices, text, until_s=until_s))
        if outage.end_s is not None:
            self.landmarks.append(Step(outage.end_s, "repair", outage.devices, f"end of {text}"))
        stops_nodes = outage.kind == "stop-service" and outage.detail == NODES
        if outage.kind == "crash" or stops_nodes:
            self._end_terms(outage.subject, outage.start_s)

    def _end_terms(self, device: str, t_s: float, group: str | None = None) -> None:
        for term in self.terms:
            if term.device == device and group in (None, term.group) and term.start_s <= t_s < term.end_s:
                term.end_s = t_s

    def _zeros(self) -> list[int]:
        return [0] * self._intervals
