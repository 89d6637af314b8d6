"""The name server's trace events."""

from __future__ import annotations

from underlay.tracing.trace import Event


class NameFound(Event, frozen=True, tag="name-found"):
    """A device registered, changed its records, or returned after its lease expired."""

    name: str
    holder: str
    """The device."""


class NameLost(Event, frozen=True, tag="name-lost"):
    """A device's lease expired and its records were removed."""

    name: str
    holder: str


class AnnouncementRefused(Event, frozen=True, tag="announcement-refused"):
    """An announcement was invalid."""

    sender: str
    reason: str
