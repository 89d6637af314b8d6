"""Keeps what the metrics need from a trace's records, one topic a module. `trace_data` combines the topics.

To read something new, add a field to the topic's class, and a method marked with `@reads` that fills it.

- Which observations count? `observations`. When did they arrive? `deliveries`. Who asked for them? `viewers`.
- Where were they on the way? `sightings`. Which copies were dropped or left? `copies`.
- What proves that acknowledged data was kept? `custody`.
- What did the store do? `storage`, `clients` and `roles`. Which worker ran which task? `job_attempts`.
- What was sent? `traffic`, `flows`, `job_traffic` and `volumes`; on radios: `access` and `reception`.
- How busy were the devices? `usage_series`, `energy` and `sleep`.
- What failed? `faults`. What did a user's programs read and print? `programs`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

from topologies.manifest import Manifest
from topologies.schedule import RunSchedule
from underlay.tracing.trace import Record

_Method = TypeVar("_Method", bound=Callable[[Any, Record], None])


@dataclass(repr=False)
class Topic:
    """The base class of the topics, with the state that they share."""

    manifest: Manifest
    schedule: RunSchedule
    counting: bool = False
    """Becomes true at the first counted observation. The traffic until then is set-up."""

    def __post_init__(self) -> None:
        self._sinks = self.manifest.sinks
        self._storage_hosts = {device.name for device in self.manifest.devices if device.role == "storage"}


def reads(*events: str) -> Callable[[_Method], _Method]:
    """Mark a method that gets each record of these events, in the order of the trace.

    Several methods may read one event. They must not depend on which of them is called first.
    """

    def mark(method: _Method) -> _Method:
        vars(method)["events"] = events
        return method

    return mark


def handlers(*readers: object) -> dict[str, list[Callable[[Record], None]]]:
    """The marked methods of these objects, by event."""
    by_event: dict[str, list[Callable[[Record], None]]] = {}
    for reader in readers:
        # Base classes come first, so that a subclass's method replaces the one that it overrides.
        members: dict[str, Any] = {}
        for base in reversed(type(reader).__mro__):
            members.update(vars(base))
        for name, method in members.items():
            for event in getattr(method, "events", ()):
                by_event.setdefault(event, []).append(getattr(reader, name))
    return by_event
