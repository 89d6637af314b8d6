"""Holds one leased announcement per device and resolves name conflicts."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from gateway.experiments.dns.messages import Announce, check, labels_of

Labels = tuple[bytes, ...]
"""A lower-case name relative to the zone. The apex is `()`."""


class Entry(msgspec.Struct, frozen=True):
    """A device's announcement and lease."""

    device: str
    announced: Announce
    until_s: float
    since: int
    """The order of registration."""

    def names(self) -> Iterator[Labels]:
        """Yield every name at which the device has a record, possibly with repeats."""
        yield labels_of(self.announced.name)
        for alias in self.announced.aliases:
            yield labels_of(alias)
        for service in self.announced.services:
            yield labels_of(service.name)


class Registry:
    """The devices' entries, indexed by name."""

    def __init__(self) -> None:
        self.changes = 0
        """Counts additions and removals, but not renewals."""
        self._entries: dict[str, Entry] = {}
        self._at: dict[Labels, dict[str, None]] = {}
        """Devices with a record at that name."""
        self._beneath: dict[Labels, dict[str, None]] = {}
        """Devices with a record at that name or under it."""
        self._registrations = 0
        """Counts first registrations, which gives each its `Entry.since`."""

    def announce(self, device: str, announced: Announce, now: float) -> None:
        """Add, replace or renew the device's entry. Raises ValueError if it is invalid."""
        check(announced)
        previous = self._entries.get(device)
        if previous is not None and previous.until_s <= now:
            self._remove(previous)
            previous = None
        until_s = now + announced.lease_s
        if previous is not None and previous.announced == announced:
            self._entries[device] = msgspec.structs.replace(previous, until_s=until_s)
            return
        if previous is not None:
            since = previous.since
            self._remove(previous)
        else:
            self._registrations += 1
            since = self._registrations
        self._add(Entry(device, announced, until_s, since))

    def expire(self, now: float) -> tuple[Entry, ...]:
        """Remove and return the expired entries."""
        expired = tuple(entry for entry in self._entries.values() if entry.until_s <= now)
        for entry in expired:
            self._remove(entry)
        return expired

    def next_expiry_s(self) -> float | None:
        """Return when the next lease expires."""
        return min((entry.until_s for entry in self._entries.values()), default=None)

    def holder(self, name: Labels, now: float) -> Entry | None:
        """Return the entry that holds this host name."""
        entries = (self._entries[device] for device in self._at.get(name, ()))
        claims = (
            entry for entry in entries if entry.until_s > now and labels_of(entry.announced.name) == name
        )
        # Names ignore case, so two devices may claim one. The earlier registration wins.
        return min(claims, key=lambda entry: entry.since, default=None)

    def entry(self, device: str, now: float) -> Entry | None:
        """Return the device's entry, unless it has expired or another device holds its name."""
        entry = self._entries.get(device)
        if entry is None or entry.until_s <= now:
            return None
        holder = self.holder(labels_of(entry.announced.name), now)
        return entry if holder is entry else None

    def at(self, name: Labels, now: float) -> list[Entry]:
        """Return the active entries with a record at this name, in order of registration."""
        entries = (self.entry(device, now) for device in self._at.get(name, ()))
        return sorted(filter(None, entries), key=lambda entry: entry.since)

    def exists(self, name: Labels, now: float) -> bool:
        """Whether there is a record at that name or under it (RFC 8020)."""
        return any(self.entry(device, now) for device in self._beneath.get(name, ()))

    def _add(self, entry: Entry) -> None:
        self.changes += 1
        self._entries[entry.device] = entry
        for name in entry.names():
            self._at.setdefault(name, {})[entry.device] = None
            # Index the device under the name and under each parent of the name, except the apex.
            for n in range(len(name)):
                self._beneath.setdefault(name[n:], {})[entry.device] = None

    def _remove(self, entry: Entry) -> None:
        self.changes += 1
        del self._entries[entry.device]
        for name in entry.names():
            _forget(self._at, name, entry.device)
            for n in range(len(name)):
                _forget(self._beneath, name[n:], entry.device)


def _forget(index: dict[Labels, dict[str, None]], name: Labels, device: str) -> None:
    devices = index.get(name, {})
    devices.pop(device, None)
    if not devices:
        index.pop(name, None)
