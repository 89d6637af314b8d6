"""Messages between the gateway node, its endpoints (HTTP, CoAP) and other gateways.

An endpoint handles sockets, limits and status codes; the node decides what happens to an observation. A reply
carries the token of its request. Pending requests do not survive a restart, so clients must retry.
"""

from __future__ import annotations

from typing import Any, Literal

import msgspec

from edge.observation import Observation, series_prefix
from edge.sink import Unreadable
from underlay.messages import Message

NODE = "gateway"
"""The node's name on every gateway device."""

OutcomeName = Literal["kept", "duplicate", "dead-letter", "busy"]


class Decision(msgspec.Struct, frozen=True, array_like=True):
    """The result of offering one observation."""

    id: str
    outcome: OutcomeName
    """`kept`: durable. `duplicate`: a retry of a kept observation. `dead-letter`: invalid, so it is set aside
    with the reason. `busy`: not accepted, so the sender should retry.
    """
    reason: str = ""
    retry_after_s: float = 0.0
    """For `busy`: the delay before the retry."""


class Undated(Observation, frozen=True, array_like=True):
    """A numbered observation whose time the endpoint filled in, so that each retry has a different one."""


class Unidentified(Observation, frozen=True, array_like=True):
    """A reading that came with neither a number nor a time. Each arrival counts as a new reading."""


class Repeatable(Observation, frozen=True, array_like=True):
    """An event whose source may send equal ones. Until it is numbered, `t_gen` identifies its arrival."""


class Subject(msgspec.Struct, frozen=True, array_like=True):
    """Whose message it is, by its topic and its sender's token. What they do not tell is empty."""

    device: str = ""
    kind: str = ""
    topic: str = ""
    is_of_platform: bool = False
    """Whether the topic is that of a platform such as Zigbee2MQTT."""


class Offered(Message, frozen=True, array_like=True, tag=1):
    """An endpoint submits observations, in order. The reply is `Judged`."""

    transport = "local"
    token: int
    door: str
    """The endpoint's name, such as `http` or `coap`."""
    observations: tuple[Observation, ...]
    subject: Subject = Subject()
    sample: bytes = b""
    """The first bytes of the message, which are shown if it has a failed reading."""
    is_ordered: bool = True
    """False if the gateway must date the states that return. MQTT does so itself, for its redeliveries."""
    nulls: tuple[Observation, ...] = ()
    """The fields that the message has as null (`Decoder.nulls`)."""


class Withdrawn(Message, frozen=True, array_like=True, tag=12):
    """The sender of an `Offered` has disconnected, so it will not get the acknowledgement."""

    transport = "local"
    token: int


class OfferedLetter(Message, frozen=True, array_like=True, tag=11):
    """An endpoint submits a message that has no reading. The reply is `Judged`, with one decision."""

    transport = "local"
    token: int
    report: Unreadable


class Judged(Message, frozen=True, array_like=True, tag=2):
    """One decision for each observation, in their order."""

    transport = "local"
    token: int
    decisions: tuple[Decision, ...]


class Refused(Message, frozen=True, array_like=True, tag=8):
    """An endpoint has refused input for a reason that is not the message's fault. The node logs that."""

    transport = "local"
    door: str
    sender: str
    reason: str


class Ignored(Message, frozen=True, array_like=True, tag=9):
    """Messages were published under a topic that no source reads."""

    transport = "local"
    topic: str
    count: int = 1


class Skipped(Message, frozen=True, array_like=True, tag=10):
    """An MQTT message was empty, or retained and of unknown age. The node logs that."""

    transport = "local"
    topic: str
    reason: str


# -- between gateways


class HandOn(Message, frozen=True, array_like=True, tag=110):
    """A gateway forwards observations to an upstream gateway. The reply is `HandedOn`."""

    transport = "stream"
    carries_payload = True
    token: int
    hops: int
    """The number of gateways they have passed."""
    observations: tuple[Observation, ...]


class HandedOn(Message, frozen=True, array_like=True, tag=111):
    """One decision per observation, in order. All decisions after a `busy` are `busy` too."""

    transport = "stream"
    token: int
    decisions: tuple[Decision, ...]


# -- queries


class Question(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Base class of queries. Each docstring describes the resulting `Answer.body`."""


class Devices(Question, frozen=True, array_like=True, tag=True):
    """A tuple of `DeviceState` for all known devices, sorted by name."""


class TimeRange(Question, frozen=True, array_like=True, tag=True):
    """Observations of one device and kind, ordered by (t_event, sequence): a `Page`."""

    device: str
    kind: str
    since_s: float = 0.0
    """`since_s <= t_event < until_s`."""
    until_s: float = 9_999_999_999.0
    limit: int = 100
    """1 to `gateway.store_queries.PAGE_MAX`."""
    after: bytes = b""
    """`Page.next` of the previous page."""

    def key_range(self) -> tuple[bytes, bytes]:
        """The first storage key, and the exclusive bound."""
        prefix = series_prefix(self.device, self.kind)
        start = self.after or b"%b%017.3f" % (prefix, self.since_s)
        end = b"%b%017.3f" % (prefix, self.until_s)
        return start, end


class StoredRange(Question, frozen=True, array_like=True, tag=True):
    """The beginning of a `key_range` as it is stored, without chunks: a `SeriesPage`."""

    start: bytes
    end: bytes
    block_reads: int = 1
    """See `SeriesReader.page`."""


class StoredSeries(Question, frozen=True, array_like=True, tag=True):
    """A `SeriesList` of one device, or without `device` a page of all series from `first_slot` on."""

    device: str = ""
    first_slot: int = 0


class Fetch(Question, frozen=True, array_like=True, tag=True):
    """One observation by its storage key: an `Observation`, or None."""

    key: bytes


class ConfirmLatest(Question, frozen=True, array_like=True, tag=True):
    """No body. Waits for a due search of the store, and fails if the device's values remain suspect."""

    device: str


class HealthCheck(Question, frozen=True, array_like=True, tag=True):
    """A `HealthState`, within half a second."""


class RouteStates(Question, frozen=True, array_like=True, tag=True):
    """A tuple of `RouteState`: the configured routes in order, then `unmatched` and `dead-letter`."""


class DestinationStates(Question, frozen=True, array_like=True, tag=True):
    """A tuple of `DestinationState`: the store, then the configured destinations."""


class StorageState(Question, frozen=True, array_like=True, tag=True):
    """A tuple of `GroupState`, by name."""


class DeadLetters(Question, frozen=True, array_like=True, tag=True):
    """A tuple of `DeadLetter` from the gateway's table, newest first."""

    limit: int = 100
    """If there are more, each sender's newest letters are chosen first."""
    one_per_sender: bool = False


class IgnoredTopics(Question, frozen=True, array_like=True, tag=True):
    """A tuple of `IgnoredTopic`."""


class Clocks(Question, frozen=True, array_like=True, tag=True):
    """A `ClockState` for each gateway that answers."""


MergedQuestion = Devices | RouteStates | DestinationStates | DeadLetters | IgnoredTopics | Clocks
"""Queries whose results are merged across peer gateways."""
AnyQuestion = (
    MergedQuestion
    | TimeRange
    | StoredRange
    | StoredSeries
    | Fetch
    | StorageState
    | HealthCheck
    | ConfirmLatest
)


class Ask(Message, frozen=True, array_like=True, tag=4):
    """An endpoint queries the node. The reply is `Answer`."""

    transport = "local"
    token: int
    question: AnyQuestion
    alone: bool = False
    """Return this gateway's state only, without asking its peers."""


class RefreshLatest(Message, frozen=True, array_like=True, tag=23):
    """From an endpoint. An empty `Answer` follows when the node has searched the store for latest values."""

    transport = "local"
    token: int


class Answer(Message, frozen=True, array_like=True, tag=5):
    """The result of a query."""

    transport = "local"
    token: int
    body: object = None
    problem: str = ""
    """An error message for the client; empty on success."""


class Inquire(Message, frozen=True, array_like=True, tag=112):
    """A gateway queries a peer. The reply is `Told`."""

    transport = "stream"
    token: int
    question: MergedQuestion
    start: int
    """The number of rows already received."""


class Told(Message, frozen=True, array_like=True, tag=113):
    """The next encoded rows of a peer's result, as many as fit in a message."""

    transport = "stream"
    token: int
    rows: tuple[bytes, ...]
    total: int


# -- results


class ValueSummary(msgspec.Struct, frozen=True):
    """A reading's value, its unit, and both as one line for people."""

    value: Any = None
    unit: str = ""
    text: str = ""


class Latest(msgspec.Struct, frozen=True):
    """The newest accepted observation (by `t_event`) of a device and kind."""

    id: str
    kind: str
    t_event: float
    t_gen: float
    t_kept: float
    """By the gateway's clock."""
    size_bytes: int
    key: bytes
    """The storage key, for `Fetch`."""
    payload: bytes = b""
    """Empty if the payload exceeds 1 KiB."""
    t_rank: float | None = None
    """Replaces a `t_event` that was in the future on arrival; see `gateway.devices.registry`."""
    full_kind: str | msgspec.UnsetType = msgspec.UNSET
    """The full name of a shortened `kind`, if it is known (`gateway.observations.formats.full_kinds`)."""
    has_value: bool = True
    """False for a failed reading."""
    summary: ValueSummary | None = None
    """Stands in for an object or a list that is too long for `payload`."""

    def with_full_kind_of(self, other: Latest) -> Latest:
        """Take the kind's full name from another observation of the series, if only that one has it."""
        if self.full_kind or not other.full_kind:
            return self
        return msgspec.structs.replace(self, full_kind=other.full_kind)

    @property
    def rank(self) -> tuple[float, float]:
        """The sort key. The observation with the highest rank is the latest."""
        ranked_s = self.t_event if self.t_rank is None else self.t_rank
        return ranked_s, self.t_event


class DeviceProblem(msgspec.Struct, frozen=True):
    """The last message of a device and kind, if it was refused, had no value, or an alert cannot judge it."""

    state: Literal["refused", "no-value"]
    kind: str
    """Empty if the message does not tell."""
    at: float
    """Its arrival, on the gateway's clock."""
    reason: str
    topic: str = ""
    message: str = ""
    """Its beginning as one line of text, without credentials."""
    is_routine: bool = False
    """Whether a working device may send such a message. It then counts only while no readings come."""
    is_repeated: bool = False
    """Whether such a message came again after the device had sent a valid reading of another kind."""
    reading_id: str = ""
    """The id of a stored reading that an alert cannot judge. Empty for other problems."""


StateName = Literal["working", "imported", "silent", "no-value", "refused"]


class DeviceState(msgspec.Struct, frozen=True):
    """A device's counters and newest observations."""

    name: str
    kept: int
    duplicates: int
    dead_letters: int
    last_heard: float
    """Arrival time of its last observation, on the gateway's clock."""
    age_s: float
    """Age of information: the gateway's clock minus the newest accepted `t_gen`."""
    latest: tuple[Latest, ...]
    """Sorted by kind."""
    reused_numbers: int = 0
    """Kept observations whose number was known: the device rebooted, or two devices share the name."""
    silent: bool = False
    """Whether it has stopped sending, by the rule in `gateway.devices.silence`."""
    readings: int = 0
    """How many of the kept and duplicate observations had a value."""
    last_reading: float | None = None
    """Arrival time of the last of those."""
    kinds_omitted: int = 0
    """How many kinds did not fit into `latest`."""
    problems: tuple[DeviceProblem, ...] = ()
    """Newest first."""
    state: StateName = "working"
    """See `gateway.devices.problems.judge`."""
    reason: str = ""
    now: float = 0.0
    """The gateway's clock when it gave this answer."""


class Page(msgspec.Struct, frozen=True):
    """One page of a time range."""

    observations: tuple[Observation, ...]
    next: bytes = b""
    """The start of the next page; empty on the last page."""


class RouteState(msgspec.Struct, frozen=True):
    """A route's backlog, and its counters since the gateway started.

    An observation counts for the first route that takes it to a destination.
    """

    name: str
    to: str
    matched: int
    """Acknowledged for this route's destination. A route to `drop` has no other counts."""
    written: int
    """Durable at the destination."""
    waiting: int
    dropped: int
    """Acknowledged, then dropped by `drop-oldest`."""
    dead_lettered: int
    """Permanently rejected by the destination."""
    refused: int
    """Answered with `busy` because of this route's rate limit or a lack of spool space."""
    priority: int = 0
    overflow: str = "spool"
    rate_limit_per_s: float | None = None


class DestinationState(msgspec.Struct, frozen=True):
    """A destination's backlog, and its counters since the gateway started."""

    name: str
    type: str
    taken: int
    delivered: int
    failures: int
    """Failed write attempts."""
    waiting: int
    waiting_bytes: int
    oldest_s: float
    """Age of the oldest spooled observation."""
    trouble: str
    """Why it is failing: a lack of disk space, a stuck observation, or the rejection of the latest one."""

    @property
    def failing(self) -> bool:
        return bool(self.trouble)


class GroupState(msgspec.Struct, frozen=True):
    """The state of a storage group, as reported by its replicas."""

    name: str
    leader: str
    """The leader's address; empty if unknown."""
    replicas: dict[str, bool]
    """Whether each replica answers."""
    slots: int
    log_end: int
    lag: int
    """Log entries that the slowest answering replica has not applied."""


class ReplicaHealth(msgspec.Struct, frozen=True):
    """A replica's last report. Unless it is `up`, the other fields are unknown."""

    address: str
    up: bool
    role: str = ""
    lag: int | None = None
    """Chosen log entries that it has not applied."""
    disk_full: bool | None = None
    differs: bool | None = None
    """Whether its state differs from another replica's. None if it was not compared since it started."""
    compared_unix_s: float | None = None
    kept_copies: int | None = None
    """How many copies its host keeps of data that differed from a majority's."""

    @property
    def joining(self) -> bool | None:
        """Whether it waits for a vote."""
        return self.role == "joining" if self.up else None


class GroupHealth(msgspec.Struct, frozen=True):
    """A storage group. `problem` says why it cannot store data, and is empty if it can."""

    name: str
    leader: str
    replicas: tuple[ReplicaHealth, ...]
    has_quorum: bool
    problem: str
    disk_full: bool = False
    """Whether full disks cause the problem."""


WHERE_DISK = "disk"
"""The `where` in the error of `/readyz` if `HealthState.disk_full`."""


class HealthState(msgspec.Struct, frozen=True):
    """What one gateway depends on. It is ready if there are no `problems`."""

    problems: tuple[str, ...]
    groups: tuple[GroupHealth, ...]
    broker_connected: bool | None
    """None without MQTT."""
    disk_free_bytes: int | None
    """On the gateway's disk, after its reserve. None if unknown."""
    disk_full: bool
    """Whether a full disk, the gateway's or the store's, is among the problems."""


class ClockStep(msgspec.Struct, frozen=True, array_like=True):
    """A clock showed the Unix times from `first_s` to `last_s`, and was then set forward by `step_s`."""

    first_s: float
    last_s: float
    step_s: float


class ClockState(msgspec.Struct, frozen=True):
    """A gateway's clock, for `gateway.storage.retention.clocks`."""

    name: str
    unix_s: float
    steps: tuple[ClockStep, ...] = ()
    doubt_s: float = 0.0
    """How far `unix_s` has jumped forward too recently to be believed."""


class IgnoredTopic(msgspec.Struct, frozen=True):
    """An MQTT topic that no source reads, with its count since the gateway started."""

    name: str
    messages: int


class DeadLetter(msgspec.Struct, frozen=True):
    """Input that is not a valid observation, with the reason."""

    at: float
    """By the gateway's clock."""
    door: str
    id: str
    reason: str
    sample: bytes
    """The input. The gateway's table has only its first bytes."""
    sender: str = ""
    """The address or topic of input that could not be decoded."""
    device: str = ""
    """Empty if neither the message, its topic nor the sender's token names one."""
    topic: str = ""
    count: int = 1
    """How many letters its source has had, up to this one."""
    message: str = ""
    """The beginning of `sample` as one line of text."""

    @property
    def source(self) -> str:
        """Whose letter it is: the device's, or else the topic's, or else the address's."""
        device_in_id, _, _sequence = self.id.rpartition(":")
        return self.device or device_in_id or self.topic or self.sender
