"""The trace events of jobs."""

from __future__ import annotations

from typing import Any

from underlay.tracing.trace import Event


class JobSubmitted(Event, frozen=True, tag="job-submitted"):
    """A job was submitted."""

    job: str
    """The job's id."""
    name: str


class AttemptBegan(Event, frozen=True, tag="attempt-began"):
    """The coordinator assigned a task to a worker."""

    job: str
    """The job's id."""
    kind: str
    """`map` or `reduce`."""
    task: int
    worker: str


class AttemptEnded(Event, frozen=True, tag="attempt-ended"):
    """A worker reported the outcome of an attempt."""

    attempt: str
    worker: str
    outcome: str
    """`done`, or the error."""


class AttemptDiscarded(Event, frozen=True, tag="attempt-discarded"):
    """The coordinator gave up the output of a finished map attempt, or a reduce attempt that used it."""

    job: str
    """The job's id."""
    kind: str
    """`map` if the output is lost or unreachable. `reduce` if the map tasks must read their input again."""
    task: int
    worker: str


class WorkerLost(Event, frozen=True, tag="worker-lost"):
    """A worker is considered dead, and its tasks are rescheduled."""

    worker: str
    why: str


class JobRows(Event, frozen=True, tag="job-rows"):
    """A result chunk of a scheduled job, in base64. `data.sorted_runs` defines the format."""

    job: str
    """The job's id."""
    part: int
    """The partition of the result."""
    chunk: int
    """The chunk's place in the partition."""
    data: str


class JobFacts(Event, frozen=True, tag="job-facts"):
    """What the tasks of a scheduled job reported besides their output. Its warnings come from this."""

    job: str
    """The job's id."""
    bad: tuple[Any, ...]
    """Examples of the records that were left out."""
    facts: dict[str, Any]
    """Findings about the input and the job's code, such as mixed units."""


class CombinedRows(Event, frozen=True, tag="combined-rows"):
    """A chunk of the in-network result at the gateway, in base64."""

    key_names: tuple[str, ...]
    window_s: float
    records: int
    """The number of aggregated records."""
    states_bytes: int
    """Size of all keys and packed states at the gateway."""
    chunk: int
    data: str


class JobEnded(Event, frozen=True, tag="job-ended"):
    """A job has ended. Byte counts cover encoded observations and map output, without protocol overhead."""

    job: str
    """The job's id."""
    name: str
    parameters: dict[str, str | int | float | bool | None]
    state: str
    """`done`, `failed` or `cancelled`."""
    problem: str
    key_names: tuple[str, ...]
    """The column names of the result's key."""
    window_s: float
    """The length of its windows, or 0 if it has none."""
    seconds: float
    """The time from its submission to its end."""
    maps: int
    """The number of map tasks."""
    local_maps: int
    """The completed map tasks that ran on a host with their input."""
    records: int
    """The number of input records."""
    rows: int
    """The number of result rows."""
    read_bytes: int
    """Bytes that map tasks read."""
    read_far_bytes: int
    """The part of `read_bytes` that came from other hosts."""
    shuffled_bytes: int
    """Bytes of map output sent between hosts."""
    result_bytes: int
    """The size of the result."""
    backups: int
    """Attempts that were started beside a running attempt of the same task."""
    lost_attempts: int
    """Attempts that failed, or died with their worker."""
    bad_records: int
    """Records that were left out because they failed."""
    timezone: str = ""
    """The zone in which window starts are shown. Empty for UTC."""


class NotCombined(Event, frozen=True, tag="not-combined"):
    """A device dropped an oversized state, so the in-network result is incomplete."""

    problem: str
