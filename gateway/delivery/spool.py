"""The spool: a durable queue of acknowledged observations that have not reached their destination.

A sender deletes its copy when the gateway acknowledges. If the gateway first waited for the destination, an
outage there would fill the small queues of all senders. If it acknowledged from memory, a crash would lose
data. So it acknowledges from the spool, under one invariant: an entry is durable before its acknowledgement
is sent, and is deleted only when the destination has confirmed or rejected it. (A `drop-oldest` route gives
this up on purpose.) After a crash between the write and the deletion, `load` finds the entry and it is
written again, so every destination must tolerate repeats.

Each device has at most one batch in flight, taken from its oldest entries. With two, a retry of the first
could arrive after the second. Devices take turns, so one backlog cannot starve the others. A device that has
entries is in exactly one state: ready, throttled by a rate limit, or in flight.

An entry's route sets its priority, rate limit and overflow policy, but a device's order comes first. If cam1
has two temperatures queued before an urgent alarm, all three leave with the alarm's priority. Likewise, a
rate-limited entry blocks the device's later ones. The exception is an `URGENT` route: its entries queue as if
they came from another device, so they overtake.

Observations are in the node's store; only their metadata is in memory.
"""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Iterable, Iterator
from math import inf

import msgspec

from edge.observation import Observation
from gateway.delivery.device_queue import DeviceQueue, Entry, Queue
from gateway.delivery.routing.names import STORE, UNMATCHED
from gateway.delivery.routing.rate import TokenBucket
from gateway.delivery.routing.routes import URGENT, Route
from underlay.store import Store

OVER_SHARE = " has more waiting than its share"
"""The end of the refusal message for a device that uses too much of the spool."""
PREFIX, END = b"s:", b"s;"
"""The key range of all spools. A key continues with the destination, a colon, an 8-byte number and the route.
For a forwarded observation, a zero byte and a 1-byte hop count follow.
"""
NUMBER_BYTES = 8
RETRY_AFTER_S = 1.0
"""The retry delay given to a sender when the spool is full."""


class Bounds(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Limits on a spool and its batches."""

    bytes_max: int = 64 * 1024 * 1024
    entries_max: int = 200_000
    batch_max: int = 32
    """Observations of one device that are written together."""
    batch_bytes_max: int = 16 * 1024
    """An observation above this size forms a batch of its own."""
    room_bytes_min: int = 64 * 1024 * 1024
    """Refuse observations below this much free disk space. The default covers twice what the endpoints can
    receive between two disk checks, plus the records of deletions.
    """

    def shortage(self, room_bytes: float) -> str:
        """Return an error message if the free disk space is too low, or an empty string."""
        if room_bytes >= self.room_bytes_min:
            return ""
        return f"the disk has room for only {max(0, room_bytes) // 1_000_000:.0f} MB"


class Refusal(msgspec.Struct, frozen=True):
    """Why an observation cannot be spooled now."""

    reason: str
    retry_after_s: float = RETRY_AFTER_S
    others_fit: bool = False
    """The device exceeds its share while the other devices have ample space."""


class Spool:
    """The queue of the destination `name`. Methods write to the store in the calling handler.

    `routes` are the routes to that destination. Entries of any other route count as `unmatched`.
    """

    def __init__(self, bounds: Bounds | None = None, name: str = STORE, routes: Iterable[Route] = ()) -> None:
        self.bounds = bounds or Bounds()
        self._prefix = PREFIX + name.encode() + b":"
        self._plain = Route(to=name, name=UNMATCHED)
        """The policy for entries of unknown routes."""
        self._routes = {route.name: route for route in routes}
        if not self._routes:
            self._routes[UNMATCHED] = self._plain
        self._parts = _parts(route.priority for route in self._routes.values())
        """The fraction of the spool that each priority may fill."""
        self._smallest_fraction = min(self._parts.values())
        self._rates = {
            route.name: TokenBucket(route.rate_limit_per_s, route.rate_burst)
            for route in self._routes.values()
            if route.rate_limit_per_s is not None
        }
        self.size_bytes = 0
        self._backlogs: dict[str, DeviceQueue] = {}
        self._ready: defaultdict[int, Queue] = defaultdict(OrderedDict)
        """Devices that are ready to send a batch, by priority, in round-robin order."""
        self._throttled: dict[str, Queue] = {}
        """Devices whose first entry is blocked by a rate limit, by route."""
        self._pending: defaultdict[str, OrderedDict[bytes, Entry]] = defaultdict(OrderedDict)
        """Entries that are not in flight, by route and spool key, in arrival order."""
        self._waiting: defaultdict[str, int] = defaultdict(int)
        """The number of entries per route, including those in flight."""
        self._keys: dict[bytes, bytes] = {}
        """Maps storage keys to spool keys."""
        self._fingerprints: set[bytes] = set()
        self._number = 0

    def __len__(self) -> int:
        return len(self._fingerprints)

    def __iter__(self) -> Iterator[bytes]:
        """Iterate over the storage keys of the spooled observations."""
        return iter(self._keys)

    def __contains__(self, key: object) -> bool:
        return key in self._keys

    def holds(self, fingerprint: bytes) -> bool:
        """Whether an observation with this `exact_fingerprint` is spooled."""
        return fingerprint in self._fingerprints

    def find(self, store: Store, key: bytes) -> bytes | None:
        """Return the spooled observation with this storage key, if any."""
        spool_key = self._keys.get(key)
        return None if spool_key is None else store.get(spool_key)

    def load(self, store: Store, now: float) -> None:
        """Rebuild the queues after a restart."""
        # `;` follows `:` in ASCII, so this ends the range of keys with the prefix.
        end = self._prefix[:-1] + b";"
        for spool_key, data in list(store.scan(self._prefix, end)):
            rest = spool_key[len(self._prefix) :]
            self._number = int.from_bytes(rest[:NUMBER_BYTES], "big")
            suffix = rest[NUMBER_BYTES:]
            self._index(_entry(spool_key, suffix, Observation.decode(data), len(data), now))

    # -- admission

    def refusal(
        self,
        device: str,
        size_bytes: int,
        now: float,
        route: str = UNMATCHED,
        devices: int = 0,
        room_bytes: float = inf,
    ) -> Refusal | None:
        """Return why an observation cannot be added, or None if it can.

        A device may use as much space as remains free (A. Choudhury, E. Hahne: Dynamic Queue Length
        Thresholds for Shared-Memory Packet Switches, 1998). One flooding device leaves half of the spool
        free, and many equal devices fill nearly all of it. A `drop-oldest` route has its own limit instead.

        Args:
            devices: the number of known devices, including those with nothing spooled.
            room_bytes: the free disk space.
        """
        shortage = self.bounds.shortage(room_bytes)
        if shortage:
            return Refusal(shortage)
        policy = self._policy(route)
        if policy.overflow == "drop-oldest":
            can_make_room = self._entries_to_drop(policy, size_bytes) is not None
            return None if can_make_room else Refusal("the spool is full")
        route_limit = policy.spool_max_observations
        if route_limit is not None and len(self._pending.get(route, ())) >= route_limit:
            return Refusal(f"the route {route} has reached its limit of {route_limit} queued observations")
        if self._exceeds_limit(policy, self.size_bytes + size_bytes, len(self) + 1):
            return Refusal("the spool is full")
        refusal = self._share_refusal(device, devices)
        if refusal:
            return refusal
        if policy.overflow == "block" and route in self._rates:
            wait_s = self._rates[route].wait_s(now)
            if wait_s:
                return Refusal(
                    f"the route {route} is limited to {policy.rate_limit_per_s:g} per second", wait_s
                )
        return None

    def add(
        self,
        store: Store,
        observation: Observation,
        data: bytes,
        now: float,
        route: str = UNMATCHED,
        hops: int = 0,
        fingerprint: bytes = b"",
    ) -> tuple[Entry, ...]:
        """Spool an observation encoded as `data`. Return the entries dropped to make space.

        Pass the `fingerprint` if it is known, so that the payload is not hashed again.
        """
        policy = self._policy(route)
        dropped: tuple[Entry, ...] = ()
        if policy.overflow == "drop-oldest":
            dropped = self._entries_to_drop(policy, len(data)) or ()
        elif policy.overflow == "block" and route in self._rates:
            self._rates[route].take(now)
        for entry in dropped:
            self._drop(store, entry)
        self._number += 1
        suffix = route.encode()
        if hops:
            suffix += bytes([0, min(hops, 255)])
        spool_key = self._prefix + self._number.to_bytes(NUMBER_BYTES, "big") + suffix
        store.put(spool_key, data)
        self._index(_entry(spool_key, suffix, observation, len(data), now, fingerprint))
        return dropped

    def _share_refusal(self, device: str, devices: int) -> Refusal | None:
        """Refuse a device that uses more bytes or entries than remain free."""
        backlog = self._backlogs.get(device)
        if backlog is None:
            return None
        other_devices = max(devices, len(self._backlogs)) - 1
        for device_use, total_use, capacity in (
            (backlog.size_bytes, self.size_bytes, self.bounds.bytes_max),
            (len(backlog), len(self), self.bounds.entries_max),
        ):
            free = capacity - total_use
            if device_use > free:
                # The others have ample space if they use, on average, less than half of what is free.
                others_fit = 2 * (total_use - device_use) < free * other_devices
                return Refusal(device + OVER_SHARE, others_fit=others_fit)
        return None

    def _exceeds_limit(self, policy: Route, size_bytes: int, entries: int) -> bool:
        """Whether these totals exceed the limit for the route's priority."""
        fraction = self._parts.get(policy.priority, self._smallest_fraction)
        return size_bytes > self.bounds.bytes_max * fraction or entries > self.bounds.entries_max * fraction

    def _entries_to_drop(self, policy: Route, size_bytes: int) -> tuple[Entry, ...] | None:
        """Return the route's oldest entries to drop for a new one, or None if dropping all is not enough."""
        pending = self._pending[policy.name]
        route_limit = policy.spool_max_observations
        # At least this many must go, so that the route stays within its own limit with the new entry.
        drop_min = 0 if route_limit is None else len(pending) - route_limit + 1
        to_drop: list[Entry] = []
        freed_bytes = 0

        def fits() -> bool:
            total_bytes = self.size_bytes - freed_bytes + size_bytes
            return not self._exceeds_limit(policy, total_bytes, len(self) - len(to_drop) + 1)

        for entry in pending.values():
            if len(to_drop) >= drop_min and fits():
                break
            to_drop.append(entry)
            freed_bytes += entry.size_bytes
        return tuple(to_drop) if fits() else None

    # -- scheduling

    def batch(self, now: float) -> tuple[Entry, ...]:
        """Mark the next device's oldest entries as in flight and return them; empty if none is ready."""
        self._release(now)
        for priority in sorted(self._ready, reverse=True):
            ready = self._ready[priority]
            while ready:
                device = next(iter(ready))
                backlog = self._backlogs[device]
                entries = tuple(self._take_batch(backlog, now))
                if entries:
                    backlog.leave()
                    backlog.in_flight = len(entries)
                    for entry in entries:
                        del self._pending[entry.route][entry.spool_key]
                    return entries
                # The batch is empty, so a rate limit blocks the device's first entry.
                throttled = self._throttled.setdefault(backlog.first.route, OrderedDict())
                backlog.wait_in(throttled)
            del self._ready[priority]
        return ()

    def wait_s(self, now: float) -> float | None:
        """Return the time until a rate-limited device may send, or None if none is waiting."""
        waits = (self._rates[route].wait_s(now) for route, devices in self._throttled.items() if devices)
        return min(waits, default=None)

    def shrink_batch(self, device: str) -> Entry:
        """Shrink the device's in-flight batch to its first entry."""
        backlog = self._backlogs[device]
        first, *rest = backlog.batch()
        backlog.in_flight = 1
        # The other entries become pending again, at the front, and return their rate tokens.
        for entry in reversed(rest):
            pending = self._pending[entry.route]
            pending[entry.spool_key] = entry
            pending.move_to_end(entry.spool_key, last=False)
            if self._is_paced(entry.route):
                self._rates[entry.route].refund(1)
        return first

    def done(self, store: Store, device: str) -> None:
        """Delete the device's in-flight batch."""
        backlog = self._backlogs[device]
        for entry in backlog.batch():
            store.delete(entry.spool_key)
            self._forget(backlog, entry)
        backlog.in_flight = 0
        self._schedule(backlog)

    def _take_batch(self, backlog: DeviceQueue, now: float) -> Iterator[Entry]:
        """Yield the oldest entries that the batch limits and rate limits allow."""
        size_bytes = 0
        for number, entry in enumerate(backlog):
            size_bytes += entry.size_bytes
            exceeds_batch = number == self.bounds.batch_max or size_bytes > self.bounds.batch_bytes_max
            # The first entry is exempt from the batch limits, however large it is.
            if number > 0 and exceeds_batch:
                return
            if self._is_paced(entry.route) and not self._rates[entry.route].take(now):
                return
            yield entry

    def _release(self, now: float) -> None:
        """For each route with a token, move its longest-blocked device to the front."""
        for route, devices in self._throttled.items():
            if devices and self._rates[route].available(now):
                backlog = self._backlogs[next(iter(devices))]
                self._schedule(backlog)
                assert backlog.queue is not None
                backlog.queue.move_to_end(backlog.device, last=False)

    def _schedule(self, backlog: DeviceQueue) -> None:
        """Queue the device at its priority, or forget it if it has no entries."""
        if not len(backlog):
            backlog.leave()
            del self._backlogs[backlog.device]
            return
        ready = self._ready[backlog.priority]
        if backlog.queue is not ready:
            backlog.wait_in(ready)

    def oldest_s(self) -> float | None:
        """Return the arrival time of the oldest entry, if any."""
        return min((backlog.first.since_s for backlog in self._backlogs.values()), default=None)

    def entries(self) -> Iterator[Entry]:
        """Iterate over all entries, including those in flight."""
        for backlog in self._backlogs.values():
            yield from backlog

    def waiting(self) -> Iterable[str]:
        """Return the devices that have entries."""
        return self._backlogs.keys()

    def waiting_of(self, route: str) -> int:
        """Count a route's entries. `unmatched` includes those of removed routes."""
        return self._waiting.get(route, 0)

    def _policy(self, route: str) -> Route:
        return self._routes.get(route, self._plain)

    def _is_paced(self, route: str) -> bool:
        """Whether the route's rate limit applies to deliveries."""
        return route in self._rates and self._routes[route].overflow != "block"

    def _index(self, entry: Entry) -> None:
        if entry.route not in self._routes:
            entry = msgspec.structs.replace(entry, route=UNMATCHED)
        if self._policy(entry.route).priority == URGENT:
            entry = msgspec.structs.replace(entry, device=f"{entry.device} (urgent)")
        backlog = self._backlogs.get(entry.device)
        if backlog is None:
            backlog = self._backlogs[entry.device] = DeviceQueue(entry.device)
        backlog.add(entry, self._policy(entry.route).priority)
        self._pending[entry.route][entry.spool_key] = entry
        self._waiting[entry.route] += 1
        self._keys[entry.key] = entry.spool_key
        self._fingerprints.add(entry.fingerprint)
        self.size_bytes += entry.size_bytes
        if not backlog.in_flight and not self._is_throttled(backlog):
            self._schedule(backlog)

    def _drop(self, store: Store, entry: Entry) -> None:
        backlog = self._backlogs[entry.device]
        del self._pending[entry.route][entry.spool_key]
        store.delete(entry.spool_key)
        self._forget(backlog, entry)
        if not backlog.in_flight:  # its first entry may have changed
            self._schedule(backlog)

    def _forget(self, backlog: DeviceQueue, entry: Entry) -> None:
        backlog.remove(entry, self._policy(entry.route).priority)
        self._waiting[entry.route] -= 1
        self._fingerprints.discard(entry.fingerprint)
        if self._keys.get(entry.key) == entry.spool_key:  # a later one may have the same key
            del self._keys[entry.key]
        self.size_bytes -= entry.size_bytes

    def _is_throttled(self, backlog: DeviceQueue) -> bool:
        return any(backlog.queue is devices for devices in self._throttled.values())


def _parts(priorities: Iterable[int]) -> dict[int, float]:
    """Return the fraction of the spool that each of k priorities may fill: 1, 1 - 1/2k, 1 - 2/2k, ...

    >>> _parts([7, 0, 0])
    {0: 0.75, 7: 1.0}
    """
    ranked = sorted(dict.fromkeys(priorities))
    return {level: 0.5 + 0.5 * rank / len(ranked) for rank, level in enumerate(ranked, 1)}


def _entry(
    spool_key: bytes,
    suffix: bytes,
    observation: Observation,
    size_bytes: int,
    now: float,
    fingerprint: bytes = b"",
) -> Entry:
    route, _, hops = suffix.partition(b"\0")
    return Entry(
        spool_key=spool_key,
        device=observation.id.device,
        key=observation.key(),
        fingerprint=fingerprint or observation.exact_fingerprint(),
        id=str(observation.id),
        size_bytes=size_bytes,
        since_s=now,
        route=route.decode(),
        hops=int.from_bytes(hops, "big"),
    )
