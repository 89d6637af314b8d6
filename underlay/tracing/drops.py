"""The trace's records of dropped observations: which ones, where and why.

A record is about one copy. Whether the observation is lost depends on who else holds it.
"""

from __future__ import annotations

from typing import Literal

from underlay.tracing.trace import Event

HopReason = Literal[
    "loss",
    "collision",
    "queue-full",
    "duty-cycle",
    "cut",
    "out-of-range",
    "corrupted",
    "nat",
    "window-barred",
]
DeviceReason = Literal[
    "down", "asleep", "no-route", "receive-buffer", "crash", "stream-reset", "message-fault"
]
NodeReason = Literal[
    "buffer-full", "evicted", "expired", "no-subscriber", "rejected", "discarded", "disk-lost"
]
DropReason = HopReason | DeviceReason | NodeReason
WaitingFor = Literal["link", "duty-cycle", "stream", "processor", "disk"]


class DropsRecorded(Event, frozen=True, tag="drops-recorded"):
    """The run records drops. Without this record, their absence proves nothing."""

    complete: bool
    """False on Mininet, where the network reports only the datagrams that the ether drops."""


class ObservationsDropped(Event, frozen=True, omit_defaults=True, tag="observations-dropped"):
    """The record's device dropped a copy of these observations, or it was lost on the hop to `peer`."""

    ids: tuple[str, ...]
    reason: DropReason
    """`duty-cycle`: the queue of a sender with a duty cycle was full. `down` and `asleep` describe `peer`, or
    without one the device. `crash`: the message was waiting in the device when that or its process stopped.
    `window-barred`: the sender's duty cycle kept it out of a class A receive window, and `peer` then slept.
    If a LoRaWAN gateway missed a frame, another that was down or cut off has the reason for which it would
    have missed the frame too, if there is one.
    """
    peer: str = ""
    """The receiving end of the hop."""
    link: str = ""
    """The hop's link or channel."""
    to: str = ""
    """The device for which this copy was meant, if it is known."""
    resent: bool = False
    """It was a TCP segment. TCP sends it again, so the drop only delays the observations."""
    count: int = 1
    """A fabric writes a drop at once, and all its repetitions later in one record."""
    last_s: float | None = None
    """The time of the last repetition, in such a record."""


class ObservationsInTransit(Event, frozen=True, omit_defaults=True, tag="observations-in-transit"):
    """When the simulation ended, a copy of these observations was waiting at the record's device."""

    ids: tuple[str, ...]
    waiting_for: WaitingFor
    """`link`: queued for the hop to `peer`, or crossing it. `stream`: TCP has not delivered it yet."""
    peer: str = ""
    link: str = ""
    to: str = ""
