"""The trace: the JSON Lines file of events from which metrics and reports are computed.

Every record has `t` (global seconds since the run's start, to the microsecond), `event`, and the fields of
the event's struct. Records may also name a `device` and a `node`. This module defines the fabrics' events.
Higher layers add their own, as in `edge.events`.

Every radio in range receives a frame, so a channel has a `LinkUsage` record for each sender, hearer and
interval. Most of them only repeat the sender's airtime. The simulation leaves those out of the file, and
names these hearers once, in `Overheard`. `Overhearing` restores them for `read_trace` and all other readers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from io import BytesIO
from math import nan
from pathlib import Path
from typing import Any, Literal, Protocol

import msgspec

from underlay.errors import InputError
from underlay.event import Event
from underlay.support.stages import announce

__all__ = [
    "NODES",
    "Cause",
    "Event",
    "FaultApplied",
    "FaultTriggered",
    "HostBusy",
    "LinkUsage",
    "Malformed",
    "MessagesSent",
    "NodeStarted",
    "Overheard",
    "Overhearing",
    "Overloaded",
    "ProcessEnded",
    "ProcessRestarted",
    "RoutesChanged",
    "RunEnded",
    "RunStarted",
    "SlowHandler",
    "TornWrite",
    "TraceFile",
    "TraceWriter",
    "merge_traces",
    "read_trace",
    "read_written",
]

NODES = "nodes"
"""`ProcessEnded.program` for the process that runs a device's nodes and bindings."""
Cause = Literal["", "killed", "disk-failed", "disk-damaged", "disk-worn-out", "error", "finished"]

_CHUNK_BYTES = 1 << 15
_PENDING_RECORDS_MAX = 4096
_Unwritten = tuple[float, tuple[str | None, str | None], bytes]
"""A record's time, its device and node, and its encoded event."""
_TIME_OFFSET = len(b'{"t":')
"""Every line begins with its time, so that can be read without decoding the rest."""


class RunStarted(Event, frozen=True, tag="run-started"):
    """First record of every trace."""

    fabric: str
    """`simulation` or `mininet`."""
    seed: int


class RunEnded(Event, frozen=True, tag="run-ended"):
    """Last record of a complete trace; a trace without it was cut short."""


class LinkUsage(Event, frozen=True, tag="link-usage"):
    """Traffic of one link direction or channel sender since its previous record.

    Written at the end of each usage interval and of the run, unless all counters are zero.
    """

    link: str
    """Link name, or channel name."""
    source: str
    target: str
    """The receiver. A channel has one record with `"*"` for the transmissions, and one record per receiver
    with only `received_s`, `lost` and `cut`. The source itself stands for class A's receive windows.
    """
    frames: int = 0
    """IP packets transmitted, those lost on the air included."""
    bytes_on_air: int = 0
    """Includes link framing and lost packets."""
    data_bytes: int = 0
    """The part of bytes_on_air in packets that carry users' observations."""
    airtime_s: float = 0.0
    """Seconds the sender transmitted."""
    received_s: float = 0.0
    """Seconds the target's radio received. Includes lost packets, which also cost energy."""
    lost: int = 0
    queue_dropped: int = 0
    cut: int = 0
    """Packets dropped because of a fault."""
    queue_bytes_max: int | msgspec.UnsetType = msgspec.UNSET
    """The longest that the sender's queue was. Absent if no packet waited, and with netem."""
    addressed_bytes: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
    """On a channel: compressed IP bytes by addressee, without retries. Broadcasts are under `"*"`, and under
    each sleeper that was awake. Absent on a channel without radios, and in some runs up to 0.10.0.
    """
    addressed_data_bytes: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
    """The part of `addressed_bytes` in packets with observations. Absent without any, and up to 0.9.0."""


class Overheard(Event, frozen=True, tag="overheard"):
    """From here on, `hearers` receive all airtime of `source` on a channel, without records in the file."""

    link: str
    source: str
    hearers: tuple[str, ...]


class MessagesSent(Event, frozen=True, tag="messages-sent"):
    """Messages of one type that a node sent in the last usage interval."""

    message: str
    count: int
    bytes: int
    payload: bool
    hops: int
    """Total hop count of the messages. A broadcast on a channel counts as one hop."""


class FaultApplied(Event, frozen=True, omit_defaults=True, tag="fault-applied"):
    """A fault took effect; `fault` is the verb with its fields."""

    fault: dict[str, Any]
    number: int | None = None
    """Identifies the fault, if the verb began a lasting one."""
    ends: int | None = None
    """The number of the only fault that this verb ends."""
    warning: str = ""
    """Why the verb had no effect."""
    stream: int | None = None
    """See `TimedFault.stream`."""
    until_s: float | None = None
    """See `TimedFault.until_s`."""
    planned: int | None = None
    """The verb's number on the timeline, if it began no lasting fault and so has no `number`."""


class FaultTriggered(Event, frozen=True, omit_defaults=True, tag="fault-triggered"):
    """The condition of a trigger or a cascade was met."""

    table: str
    """Its place in the spec, such as `fault[2]`."""
    reason: str
    numbers: tuple[int, ...]
    """The faults that follow from it."""
    tables: tuple[str, ...] = ()
    """The table of each of these faults, if some come `after` the triggered one."""


class Overloaded(Event, frozen=True, omit_defaults=True, tag="overloaded"):
    """A device's load made a cascade begin faults. It has either `capacity_kbps` or `worn_bytes`."""

    source: str
    numbers: tuple[int, ...]
    """The cascade's own faults, without those that come `after` it."""
    load_kbps: float
    """What the device sent and forwarded, averaged over the cascade's window."""
    capacity_kbps: float | None = None
    """The limit that the load exceeded."""
    worn_bytes: int | None = None
    """What it had sent when it wore out."""


class RoutesChanged(Event, frozen=True, tag="routes-changed"):
    """Routes were recomputed after a change."""

    entries: int


class NodeStarted(Event, frozen=True, tag="node-started"):
    """`incarnation` counts from 1."""

    incarnation: int


class ProcessEnded(Event, frozen=True, tag="process-ended"):
    """A process of a device ended by itself."""

    program: str
    status: int
    """Exit status, or minus the signal's number."""
    last_lines: tuple[str, ...] = ()
    cause: Cause = ""
    """`killed`: by a signal. `finished`: a program that was expected to end, which is no failure."""


class ProcessRestarted(Event, frozen=True, tag="process-restarted"):
    """A program's restart policy started it again (emulation only)."""

    program: str


class TornWrite(Event, frozen=True, tag="torn-write"):
    """A starting device discarded a partial write left by a power cut. It had not been acknowledged."""


class HostBusy(Event, frozen=True, tag="host-busy"):
    """On Mininet, the device's nodes spent much of the time before this record on the host's processor."""

    span_s: float
    """The length of that time."""
    busy_s: float
    """How much of it they computed or waited for a core."""


class SlowHandler(Event, frozen=True, tag="slow-handler"):
    """A handler took over 10 ms of real time (emulation only)."""

    handler: str
    took_ms: float


class Malformed(Event, frozen=True, tag="malformed"):
    """A node dropped input that it could not decode, or that the sender was not allowed to send."""

    sender: str
    reason: str


Record = dict[str, Any]


class Overhearing:
    """Restores the records that `Overheard` implies. It must see these events in the trace's order."""

    def __init__(self) -> None:
        self._hearers: dict[tuple[str, str], list[str]] = {}

    def restore(self, records: Iterable[Record]) -> Iterator[Record]:
        """Yield the records, each sender's followed by those of its hearers."""
        for record in records:
            yield record
            event = record.get("event")
            if event == "overheard":
                self._hearers[record["link"], record["source"]] = record["hearers"]
            elif self._hearers and event == "link-usage" and record["airtime_s"]:
                link, source = record["link"], record["source"]
                for hearer in self._hearers.get((link, source), ()):
                    usage = LinkUsage(link, source, hearer, received_s=record["airtime_s"])
                    yield {"t": record["t"], **msgspec.to_builtins(usage)}


class TraceFile(Protocol):
    """The methods of a binary file that `TraceWriter` uses."""

    def write(self, data: bytes, /) -> object: ...

    def flush(self) -> None: ...


class TraceWriter:
    """Appends records to a file. Buffered; `flush()` makes what was written visible to readers.

    The same calls give the same bytes: times are rounded to the microsecond, keys keep the structs' order.
    """

    def __init__(self, file: TraceFile) -> None:
        self.readers: Mapping[str, Iterable[Callable[[Record], None]]] = {}
        """Functions that get each record of an event as it is written."""
        self._overhearing = Overhearing()
        self._file = file
        self._pending: list[_Unwritten] = []
        self._encode = msgspec.json.Encoder().encode
        self._prefixes: dict[tuple[str | None, str | None], bytes] = {}

    def write(
        self,
        t_s: float,
        event: Event,
        device: str | None = None,
        node: str | None = None,
        *,
        watched: bool = True,
    ) -> None:
        """Append a record. The `readers` get it too, if it is `watched`."""
        self._pending.append((t_s, (device, node), self._encode(event)))
        if self.readers and watched:
            self.show(t_s, event, device, node)
        if len(self._pending) >= _PENDING_RECORDS_MAX:
            self.flush()

    def show(self, t_s: float, event: Event, device: str | None = None, node: str | None = None) -> None:
        """Give a record to the `readers` only."""
        if not self.readers:
            return
        if event.__struct_config__.tag in self.readers or isinstance(event, Overheard):
            line = self._lines([(t_s, (device, node), self._encode(event))])
            for record in self._overhearing.restore([msgspec.json.decode(line)]):
                for read in self.readers.get(record["event"], ()):
                    read(record)

    def _lines(self, records: Iterable[_Unwritten]) -> bytes:
        parts: list[bytes] = []
        stamp, stamp_s = b"", nan
        for t_s, origin, event in records:
            prefix = self._prefixes.get(origin)
            if prefix is None:
                prefix = self._prefixes[origin] = self._encode_origin(*origin)
            if t_s != stamp_s:  # Most records repeat the previous time.
                stamp, stamp_s = b'{"t":%.6f' % t_s, t_s
            # The stamp opens the JSON object, so the event's own opening brace is cut off.
            parts += stamp, prefix, event[1:], b"\n"
        return b"".join(parts)

    def _encode_origin(self, device: str | None, node: str | None) -> bytes:
        """The JSON between a record's time and its event, such as `,"device":"cam1",`."""
        text = b","
        if device is not None:
            text += b'"device":' + self._encode(device) + b","
        if node is not None:
            text += b'"node":' + self._encode(node) + b","
        return text

    def flush(self) -> None:
        """Hand pending records to the operating system."""
        if self._pending:
            self._file.write(self._lines(self._pending))
            self._pending.clear()
        self._file.flush()


def read_trace(path: Path) -> Iterator[Record]:
    """Yield the records of a trace file; raises InputError for an invalid line.

    A last line that is incomplete, because the run was killed or is writing it now, is ignored.
    """
    return Overhearing().restore(read_written(path))


def read_written(path: Path) -> Iterator[Record]:
    """Like `read_trace`, without the records that `Overheard` implies."""
    decoder = msgspec.json.Decoder(Record)
    lines_before = 0
    with path.open("rb") as file:
        size_bytes = path.stat().st_size
        announce("reading the trace", 0, size_bytes)
        # `readline` extends the chunk to the end of a line.
        while chunk := file.read(_CHUNK_BYTES) + file.readline():
            try:
                records = decoder.decode_lines(chunk)
            except msgspec.DecodeError:
                yield from _valid_records(chunk, lines_before, path)
            else:
                yield from records
            if not chunk.endswith(b"\n"):
                return  # what a running writer adds now would begin in the middle of a line
            lines_before += chunk.count(b"\n")
            announce("reading the trace", file.tell(), size_bytes)
    announce("analysing the trace")


def _valid_records(chunk: bytes, lines_before: int, path: Path) -> Iterator[Record]:
    """Decode line by line, to name the one that is invalid."""
    decode = msgspec.json.Decoder(Record).decode
    with BytesIO(chunk) as file:
        for number, line in enumerate(file, lines_before + 1):
            try:
                yield decode(line)
            except msgspec.DecodeError as error:
                if not line.endswith(b"\n"):
                    return
                raise InputError(f"line {number} is not a valid trace record: {error}", file=path) from error


def merge_traces(shards: Iterable[Path], target: Path) -> int:
    """Merge the traces of several processes by time; return the number of records.

    Records with equal times keep the order of `shards`. Truncated last lines are skipped.
    """
    records: list[tuple[float, int, int, bytes]] = []
    for index, shard in enumerate(shards):
        if not shard.exists():
            continue
        for number, line in enumerate(shard.read_bytes().splitlines(keepends=True)):
            if line.endswith(b"\n"):
                time_end = line.index(b",", _TIME_OFFSET)
                t_s = float(line[_TIME_OFFSET:time_end])
                records.append((t_s, index, number, line))
    records.sort()
    with target.open("wb") as file:
        file.writelines(line for *_, line in records)
    return len(records)
