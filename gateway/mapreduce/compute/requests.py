"""The arguments and outcomes of map and reduce tasks."""

from __future__ import annotations

from math import inf

import msgspec

from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.mapreduce.inputs.units import Targets
from gateway.mapreduce.model.job import JobSource
from underlay.messages import Message

BUDGET_BYTES = 64 << 20
"""Memory that a map task fills before it spills."""
SAMPLES_MAX = 10
"""Details are retained for this many bad records."""


class BadRecord(msgspec.Struct, frozen=True, array_like=True):
    index: int
    """Zero-based index in the split, or -1 for a row that is left out without a second try."""
    record: str
    error: str


class MapRequest(msgspec.Struct, frozen=True):
    job: JobSource
    given: str | FileSplit
    """The input: a scratch file of encoded observations, or a split of a local file."""
    output: str
    """Prefix of the files: the run of part 3 is `<output>.3`."""
    suspects: frozenset[int] = frozenset()
    """The indexes of records that have failed once. They are left out if they fail again."""
    skip: frozenset[int] = frozenset()
    """The indexes of suspects at which the process has died. They are not tried again."""
    budget_bytes: int = BUDGET_BYTES
    checks: bool = False
    """Whether to check the combiner or aggregates on a sample first."""
    fingerprints: bool = False
    """Whether to write a table's profile; see `profiling`."""
    units: Targets = ()


class Mapped(Message, frozen=True, array_like=True, tag=370):
    """The outcome of a map task."""

    transport = "local"
    key: str
    """The request's `output`."""
    sizes: tuple[int, ...] = ()
    """Bytes of each part's run."""
    records: int = 0
    watermark_s: float = -inf
    """The newest `t_event`."""
    counters: dict[str, int] = msgspec.field(default_factory=dict)
    bad: tuple[BadRecord, ...] = ()
    """The records that were left out, or those that caused `failure`."""
    bad_count: int = 0
    failure: str = ""
    """Empty on success."""
    fatal: bool = False
    """Whether a retry would fail in the same way."""
    bad_file: bool = False
    """Whether the failure is that of a malformed input file."""
    facts: Facts | None = None


class ReduceRequest(msgspec.Struct, frozen=True):
    job: JobSource
    inputs: tuple[str, ...]
    """Names of runs."""
    output: str
    watermark_s: float = -inf


class Reduced(Message, frozen=True, array_like=True, tag=371):
    """The outcome of a reduce task."""

    transport = "local"
    key: str
    """The request's `output`."""
    rows: int = 0
    size_bytes: int = 0
    counters: dict[str, int] = msgspec.field(default_factory=dict)
    failure: str = ""
    fatal: bool = False
    facts: Facts | None = None
