"""Messages between clients, the coordinator and workers.

```
client --Submit--> coordinator --DoMap, DoReduce--> worker --AskPiece--> worker
       <-JobState-             <-MapDone, ReduceDone-       <--Piece----
                               <-------Here---------
```

Tags: 300-330 here, 340 `rpc`, 350-352 `in_network`, 370-371 `tasks`, 380 `submission`, 390-391 `scratch`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from math import inf
from typing import Any, Literal

import msgspec

from gateway.mapreduce.compute.requests import BadRecord
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import Split
from gateway.mapreduce.inputs.units import Targets
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.empty_input import Searched
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.stored_counters import facts_in, own_counters
from underlay.messages import FRAME_BYTES_MAX, Message
from underlay.node import Address

JOBS = "jobs"
"""The coordinator's node name."""
WORKER = "work"
"""A worker's node name."""
PORTS = {JOBS: 7093, WORKER: 7094}

PIECE_BYTES = 48 * 1024
"""The most intermediate data that one message carries."""
RESULTS = b"job:{"
"""The prefix of every `result_key`."""
_RESULT_KEY = re.compile(rb"job:\{(j[0-9a-f]{8})/(\d{1,9})\}:([0-9a-f]{12}):\d{6,}")


class Attempt(msgspec.Struct, frozen=True, array_like=True, order=True):
    """Identifies one execution of a task. The coordinator assigns a unique `number`."""

    job: str
    kind: str
    """`map` or `reduce`."""
    task: int
    number: int

    def __str__(self) -> str:
        return f"{self.job}-{self.kind[0]}{self.task}-{self.number:x}"


class OutputLocation(msgspec.Struct, frozen=True, array_like=True):
    """The location of a map task's output."""

    task: int
    worker: Address
    attempt: Attempt
    size_bytes: int
    """Size of the partition that the reducer needs."""


# ---------------------------------------------------------------------------------------- worker, coordinator


class Here(Message, frozen=True, array_like=True, tag=300):
    """A worker's heartbeat."""

    transport = "stream"
    incarnation: int
    """The worker's incarnation. A new value means that the worker has lost its state."""
    coordinator: int
    """The last coordinator incarnation that the worker knows."""
    progress: tuple[tuple[Attempt, int], ...] = ()
    """Records or rows processed by each running attempt."""


class Welcome(Message, frozen=True, array_like=True, tag=301):
    """Registers a worker, which reports its map outputs and drops attempts of an earlier coordinator."""

    transport = "stream"
    coordinator: int


class Rest(Message, frozen=True, array_like=True, tag=317):
    """No job runs, so the worker stops its heartbeats until the next `Welcome`."""

    transport = "stream"


class AskJob(Message, frozen=True, array_like=True, tag=302):
    """A worker requests the definition of a job. The reply is `JobIs`."""

    transport = "stream"
    job: str


class JobIs(Message, frozen=True, array_like=True, tag=303):
    """A job's definition."""

    transport = "stream"
    job: str
    source: JobSource
    pattern: bytes
    """`Selection.pattern` for splits of whole slots, so that the worker node need not execute the job."""


class DoMap(Message, frozen=True, array_like=True, tag=304):
    """Run a map task."""

    transport = "stream"
    bytes_max = FRAME_BYTES_MAX  # a shuffled file's copies take a bit for each line
    attempt: Attempt
    split: Split
    suspects: tuple[int, ...] = ()
    skip: tuple[int, ...] = ()
    checks: bool = False
    deadline_s: float = 600.0


class DoConvertingMap(DoMap, frozen=True, array_like=True, tag=318):
    """Run a map task in the units that `facts.unit_targets` has chosen."""

    units: Targets = ()


class DoReduce(Message, frozen=True, array_like=True, tag=305):
    """Run a reduce task. Further locations follow in `Places`, and `Watermark` marks the last one."""

    transport = "stream"
    attempt: Attempt
    places: tuple[OutputLocation, ...]
    deadline_s: float = 600.0


class Places(Message, frozen=True, array_like=True, tag=306):
    """Gives a reducer the locations of new or relocated map outputs."""

    transport = "stream"
    attempt: Attempt
    places: tuple[OutputLocation, ...]


class Watermark(Message, frozen=True, array_like=True, tag=307):
    """Tells a reducer that all map tasks are done, with their number and the latest `t_event`."""

    transport = "stream"
    attempt: Attempt
    maps: int
    watermark_s: float


class Cancel(Message, frozen=True, array_like=True, tag=308):
    """Stop an attempt and delete its files."""

    transport = "stream"
    attempt: Attempt


class Forget(Message, frozen=True, array_like=True, tag=309):
    """Delete all state of a job that has ended."""

    transport = "stream"
    job: str


Reported = dict[str, int] | tuple[dict[str, int], Facts]
"""A task's counters, with its facts if it has any.

They share one field, because an additional message field would break the replay of stored runs.
"""


class MapDone(Message, frozen=True, array_like=True, tag=310):
    """A map task is done, and its output is available on the sender."""

    transport = "stream"
    bytes_max = FRAME_BYTES_MAX  # it names the units of every kind
    attempt: Attempt
    sizes: tuple[int, ...]
    records: int
    read_bytes: int
    read_from: Address
    """The replica that served the split. Empty for a file."""
    watermark_s: float
    reported: Reported
    bad: tuple[BadRecord, ...]
    bad_count: int
    seconds: float


class ReduceDone(Message, frozen=True, array_like=True, tag=311):
    """A reduce task is done, and its rows are in the storage tier under this attempt's name."""

    transport = "stream"
    attempt: Attempt
    rows: int
    size_bytes: int
    chunks: int
    fetched_bytes: int
    """Bytes fetched from other devices."""
    reported: Reported
    seconds: float


def counters_of(done: MapDone | ReduceDone) -> dict[str, int]:
    if isinstance(done.reported, dict):
        return done.reported
    counters, _ = done.reported
    return counters


def facts_of(done: MapDone | ReduceDone) -> Facts | None:
    if isinstance(done.reported, dict):
        return None
    _, facts = done.reported
    return facts


class Failed(Message, frozen=True, array_like=True, tag=312):
    """An attempt failed."""

    transport = "stream"
    attempt: Attempt
    reason: str
    fatal: bool = False
    """Whether a retry would fail in the same way."""
    bad: tuple[BadRecord, ...] = ()
    """A negative index means that the input could not be read."""
    died_at: int = -1
    """The record that the process was working on when it died."""
    moved: bool = False
    """Whether the split's slots have moved to another group."""


class CannotFetch(Message, frozen=True, array_like=True, tag=313):
    """A reducer cannot fetch a map output and waits for a new location."""

    transport = "stream"
    attempt: Attempt
    place: OutputLocation


class Noted(Message, frozen=True, array_like=True, tag=314):
    """Acknowledges an attempt's outcome. The worker resends the outcome until this arrives."""

    transport = "stream"
    attempt: Attempt


# --------------------------------------------------------------------------------------------- worker, worker


class AskPiece(Message, frozen=True, array_like=True, tag=315):
    """Requests one partition of a map output, starting at `offset`."""

    transport = "stream"
    number: int
    attempt: Attempt
    part: int
    offset: int


class Piece(Message, frozen=True, array_like=True, tag=316):
    """The reply to `AskPiece`."""

    transport = "stream"
    carries_payload = True
    number: int
    data: bytes
    size_bytes: int
    """Size of the whole run, or -1 if the worker does not have it."""


# --------------------------------------------------------------------------------------- clients, coordinator


class Submit(Message, frozen=True, array_like=True, tag=320):
    """Submits a job. The reply is `JobTold`."""

    transport = "local"
    number: int
    source: JobSource
    paths: tuple[str, ...] = ()
    """Files to read instead of the store. They must exist at these paths on every worker."""
    trace: bool = False
    """Whether to write the result to the trace."""


class AskJobs(Message, frozen=True, array_like=True, tag=321):
    """Lists all jobs, newest first. The reply is `JobsTold`."""

    transport = "local"
    number: int


class AskOne(Message, frozen=True, array_like=True, tag=322):
    """Requests one job with its tasks. The reply is `JobTold`."""

    transport = "local"
    number: int
    job: str


class Stop(Message, frozen=True, array_like=True, tag=323):
    """Cancels a job, or discards the result of a finished query (`query_copies`). The reply is `JobTold`."""

    transport = "local"
    number: int
    job: str


class AskRows(Message, frozen=True, array_like=True, tag=324):
    """Requests one chunk of a finished job's result. The reply is `RowsTold`."""

    transport = "local"
    number: int
    job: str
    part: int = 0
    chunk: int = 0


class AskPlan(Message, frozen=True, array_like=True, tag=328):
    """Requests the splits for these slots without running a job. The reply is `PlanTold`."""

    transport = "local"
    number: int
    slots: tuple[tuple[int, int], ...]
    ranges: KeyRanges | None = None


class SplitPlan(msgspec.Struct, frozen=True):
    """A split and the workers that can read it locally."""

    split: str
    keys: int
    readers: tuple[str, ...]
    """Live workers on the hosts of its replicas. If empty, the split is read over the network."""


class PlanTold(Message, frozen=True, array_like=True, tag=329):
    """The planned splits, or an error."""

    transport = "local"
    number: int
    splits: tuple[SplitPlan, ...]
    problem: str = ""


class TaskState(msgspec.Struct, frozen=True):
    """The status of a task."""

    kind: str
    task: int
    state: str
    """`idle`, `in progress`, `moving` or `completed`."""
    worker: str = ""
    """The device that runs or completed the task."""
    attempts: int = 0
    local: bool = False
    """Whether the input was on the worker's host."""
    backup: bool = False
    """Whether a backup attempt is running or finished first."""
    split: str = ""
    progress: int = 0
    """Records or rows so far."""
    seconds: float = 0.0


class JobState(msgspec.Struct, frozen=True):
    """The status and statistics of a job."""

    id: str
    name: str
    state: str
    """`planning`, `running`, `done`, `failed` or `cancelled`."""
    problem: str = ""
    parameters: dict[str, Any] = {}
    key_names: tuple[str, ...] = ()
    window_s: float = 0.0
    maps: int = 0
    maps_done: int = 0
    reduces: int = 0
    reduces_done: int = 0
    records: int = 0
    rows: int = 0
    bad_records: int = 0
    bad: tuple[BadRecord, ...] = ()
    counters: dict[str, int] = {}
    read_bytes: int = 0
    """Bytes that map tasks read."""
    read_far_bytes: int = 0
    """The part of `read_bytes` that came from other hosts."""
    shuffled_bytes: int = 0
    """Bytes of map output sent between hosts."""
    result_bytes: int = 0
    watermark_s: float = -inf
    local_maps: int = 0
    backups: int = 0
    lost_attempts: int = 0
    """Attempts that failed, or died with their worker."""
    submitted_s: float = 0.0
    seconds: float = 0.0
    chunks: tuple[int, ...] = ()
    """The number of chunks in each partition. Empty until the job is done."""
    tasks: tuple[TaskState, ...] = ()
    timezone: str = ""
    column_types: dict[str, str] = {}
    cause: Literal["", "bad-file", "no-output"] = ""
    """Set if the job failed on unreadable input, or had bad records and no output."""
    facts: Facts = Facts()
    # Without a value it adds no byte to a message, so stored runs still replay.
    searched: Searched | msgspec.UnsetType = msgspec.UNSET
    """What the job looked for. Present only if it is done, and has read no record from the store."""

    def result(self, parts: Iterable[bytes]) -> Result:
        """The result of this finished job, given its partitions."""
        names = (name for name in Result.__struct_fields__ if name in self.__struct_fields__)
        shared_fields = {name: getattr(self, name) for name in names}
        shared_fields["counters"] = own_counters(self.counters)
        shared_fields["facts"] = self.facts.or_none() or facts_in(self.counters)
        return Result(parts=tuple(parts), **shared_fields)


class JobTold(Message, frozen=True, array_like=True, tag=325):
    """A job's status, or an error."""

    transport = "local"
    number: int
    state: JobState | None
    problem: str = ""
    unknown: bool = False
    """Whether this coordinator does not have the job. Another one may."""
    bad_input: bool = False
    """Whether a submission was rejected because of the job's input."""


class JobsTold(Message, frozen=True, array_like=True, tag=326):
    """Jobs without their tasks."""

    transport = "local"
    number: int
    jobs: tuple[JobState, ...]
    workers: dict[str, str] = msgspec.field(default_factory=dict)
    """The status of every worker by address, including dead ones."""
    unreachable: tuple[str, ...] = ()
    """The devices whose jobs are missing, because their coordinators did not reply."""


class RowsTold(Message, frozen=True, array_like=True, tag=327):
    """A result chunk in the format of `sorted_runs`, or an error."""

    transport = "local"
    number: int
    data: bytes
    problem: str = ""
    unknown: bool = False
    """As in `JobTold`."""


class NotThere(Message, frozen=True, array_like=True, tag=330):
    """The coordinator did not reply."""

    transport = "local"
    number: int
    problem: str


CLIENT_MESSAGES = (Submit, AskJobs, AskOne, Stop, AskRows)
TO_COORDINATOR = (Here, AskJob, MapDone, ReduceDone, Failed, CannotFetch)
TO_WORKER = (Welcome, Rest, JobIs, DoMap, DoConvertingMap, DoReduce, Places, Watermark, Cancel, Forget, Noted)


def result_key(job: str, part: int, attempt: int, chunk: int) -> bytes:
    """Return the storage key of a result chunk. A partition's keys share a slot and sort in order."""
    return f"job:{{{job}/{part}}}:{attempt:012x}:{chunk:06d}".encode()


def attempt_of_key(key: bytes) -> Attempt | None:
    """Return the attempt that wrote a `result_key`, or None for any other key."""
    parts = _RESULT_KEY.fullmatch(key)
    if parts is None:
        return None
    job, part, number = parts.groups()
    return Attempt(job.decode(), "reduce", int(part), int(number, 16))
