"""What a replay shows. All times are the run's global seconds."""

from __future__ import annotations

from typing import Literal

import msgspec

from topologies.manifest import Manifest
from topologies.metrics.records.roles import Role
from topologies.metrics.summary import Summary
from underlay.diagnostics import Diagnostic
from underlay.node import Address, device_of


class Transmission(msgspec.Struct, gc=False):
    """One message, and what became of it."""

    t_s: float
    sender: Address
    to: Address
    """`*/node` for a broadcast."""
    message: str
    """The name of its class."""
    size_bytes: int | None
    fields: dict[str, str]
    carried: tuple[str, ...]
    """The observations that it contains, whole or in part."""
    observations: tuple[str, ...]
    """The observations that it contains or names, and those of the request that it answers."""
    keys: tuple[str, ...]
    arrivals: list[tuple[str, float]] | None
    """Devices and times. Empty if it never arrived, and None if arrivals could not be recorded."""

    @property
    def source(self) -> str:
        return device_of(self.sender)

    @property
    def target(self) -> str:
        return device_of(self.to)

    @property
    def devices(self) -> tuple[str, ...]:
        """The sending device, followed by the receivers."""
        receivers = [self.target]
        if self.target == "*":  # a broadcast
            receivers = [device for device, _ in self.arrivals or ()]
        return tuple(dict.fromkeys((self.source, *receivers)))


class Step(msgspec.Struct, frozen=True, gc=False):
    """Something that happened on a device, or a fault."""

    t_s: float
    kind: Literal["fault", "repair", "office", "made", "delivered", "stored", "dropped", "woke", "slept"]
    devices: tuple[str, ...]
    text: str
    observations: tuple[str, ...] = ()
    until_s: float | None = None
    """When a fault ended, or the run did."""


class Term(msgspec.Struct):
    """The time in which a device acted as the leader or primary of a group."""

    group: str
    device: str
    ballot: str
    start_s: float
    end_s: float


class Write(msgspec.Struct, gc=False):
    """A gateway's write of one key, from its first attempt to its confirmation."""

    key: str
    observation: str | None
    called_s: float
    confirmed_s: float | None = None


class Election(msgspec.Struct, frozen=True):
    """How a term began."""

    number: int
    """Counts the elections of all groups from 1."""
    term: Term
    start_s: float
    end_s: float
    """From the loss of the previous leader until the writes that waited were confirmed and stored."""
    waiting: tuple[Write, ...]
    """The group's writes that were not yet confirmed when the term began, the oldest first."""
    called_s: float | None = None
    """When the winner first asked for votes in its ballot. None without Paxos messages."""
    voters: tuple[str, ...] = ()
    """The other devices whose promises elected it."""
    sentences: tuple[str, ...] = ()


class Episode(msgspec.Struct, frozen=True):
    """A change of the store, or a job."""

    title: Literal["Move", "Job"]
    text: str
    start_s: float
    end_s: float
    groups: tuple[str, ...] = ()
    """The nodes of the store's groups."""
    new_hosts: tuple[str, ...] = ()
    """The hosts that replace others."""
    job: str = ""


class Load(msgspec.Struct, frozen=True):
    """Bytes on air in each interval of `interval_s`."""

    interval_s: float
    links: dict[str, list[int]]
    senders: dict[str, list[int]]
    """By device, on shared channels."""


class Selection(msgspec.Struct, frozen=True):
    """What to follow. A message must meet all conditions."""

    observation: str | None = None
    key: str | None = None
    election: int | None = None
    device: str | None = None
    from_s: float | None = None
    to_s: float | None = None

    def __str__(self) -> str:
        """
        >>> str(Selection(observation="cam3:17", from_s=8.0))
        'observation cam3:17, from 8 s'
        """
        subjects = {
            "observation": self.observation,
            "key": self.key,
            "election": self.election,
            "device": self.device,
        }
        times = {"from": self.from_s, "to": self.to_s}
        parts = [f"{name} {value}" for name, value in subjects.items() if value is not None]
        parts += [f"{name} {t_s:.10g} s" for name, t_s in times.items() if t_s is not None]
        return ", ".join(parts)


class Transcript(msgspec.Struct, frozen=True, kw_only=True):
    """Messages and steps, with what the exports say about them."""

    selection: Selection
    source: str
    """A sentence that says where the messages come from."""
    diagnostics: tuple[Diagnostic, ...]
    """What is missing, and why."""
    entries: tuple[Transmission | Step, ...]
    """In order of time."""
    periods: tuple[tuple[float, float], ...]
    """The times for which `entries` is complete."""
    terms: tuple[Term, ...] = ()
    elections: tuple[Election, ...] = ()

    @property
    def messages(self) -> list[Transmission]:
        return [entry for entry in self.entries if isinstance(entry, Transmission)]

    @property
    def title(self) -> str:
        raise NotImplementedError

    @property
    def devices(self) -> list[str]:
        raise NotImplementedError

    @property
    def noted_device(self) -> str:
        """The device at which a diagram shows notes."""
        return self.devices[0]


class Story(Transcript, frozen=True, kw_only=True):
    """A run, or the selected part of it."""

    manifest: Manifest
    summary: Summary
    abridged: bool
    """Whether entries that the selection asks for are left out."""
    load: Load
    window: tuple[float, float]
    """The time that the page covers."""
    awake: dict[str, list[tuple[float, float]]]
    """When each sleeping device was awake in that time."""
    episodes: tuple[Episode, ...] = ()
    roles: dict[str, list[Role]] = {}
    progress: dict[Address, list[tuple[float, int]]] = {}
    """By replica, each time at which it reported another position in its log."""

    @property
    def devices(self) -> list[str]:
        return [device.name for device in self.manifest.devices]

    @property
    def noted_device(self) -> str:
        return self.manifest.sink

    @property
    def title(self) -> str:
        manifest = self.manifest
        return (
            f"{manifest.heading} · {manifest.architecture} · {manifest.chosen.fabric} · seed {manifest.seed}"
        )
