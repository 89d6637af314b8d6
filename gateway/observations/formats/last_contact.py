"""Dates the changes that a bridge reports without hearing from the device, as Zigbee2MQTT does.

Many motion sensors never report the end of a motion. Zigbee2MQTT sends `occupancy: false` from its own timer,
with the `last_seen` of the motion. Such a change gets that time plus the delay between the two messages. Its
arrival would be wrong in a backlog, where it must stay before the next motion.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from gateway.observations.formats.reading import Reading
from underlay.support.bounded import BoundedMap

_SERIES_MAX = 10_000


class _Contact(NamedTuple):
    seen_s: float
    arrival_s: float
    """When the first message with this time arrived."""


class _Latest(NamedTuple):
    seen_s: float
    value: Any
    unix_s: float


class LastContacts:
    """The latest contact of each device that one endpoint has heard of."""

    def __init__(self) -> None:
        self._contacts = BoundedMap[str, _Contact](_SERIES_MAX)
        self._latest = BoundedMap[tuple[str, str], _Latest](_SERIES_MAX)

    def dated(self, reading: Reading, unix_now: float) -> Reading:
        """Return the reading with its true time. An unchanged value keeps its time, and so is a repeat."""
        seen_s = reading.unix_s
        if seen_s is None or not reading.is_dated_by_contact:
            return reading
        contact = self._contacts.get(reading.device)
        if contact is None or contact.seen_s != seen_s:
            contact = _Contact(seen_s, unix_now)
            self._contacts.put(reading.device, contact)
        delay_s = max(round(unix_now - contact.arrival_s, 3), 0.0)
        unix_s = seen_s + delay_s
        series = reading.device, reading.kind
        latest = self._latest.get(series)
        if latest and latest.seen_s == seen_s:
            unix_s = latest.unix_s if latest.value == reading.value else max(unix_s, latest.unix_s + 0.001)
        self._latest.put(series, _Latest(seen_s, reading.value, unix_s))
        return reading._replace(unix_s=unix_s)
