"""Keeps the registry's latest observations in line with the storage tier.

The *tier* is the key-value store, and a *slot* is one partition of its keys. A *series* is the observations
of one device and kind. Its *ends* are its last key in the past, and its first and last keys in the future
(`gateway.storage.series.ends`).

A gateway needs this once if its disk is new, and regularly if others write or delete there: imports, other
gateways and retention. The cost follows the number of series, not their length, because only slots that have
changed are visited.

The tier does not say when an observation arrived. Take a device whose clock is two hours ahead, and which
then fails. For two hours, its readings pass from the future into the past one by one, and each looks as if it
had just arrived. So we remember which range of a series was in the future at the last visit, also on disk,
and do not take a key in that range for a new one.

A device whose readings have expired stays in the list, as a silent one. A deleted device must not. It has a
*tombstone* in its slot, which a gateway also finds if it was down at the time.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Container
from contextlib import suppress
from dataclasses import dataclass, field

import msgspec

from edge.observation import Observation
from gateway.devices.leader_watch import LeaderWatch
from gateway.devices.registry import LatestEntry, Registry
from gateway.messages import Latest
from gateway.observations.times import GatewayClock, future_begins_s
from gateway.storage.identity import says_the_same
from gateway.storage.large_observations import Manifest, stored_observation
from gateway.storage.script import ROUTE_BY_KEY, Script, SlotsMissing, run_script
from gateway.storage.series import DamagedBlock
from gateway.storage.series.ends import END_MS, OBSERVATION_KEY, Ends, Series, is_gap, next_keys, time_ms
from gateway.storage.series.reader import read_value
from gateway.storage.slots import WINDOW_SLOTS, count_slots
from kv.client import Client
from kv.messages import Status
from kv.slots import SLOTS, slot_of
from underlay.node import Address, Context, Timer
from underlay.store import prefix_end
from underlay.support.bounded import BoundedMap

RECOVER: Timer = "recover"
RETRY_S = 1.0
PAUSE_S_MIN, PAUSE_S_MAX = 3.0, 60.0
PAUSE_S_PER_SERIES = 0.02
"""A round that visited many series is followed by a longer pause, which limits the load on the store."""
FULL_ROUNDS = 20
"""All slots are visited this often, because deletions can hide new keys from a count."""
SERIES_MAX = 100_000
_COMPLETE = b"n:registry-complete"
"""Present once the registry includes what was stored before it began."""
_ENDS = b"n:ends:"
"""The key prefix for a series' saved `Ends`. They are saved if the old or new ends are in the future."""
_SUSPECT = b"n:suspect"
"""`LeaderWatch.suspect_groups`. The registry's values survive a restart, so the doubt about them must too."""
_TOMBSTONES = b"deleted:{"
_TOMBSTONE = re.compile(rb"deleted:\{([\w.-]+)\}:(\d+\.\d+)")

_SlotVersion = int | tuple[int, int, str]
"""A slot's number of keys. If the tier takes imports, also its last deletion and its group."""


def tombstone_key(device: str, deleted_s: float) -> bytes:
    return _TOMBSTONES + f"{device}}}:{deleted_s:f}".encode()


@dataclass
class _Round:
    """One search of the tier. Its findings are applied together at its end."""

    started_s: float
    future_ms: int
    leader_changes: int = 0
    """`LeaderWatch.changes` when the round began."""
    visited_series: int = 0
    found: list[tuple[Observation, bytes, int]] = field(default_factory=list)
    """The observations found, with their keys and sizes."""
    deleted: list[LatestEntry] = field(default_factory=list)
    tombstones: list[tuple[str, float]] = field(default_factory=list)
    """Devices, and when they were deleted."""
    changed: list[tuple[bytes, Ends, Ends]] = field(default_factory=list)
    """The prefixes of series, with their old and new ends."""
    waiting: list[Callable[[Context], None]] = field(default_factory=list)


class Recovery:
    """Searches the tier once in the life of a gateway's disk, or again and again if `follow`.

    `spooled` has the keys that are still on their way to the tier. If the tier `takes_imports`, an undo and a
    corrected import can change the value at a key, and leave the number of keys as it was. Such a tier may
    also have packed readings.
    """

    def __init__(
        self,
        client: Client[Context],
        registry: Registry,
        spooled: Container[bytes],
        *,
        follow: bool = False,
        takes_imports: bool = False,
    ) -> None:
        self._takes_imports = takes_imports
        self._client = client
        self._registry = registry
        self._spooled = spooled
        self._follow = follow
        self._clock = GatewayClock()
        self._slot_versions: dict[int, _SlotVersion] = {}
        """Each slot's version at its last visit."""
        self._ends = BoundedMap[bytes, Ends](SERIES_MAX)
        """The ends of each series at its last visit, by the series' prefix."""
        self._leaders = LeaderWatch()
        self._rounds = 0
        self._round = _Round(started_s=0.0, future_ms=END_MS)
        self._complete_s: float | None = None
        """When the last complete round began. Keys that it did not see are newer."""
        self._running = False
        self._waiting: list[Callable[[Context], None]] = []
        """Callbacks that wait for the next round."""

    def refresh(self, ctx: Context, then: Callable[[Context], None]) -> None:
        """Call `then` after a round that begins no earlier than now."""
        self._waiting.append(then)
        if not self._running:
            ctx.set_timer(RECOVER, 0.0)

    def on_status(self, ctx: Context, replica: Address, status: Status) -> None:
        """Search again if a replica's report casts doubt on what was read."""
        if not self._follow:
            return
        has_changed = self._leaders.on_status(replica, status)
        if has_changed and self._leaders.suspect_groups:
            ctx.store.put(_SUSPECT, msgspec.msgpack.encode(sorted(self._leaders.suspect_groups)))
        if has_changed and not self._running:
            ctx.set_timer(RECOVER, 0.0)

    def is_suspect(self, device: str) -> bool:
        """Whether the device's values may have been read from a replica that differs."""
        return self._leaders.is_suspect(self._client.directory.group_of(slot_of(device.encode())))

    @property
    def awaits_reports(self) -> bool:
        """Whether values from before the restart are hidden until the leaders have reported."""
        return self._leaders.awaits_reports

    def after_due_search(self, ctx: Context, then: Callable[[Context], None]) -> None:
        """Call `then` now, or after the next round if a leader has changed since the last complete one."""
        if self._leaders.needs_search or self._leaders.awaits_reports:
            self.refresh(ctx, then)
        else:
            then(ctx)

    def forget(self, device: str, deleted_s: float) -> None:
        """Act as if the device's tombstone had been found. Call after a `refresh`."""
        self._registry.forget(device, deleted_s)

    def run(self, ctx: Context) -> None:
        """Call at the start, and when the timer `RECOVER` fires."""
        if not self._follow and not self._waiting and ctx.store.get(_COMPLETE) is not None:
            return
        self._registry.update_clock(ctx.now, ctx.unix_now)
        expected_s = self._clock.unix_s(ctx.now)
        self._clock.update(ctx.now, ctx.unix_now)
        if self._rounds == 0:
            has_found_values = any(entry.is_found for entry in self._registry.entries())
            self._leaders.awaits_reports = self._follow and has_found_values
            suspect_groups = ctx.store.get(_SUSPECT)
            if suspect_groups is not None:
                self._leaders.restore(msgspec.msgpack.decode(suspect_groups, type=set[str]))
            for key, data in ctx.store.scan(_ENDS, prefix_end(_ENDS)):
                self._ends.put(key.removeprefix(_ENDS), msgspec.msgpack.decode(data, type=Ends))
        elif ctx.unix_now > future_begins_s(expected_s):
            self._start_over(ctx)
        self._rounds += 1
        leader_changes = self._leaders.changes
        if self._rounds % FULL_ROUNDS == 0 or leader_changes != self._round.leader_changes:
            self._slot_versions.clear()
        future_ms = int(min(future_begins_s(ctx.unix_now) * 1000, END_MS))
        self._round = _Round(
            started_s=ctx.now, future_ms=future_ms, leader_changes=leader_changes, waiting=self._waiting
        )
        self._running = True
        self._waiting = []
        run_script(ctx, self._client, self._search(), self._on_searched)

    def _start_over(self, ctx: Context) -> None:
        """Forget all earlier visits, because the gateway's clock has jumped forward.

        Readings that seemed to be in the future may have been dated correctly.
        """
        for key, _ in list(ctx.store.scan(_ENDS, prefix_end(_ENDS))):
            ctx.store.delete(key)
        self._ends.clear()
        self._slot_versions.clear()
        self._complete_s = None

    def _on_searched(self, ctx: Context, complete: bool | None) -> None:
        self._apply_findings(ctx)
        self._running = False
        if complete:
            had_suspects = bool(self._leaders.suspect_groups)
            self._leaders.on_searched(self._round.leader_changes)
            if had_suspects and not self._leaders.suspect_groups:
                ctx.store.delete(_SUSPECT)
        for then in self._round.waiting:
            then(ctx)
        if self._waiting or self._leaders.changes != self._round.leader_changes:
            ctx.set_timer(RECOVER, 0.0)
        elif not complete:
            ctx.set_timer(RECOVER, RETRY_S)
        elif self._follow:
            self._complete_s = self._round.started_s
            pause_s = PAUSE_S_PER_SERIES * self._round.visited_series
            ctx.set_timer(RECOVER, min(PAUSE_S_MAX, max(PAUSE_S_MIN, pause_s)))
        else:
            ctx.store.put(_COMPLETE, b"1")

    def _apply_findings(self, ctx: Context) -> None:
        new_future_keys = set()
        for prefix, old, new in self._round.changed:
            if new.last_future > max(old.last_past, old.last_future):
                new_future_keys.add(new.last_future)
            if old.last_future or new.last_future:
                ctx.store.put(_ENDS + prefix, msgspec.msgpack.encode(new))
            elif ctx.store.get(_ENDS + prefix) is not None:
                ctx.store.delete(_ENDS + prefix)
        for entry in self._round.deleted:
            self._registry.deleted(entry)
        for observation, key, size_bytes in self._round.found:
            # A new key in the future must have arrived after the last complete round began.
            absent_s = self._complete_s if key in new_future_keys else None
            self._registry.found(observation, key, ctx.now, ctx.unix_now, size_bytes, absent_s)
        for device, deleted_s in self._round.tombstones:
            self._registry.forget(device, deleted_s)

    def _search(self) -> Script[bool]:
        """Return True when all slots have been searched. Raises `CommandFailed`."""
        yield (b"EXISTS", b""), ROUTE_BY_KEY  # any read fills the client's directory
        entries = self._stored_entries()
        served_slots = 0
        for group in list(self._client.directory.groups):
            served_slots += yield from self._search_group(group, entries)
        for slot, slot_entries in entries.items():  # these slots are empty, or moving
            self._slot_versions.pop(slot, None)
            self._round.deleted += yield from self._missing(slot_entries)
        if served_slots != SLOTS:
            raise SlotsMissing
        return True

    def _search_group(self, group: str, entries: dict[int, list[LatestEntry]]) -> Script[int]:
        """Visit the changed slots, and return how many the group serves. Its slots leave `entries`."""
        served_slots = 0
        if self._takes_imports:
            served_slots, slots, counts, deletions = yield (b"BH.CHANGES",), group
            for slot, count, deletion in zip(slots, counts, deletions, strict=True):
                # A slot that moves before its visit looks empty, so its new group must count as a change.
                version = count, deletion, group
                yield from self._visit_if_changed(group, slot, version, entries.pop(slot, []))
            return int(served_slots)
        for first in range(0, SLOTS, WINDOW_SLOTS):
            command = b"BH.SLOTS", b"%d" % first, b"%d" % (first + WINDOW_SLOTS - 1)
            _, range_ends, slots, counts = yield command, group
            served_slots += count_slots(range_ends)
            for slot, count in zip(slots, counts, strict=True):
                yield from self._visit_if_changed(group, slot, count, entries.pop(slot, []))
        return served_slots

    def _visit_if_changed(
        self, group: str, slot: int, version: _SlotVersion, entries: list[LatestEntry]
    ) -> Script[None]:
        has_changed = self._slot_versions.get(slot) != version
        if has_changed or not all(entry.verified for entry in entries):
            yield from self._visit_slot(group, slot, entries)
            self._slot_versions[slot] = version

    def _stored_entries(self) -> dict[int, list[LatestEntry]]:
        """The registry's observations that have reached the tier, by slot."""
        entries: dict[int, list[LatestEntry]] = {}
        for entry in self._registry.entries():
            if entry.for_tier and entry.latest.key not in self._spooled:
                entries.setdefault(slot_of(entry.latest.key), []).append(entry)
        return entries

    def _visit_slot(self, group: str, slot: int, entries: list[LatestEntry]) -> Script[None]:
        missing = yield from self._missing(entries)
        visited: set[bytes] = set()
        packed_choices = (False, True) if self._takes_imports else (False,)
        for packed in packed_choices:
            after = b"obs:{"
            while keys := (yield from next_keys(group, slot, b"obs:{", after, 1, packed=packed)):
                after = keys[0]
                parts = OBSERVATION_KEY.match(after)
                if parts is None:  # users have keys there too
                    continue
                prefix = parts[1]
                if prefix not in visited:
                    visited.add(prefix)
                    series = Series(group, slot, prefix, has_blocks=self._takes_imports)
                    with suppress(DamagedBlock):  # reads of this series report it
                        yield from self._visit_series(series, missing)
                # Skip all other keys of this series.
                after = prefix + b"\xff"
        self._round.deleted += missing
        if self._takes_imports:
            yield from self._read_tombstones(group, slot)

    def _read_tombstones(self, group: str, slot: int) -> Script[None]:
        after = _TOMBSTONES
        while keys := (yield from next_keys(group, slot, _TOMBSTONES, after, 1)):
            after = keys[0]
            parts = _TOMBSTONE.fullmatch(after)
            if parts:
                device, deleted_s = parts.groups()
                self._round.tombstones.append((device.decode(), float(deleted_s)))

    def _visit_series(self, series: Series, missing: list[LatestEntry]) -> Script[None]:
        """Read the series' new ends, or both ends if the registry needs a latest observation."""
        device_and_kind = series.prefix.decode(errors="replace").removeprefix("obs:{")
        device, _, kind = device_and_kind.partition("}:")
        entry = self._registry.entry(device, kind.removesuffix(":"))
        has_latest = entry is not None and entry not in missing
        self._round.visited_series += 1
        old = self._ends.get(series.prefix, Ends())
        new = yield from series.ends(self._round.future_ms, old)
        past_key = new.last_past
        # A key from the range that was in the future is not a new arrival. Look before that range instead.
        if has_latest and past_key and old.first_future <= past_key <= old.last_future:
            past_key = yield from series.last_key(time_ms(old.first_future), old.last_past)
        for key in (past_key, new.last_future):
            is_known = has_latest and key in (old.last_past, old.last_future)
            if key and not is_known:
                value = yield from read_value(key, has_blocks=series.has_blocks)
                reading = None
                if is_gap(value):
                    first_ms = time_ms(old.last_past or entry.latest.key) if entry and has_latest else 0
                    reading = yield from series.reading_before(key, first_ms)
                self._take(*(reading or (key, value)))
        for key, value in (yield from series.rivals_of(past_key)).items():
            self._take(key, value)
        if new != old:
            self._ends.put(series.prefix, new)
            self._round.changed.append((series.prefix, old, new))

    def _take(self, key: bytes, value: bytes | None) -> None:
        """Add a stored value to the round's findings, if it is the observation that its key names."""
        manifest = Manifest.parse(value)
        observation = manifest.observation if manifest else stored_observation(value)
        if observation is None or not key.startswith(observation.key()):
            return
        size_bytes = len(observation.encode())
        if manifest:
            # The length of a long payload takes up to three more bytes in msgpack.
            length_bytes = 3 if manifest.payload_bytes >> 16 else 1
            size_bytes += manifest.payload_bytes + length_bytes
        self._round.found.append((observation, key, size_bytes))

    def _missing(self, entries: list[LatestEntry]) -> Script[list[LatestEntry]]:
        """Return the entries that the tier no longer has."""
        missing = []
        for entry in entries:
            try:
                entry.verified = yield from self._is_stored(entry.latest)
            except DamagedBlock:  # damage does not mean that the reading was deleted
                entry.verified = True
            if not entry.verified:
                missing.append(entry)
        return missing

    def _is_stored(self, latest: Latest) -> Script[bool]:
        if self._takes_imports and latest.payload:
            value = yield from read_value(latest.key, has_blocks=True)
            stored = stored_observation(value)
            return stored is not None and _has_payload(stored, latest.payload)
        exists = yield (b"EXISTS", latest.key), ROUTE_BY_KEY  # it may be a photograph, so it is not read
        if exists:
            return True
        if not self._takes_imports:
            return False
        packed_value = yield from read_value(latest.key, has_blocks=True)
        return packed_value is not None


def _has_payload(stored: Observation, payload: bytes) -> bool:
    if stored.payload == payload:
        return True
    return says_the_same(stored, msgspec.structs.replace(stored, payload=payload))
