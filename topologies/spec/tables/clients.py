"""The tables `[[client]]` and `[[change]]` (docs/failures/clients.md)."""

from typing import Annotated, Literal

import msgspec

from kv.limits import VALUE_BYTES_MAX
from topologies.spec.values import Globs, Ratio, Seconds, Table

ZIPF_EXPONENT = 0.99
OUTSTANDING_MAX = 100
ChangeKind = Literal["join", "leave", "replace", "switch-on"]


class ClientSettings(Table, frozen=True, kw_only=True):
    """Clients that read and write keys of the storage tier. A call times out after `deadline_s`."""

    devices: Globs = "sink"
    """The devices on which the clients run, as names or patterns."""
    count: Annotated[int, msgspec.Meta(ge=1, le=1000)] = 1
    """Clients on each of these devices."""
    read_ratio: Ratio = 0.5
    """The share of the calls that are reads. The others are writes."""
    keys: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] = 1000
    """Number of keys, from `key:0` on, shared by all clients. A key is absent until it is written."""
    distribution: Literal["uniform", "zipf"] = "uniform"
    """How a call chooses its key: all equally often, or by Zipf's law."""
    zipf_exponent: Annotated[float, msgspec.Meta(ge=0, le=10)] | None = None
    """The k-th key is chosen in proportion to 1 / k ** exponent. Default: 0.99."""
    value_bytes: Annotated[int, msgspec.Meta(ge=8, le=VALUE_BYTES_MAX)] = 100
    """The size of each value that is written."""
    rate_per_s: Annotated[float, msgspec.Meta(ge=1e-6, le=1e5)] | None = None
    """Open loop: calls per second of each client, at random times and without waiting for replies."""
    outstanding_max: Annotated[int, msgspec.Meta(ge=1, le=1000)] | None = None
    """In an open loop, a client sheds new calls while this many are in flight. Default: 100."""
    think_s: Seconds | None = None
    """Closed loop: the think time between a reply and the next call. Default without a rate: 0."""
    read_from: Literal["leader", "any"] = "leader"
    """With `any`, the replicas of a group answer reads in turn, and may return stale values."""
    start_s: Seconds | None = None
    """When the clients start. Default: halfway through the warm-up."""
    stop_s: Seconds | None = None
    """When the clients stop. Default and maximum: the start of the cool-down."""


class ChangeSettings(Table, frozen=True, kw_only=True):
    """The store or the network grows or shrinks during the run. New hosts are numbered consecutively."""

    at_s: Seconds
    """When the change begins."""
    kind: ChangeKind
    """A replica group joins or leaves, a host is replaced, or devices are switched on."""
    group: str | None = None
    """The group that leaves, such as `g2`. For a join: one that has left. Default: a new group."""
    hosts: tuple[str, ...] | None = None
    """The existing or new hosts of a new group. Default: `storage.replicas` new hosts."""
    host: str | None = None
    """The host that a new one replaces. It may be dead or alive."""
    devices: Globs | None = None
    """The devices whose sensors and clients are switched on."""


class Change(msgspec.Struct, frozen=True):
    """A `[[change]]` with its defaults filled in."""

    table: int
    at_s: float
    kind: ChangeKind
    subject: str
    """The group, the old host, or the devices as the spec names them."""
    hosts: tuple[str, ...] = ()
    """The hosts of a new group, or the host that replaces the old one."""

    @property
    def label(self) -> str:
        """The change in words.

        >>> Change(0, 5.0, "replace", "store1", ("store4",)).label
        'store4 replaces store1'
        """
        if self.kind == "replace":
            return f"{self.hosts[0]} replaces {self.subject}"
        if self.kind == "switch-on":
            return f"{self.subject} switched on"
        return f"{self.subject} {self.kind}s"
