"""Rebuilds the observations that a finished run scheduled and stored, so that a job can read them.

A copy of the payloads could be far larger than the rest of the folder. So a run writes only its sensors'
settings, which determine every true payload. The trace has the wrong values and says what was stored, and its
fingerprints prove that each observation is rebuilt correctly.
Unlike loading the spec, this executes none of the user's code.
"""

from __future__ import annotations

import gzip
import shlex
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Literal, NamedTuple

import msgspec
from msgspec.structs import replace

from edge.observation import DEAD_LETTERS, Observation, ObservationId
from edge.sensors.sensor import SensorConfig, Sensors
from edge.sensors.values import with_number
from topologies.planning.sensing.table_recording import decode_recording
from underlay.clock import DeviceClock, SkewedClock
from underlay.errors import InputError
from underlay.faults import AnyFault, SkewClock
from underlay.faults.state import NetworkState
from underlay.tracing.trace import Record, read_written

if TYPE_CHECKING:
    from topologies.planning.experiment import Experiment

FILE = "sensors.json.gz"
EVENTS = (
    "generated",
    "misread",
    "stored",
    "found-stored",
    "audit-began",
    "audit-ended",
    "fault-applied",
    "run-ended",
)
"""The records of the trace that rebuilding needs."""
OnRecord = Callable[[Record], None]


class _Sources(msgspec.Struct, frozen=True):
    """The contents of `FILE`, by device."""

    format: Literal[1]
    sensors: dict[str, tuple[SensorConfig, ...]]
    clocks: dict[str, DeviceClock]


class Scheduled(NamedTuple):
    """An observation as it should have been, and as it was stored."""

    true: Observation
    stored: Observation | None
    unit: str
    fault: str | None
    """The mode of the `bad-sensor` that changed it."""


def write_sensors(experiment: Experiment, folder: Path) -> None:
    sensors = dict(experiment.sources)
    clocks = {device.name: device.clock for device in experiment.topology.network.devices}
    data = msgspec.json.encode(_Sources(format=1, sensors=sensors, clocks=clocks))
    (folder / FILE).write_bytes(gzip.compress(data, compresslevel=1, mtime=0))


def stored_observations(folder: Path) -> Iterator[Observation]:
    """Yield what the sink or the storage tier held at the end of a run. Raises InputError."""
    return (scheduled.stored for scheduled in scheduled_observations(folder) if scheduled.stored)


def _read_records(folder: Path, on_record: OnRecord) -> None:
    for record in read_written(folder / "trace.jsonl"):
        if record["event"] in EVENTS:
            on_record(record)


def scheduled_observations(
    folder: Path, read: Callable[[Path, OnRecord], None] = _read_records
) -> Iterator[Scheduled]:
    """Yield every observation that was due, sensor by sensor. Raises InputError.

    `read` passes on the trace's `EVENTS`. A caller that needs more of the trace can read it in that pass.
    """
    sources = _read_sources(folder)
    repeat = _repeat_hint(folder)
    history = _History(sources.clocks)
    if (folder / "trace.jsonl").is_file():
        read(folder, history.add)
    if not history.has_ended:
        raise InputError("its trace.jsonl is missing or truncated", file=folder, hint=repeat)
    stored = history.stored()
    foreign = sorted(stored - history.generated.keys())
    if foreign:
        problem = f"the run stored data that its sensors did not generate, such as {foreign[0][0]}"
        raise InputError(problem, file=folder, hint="add a [[job]] to the spec, and run it again")
    unverified = set(stored)
    for device, sensors in sources.sensors.items():
        try:
            for sensor, true in Sensors(sensors).observations_by_sensor(device):
                id_ = str(true.id)
                value, mode = history.misread.get(id_, (None, None))
                sent = true if value is None else replace(true, payload=with_number(true.payload, value))
                copy = id_, sent.fingerprint().hex()
                unverified.discard(copy)
                if copy not in history.generated and true.t_gen >= history.clock_at_end_s(device):
                    continue  # A slow clock has not reached this time.
                t_gen = history.generated.get(copy, true.t_gen)
                kept = replace(sent, t_gen=t_gen) if copy in stored else None
                yield Scheduled(replace(true, t_gen=t_gen), kept, sensor.unit, mode)
        except KeyError:  # a replayed file has lost a series
            break
        except InputError as error:
            hint = "the run replayed this file, so restore it"
            raise InputError(error.problem, file=error.file, hint=hint) from error
    if unverified:
        problem = "the data that its sensors replayed has changed since the run"
        raise InputError(problem, file=folder, hint=f"restore it, or {repeat}")


def sensor_kinds(folder: Path) -> set[str]:
    """The kinds that a run's sensors send. Raises InputError."""
    return {sensor.kind for sensors in _read_sources(folder).sensors.values() for sensor in sensors}


def _read_sources(folder: Path) -> _Sources:
    try:
        data = gzip.decompress((folder / FILE).read_bytes())
        return msgspec.json.decode(data, type=_Sources, dec_hook=decode_recording)
    except (OSError, EOFError, zlib.error, msgspec.DecodeError) as error:
        problem = f"has no readable {FILE}, which jobs need; releases up to 0.4.0 did not write it"
        raise InputError(problem, file=folder, hint=_repeat_hint(folder)) from error


def _repeat_hint(folder: Path) -> str:
    return f"repeat the run, and read its new folder: birdhouse run {shlex.quote(str(folder / 'spec.toml'))}"


class _History:
    """What a trace says about observations. A *copy* is an id with a fingerprint."""

    def __init__(self, clocks: dict[str, DeviceClock]) -> None:
        self.generated: dict[tuple[str, str], float] = {}
        """The `t_gen` of each copy."""
        self.misread: dict[str, tuple[float, str]] = {}
        """The value and the mode of each wrong reading, by id."""
        self.has_ended = False
        self._end_s = 0.0
        self._clocks = {device: SkewedClock(clock) for device, clock in clocks.items()}
        self._faults = NetworkState()
        self._written: list[str] = []
        self._written_before_audit: dict[str, int] = {}
        self._superseded = 0
        """An audit has listed what remains of this many writes. A lost disk may have destroyed some."""
        self._listed: dict[str, set[tuple[str, str]]] = {}

    def add(self, record: Record) -> None:
        match record["event"]:
            case "generated":
                clock = self._clocks[record["device"]]
                t_gen = clock.monotonic.read(record["t"]) + clock.step_s
                self.generated[record["id"], record["digest"]] = t_gen
            case "misread":
                self.misread[record["id"]] = record["value"], record["mode"]
            case "stored":
                self._written.append(record["id"])
            case "found-stored":
                for first, last in record["sequences"]:
                    self._written += (f"{record['source']}:{number}" for number in range(first, last + 1))
            case "audit-began":
                self._written_before_audit[record["device"]] = len(self._written)
            case "audit-ended":
                self._superseded = self._written_before_audit[record["device"]]
                self._listed[record["device"]] = {(id_, digest) for _, id_, digest in record["stored"]}
            case "fault-applied":
                self._on_fault(record)
            case "run-ended":
                self.has_ended = True
                self._end_s = record["t"]

    def clock_at_end_s(self, device: str) -> float:
        """What the clock that times a device's sensors showed when the run ended."""
        return self._clocks[device].monotonic.read(self._end_s)

    def stored(self) -> set[tuple[str, str]]:
        """The copies that the final audits found, and those that were written later."""
        digests = dict(self.generated.keys())
        written = {(id_, digests.get(id_, "")) for id_ in self._written[self._superseded :]}
        copies = sorted(written.union(*self._listed.values()))
        return {(id_, digest) for id_, digest in copies if ObservationId.parse(id_).device != DEAD_LETTERS}

    def _on_fault(self, record: Record) -> None:
        if record.get("warning"):
            return
        fault = msgspec.convert(record["fault"], AnyFault)
        change = self._faults.apply(fault, number=record.get("number"), ends=record.get("ends"))
        for changed in (fault, *change.ended.values()):
            if isinstance(changed, SkewClock):
                self._clocks[changed.device].skew(record["t"], *self._faults.skew(changed.device))
