"""The JSON answers of the HTTP API, as its OpenAPI document describes them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal

import msgspec

from gateway.ingest.http.panes import LiveComparison
from gateway.mapreduce.engine import messages
from gateway.mapreduce.output.empty_input import explain_empty_input
from gateway.mapreduce.output.results import Table
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from gateway.messages import (
    DestinationState,
    DeviceProblem,
    HealthState,
    IgnoredTopic,
    OutcomeName,
    RouteState,
    StateName,
)
from gateway.rules import NO_MATCH
from underlay.diagnostics import Diagnostic
from underlay.faults import AnyFault
from underlay.faults.live import Pace
from underlay.security.refused_senders import RefusedSender


class Error(msgspec.Struct):
    """Why a request failed, and in which field, parameter or resource."""

    problem: str
    where: str = ""


class Outcome(msgspec.Struct):
    """The decision for one observation."""

    id: str
    outcome: OutcomeName
    reason: str
    retry_after_s: float


class Outcomes(msgspec.Struct):
    """One decision for each observation, in their order."""

    verdicts: list[Outcome]


class StoredObservation(msgspec.Struct):
    """An observation. A string `payload` is base64."""

    device: str
    sequence: int
    kind: str
    t_event: float
    t_gen: float
    payload: Any


class ObservationPage(msgspec.Struct):
    """Pass `next` as `after` to get the following page; null on the last page."""

    observations: list[StoredObservation]
    next: str | None


class Picture(msgspec.Struct):
    """A stored picture. `/objects` and `/thumbnails` take its `key`."""

    key: str
    kind: str
    t_event: float
    size_bytes: int


class PicturePage(msgspec.Struct):
    """Pass `next` as `after` to get the following page; null on the last page."""

    pictures: list[Picture]
    next: str | None


class StoredDeadLetter(msgspec.Struct):
    """Input that was acknowledged at the Unix time `at`, and is not a valid observation.

    If it could be decoded, `observation` is the result, and `input` is the same in msgpack.
    """

    at: float
    door: str
    id: str
    sender: str
    reason: str
    input: bytes
    observation: StoredObservation | None
    device: str = ""
    topic: str = ""


class DeadLetterPage(msgspec.Struct):
    """Pass `next` as `after` to get the following page; null on the last page."""

    letters: list[StoredDeadLetter]
    next: str | None


class ChartInterval(msgspec.Struct):
    """All readings of one interval. `first_s` and `last_s` are the earliest and latest `t_event`."""

    first_s: float
    last_s: float
    count: int
    min: float
    mean: float
    max: float
    last: float


class ChartState(msgspec.Struct, order=True):
    """A state, such as `open`, and the value that stands for it in a chart."""

    value: int
    name: str


class Chart(msgspec.Struct):
    """The intervals that have readings. `omitted` counts readings without a value or a convertible unit.

    `points` are pairs of time and value: every reading, or each interval's mean if `sampled`.
    `states` is empty unless all values are states. `fields` are the choices for the parameter `field`.
    `breaks` are where a line must end, as at a failed reading: the next point's index, and the time.
    """

    points: list[tuple[float, float]]
    sampled: bool
    intervals: list[ChartInterval]
    interval_s: float
    unit: str
    without_unit: int
    states: list[ChartState]
    fields: list[str]
    omitted: int
    breaks: list[tuple[int, float]] = []


class LatestReading(msgspec.Struct):
    """A small payload as `value`, or the `object_key` of a large one or a picture."""

    kind: str
    full_kind: str
    """The same as `kind`, unless that is the shortened form of a name above 32 characters."""
    id: str
    t_event: float
    t_gen: float
    size_bytes: int
    value: Any
    object_key: str | None
    main_value: Any
    """The part of `value` that jobs, metrics and alerts take for the reading's value."""
    unit: str
    text: str
    """`main_value` and `unit` as the dashboard shows them."""
    is_picture: bool
    t_kept: float
    """Its arrival, on the gateway's clock."""
    age_s: float


class Device(msgspec.Struct):
    """A device's counters and newest readings since the gateway started."""

    name: str
    kept: int
    duplicates: int
    reused_numbers: int
    dead_letters: int
    last_heard: float | None
    age_s: float | None
    latest: list[LatestReading]
    silent: bool
    state: StateName | Literal[""]
    """Empty for an emulated device that has sent nothing."""
    reason: str
    last_reading: float | None
    """The arrival of its last valid reading."""
    problems: list[DeviceProblem]
    kinds_omitted: int
    """How many kinds are stored, but not in `latest`."""


class Health(msgspec.Struct):
    """The check passed."""

    status: Literal["ok"]


class ClientRole(msgspec.Struct):
    """What the client may do."""

    role: Literal["ingest", "read", "admin"]


class Replica(msgspec.Struct):
    """A member of a storage group."""

    address: str
    answers: bool


class StorageGroup(msgspec.Struct):
    """A storage group. `lag` counts the log entries that its slowest replica has not applied."""

    name: str
    leader: str
    replicas: list[Replica]
    slots: int
    log_end: int
    lag: int


class NetworkDevice(msgspec.Struct):
    """An emulated device. `failed` gives the reason for each process that died."""

    name: str
    role: str
    x: float | None
    y: float | None
    up: bool
    paused: bool
    failed: dict[str, str]
    sensors: list[str] = []
    """The kinds that `bad-sensor` can hit."""
    broadcast_bytes_per_s: float = 0.0


class NetworkLink(msgspec.Struct):
    """A link and what its ends have recently sent to each other. `channel` names its shared medium."""

    a: str
    b: str
    up: bool
    cut: bool
    profile: str
    loss_ratio: float
    bytes_per_s: float
    lost_per_s: float
    channel: str = ""


class ActiveFault(msgspec.Struct):
    """A fault that has not ended."""

    number: int
    text: str
    fault: AnyFault
    undo: AnyFault | None
    """The verb that ends it."""


class NetworkEvent(msgspec.Struct):
    """The start or end of a `fault`, or the death of a process on a `device`."""

    t: float
    text: str
    fault: AnyFault | msgspec.UnsetType = msgspec.UNSET
    device: str = ""
    warning: str = ""


class Election(msgspec.Struct):
    """`device` became the leader or primary of a storage group, `t` seconds after the start."""

    t: float
    group: str
    device: str
    ballot: str
    """The ballot of Paxos, or the number of the view."""
    previous: str
    """The winner of the group's election before; empty if none is known."""


class NetworkState(msgspec.Struct):
    """The emulated network, `t_s` seconds after its start. `bytes_per_s` is what all devices send."""

    t_s: float
    run: str
    devices: list[NetworkDevice]
    links: list[NetworkLink]
    faults: list[ActiveFault]
    events: list[NetworkEvent]
    bytes_per_s: float
    elections: list[Election]
    leaders: dict[str, str]
    """The device that leads each storage group; empty while none does."""
    window_s: float = 0.0
    """The time over which rates are averaged."""


class InjectedFault(msgspec.Struct):
    """The fault that was applied. `warning` says why it had no effect."""

    done: AnyFault
    number: int | None
    for_s: float | None
    warning: str
    t_s: float


class Speed(msgspec.Struct, forbid_unknown_fields=True):
    """The simulated seconds per second. 0 pauses."""

    speed: float


class JobState(messages.JobState, frozen=True):
    """The status, statistics and diagnostics of a job."""

    diagnostics: tuple[Diagnostic, ...] = ()

    @classmethod
    def of(cls, state: messages.JobState, stored: Sequence[tuple[str, str]] | None = None) -> JobState:
        """Add the diagnostics. `stored` has the kind and the device of each series, if they are known."""
        fields = {name: getattr(state, name) for name in messages.JobState.__struct_fields__}
        diagnostics = list(task_diagnostics(state.result(())))
        if state.searched:
            diagnostics.append(explain_empty_input(state.searched, stored))
        elif state.state == "done" and not state.records:
            diagnostics.append(NO_MATCH("the job selects no record", "The job `devices` lists the names."))
        return cls(**fields, diagnostics=tuple(diagnostics))


class DashboardDevice(Device):
    """A device's counters and state. Senders outside the network have no role and no position."""

    role: str
    x: float | None
    y: float | None
    up: bool
    paused: bool
    failed: dict[str, str]
    sensors: list[str] = []
    """The kinds that `bad-sensor` can hit."""
    broadcast_bytes_per_s: float = 0.0


class DashboardDeadLetter(msgspec.Struct):
    """The newest dead letter of a sender, without its sample."""

    at: float
    door: str
    id: str
    sender: str
    reason: str
    device: str
    topic: str
    count: int
    message: str


class DashboardRun(msgspec.Struct):
    """The experiment's name, its fabric if it is running, its architecture and its kind of storage."""

    name: str
    fabric: str
    architecture: str
    storage: str
    labels: dict[str, str] = {}
    """The devices' names as the user wrote them, where they differ from the stored names."""


class DashboardState(msgspec.Struct):
    """Everything that the dashboard shows, except jobs."""

    now: float
    run: DashboardRun
    devices: list[DashboardDevice]
    links: list[NetworkLink]
    storage: list[StorageGroup]
    routes: list[RouteState]
    destinations: list[DestinationState]
    dead_letters: list[DashboardDeadLetter]
    faults: list[ActiveFault]
    events: list[NetworkEvent]
    problems: list[str]
    bytes_per_s: float
    elections: list[Election]
    leaders: dict[str, str]
    health: HealthState | None = None
    """Only without an emulated network. `now` is then Unix time."""
    ignored_topics: list[IgnoredTopic] = []
    gateway_now: float | None = None
    """In a network, the clock of `last_heard`. Unlike `now`, it continues after `up --dir`."""
    pace: Pace | None = None
    """Only in a simulation."""
    window_s: float = 0.0
    """In a network, the time over which rates are averaged."""
    comparison: LiveComparison | None = None
    """Only with `up --compare`."""
    examples: dict[str, str] = {}
    """Only in a service: shell commands that send a first reading from its machine."""
    refused_senders: list[RefusedSender] = []
    """Only in a service: the senders that this gateway has refused for their token."""


class JobList(msgspec.Struct):
    """The jobs, each worker's status, and the description of each ready-made job."""

    jobs: list[JobState]
    workers: dict[str, str]
    ready_made: dict[str, str]
    problem: str = ""
    """Names the machines whose jobs are missing."""
    parameters: dict[str, dict[str, Any]] = {}
    """The parameters and their defaults, for each ready-made job that can read the store."""


class JobResult(Table, frozen=True, kw_only=True):
    """A job's rows. The first `keys` columns form the key. Equal results have the same `digest`."""

    digest: str
    units: dict[str, str]
    """By column."""
    kind_units: dict[str, str]
    """The units of the readings that the job was given, by kind."""
