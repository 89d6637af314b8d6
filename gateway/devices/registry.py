"""Per-device counters and latest observations, in bounded memory.

The latest observation of a series is the one with the highest `t_event`. By that rule alone, one reading that
is dated ten hours ahead would stay the latest for ten hours. So a reading that was in the future when it
arrived ranks `SKEW_S_MAX` before its arrival. Any current reading beats it, and a device whose clock is
always ahead still shows what it sent last. Likewise, a reading is never younger than its arrival.

The latest observations can also be kept in the device's store, under `l:<device>/<kind>`. They are written
in the handler that spools the observation, so the two are durable together.

`now` is always the monotonic clock. Results and saved rows use gateway time (`gateway.observations.times`).
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from math import inf

import msgspec
from msgspec.structs import replace

from edge.intervals import Intervals
from edge.observation import Observation, ObservationId
from gateway.delivery.reading_values import payload_text
from gateway.devices.problems import Problems
from gateway.devices.values import has_value, summarize, value_of
from gateway.messages import DeviceProblem, DeviceState, Latest
from gateway.observations.formats.full_kinds import noted_full_name
from gateway.observations.readings import GAP_PAYLOAD
from gateway.observations.times import (
    SKEW_S_MAX,
    UNIX_S_MIN,
    GatewayClock,
    Moment,
    future_begins_s,
    on_gateway_clock,
)
from gateway.observations.validation import NAME, UNNUMBERED_MIN
from gateway.storage.import_records.tables import REMAINDER_KIND
from underlay.store import Store, prefix_end
from underlay.support.bounded import BoundedMap

GAPS_MAX = 1000
DEVICES_MAX = 10_000
KINDS_MAX = 64
"""Per device."""
_OMITTED_KINDS_MAX = 1000
"""How many further kinds of a device are counted."""
PAYLOAD_BYTES_MAX = 1024
"""Larger payloads are not cached."""
PREFIX = b"l:"
_NO_VALUE = "the sensor reports a failed reading, such as nan or null"
_ROUNDING_S = 2e-5
"""Times closer than this are the same instant. A live reading takes longer from a port to the gateway."""
_UNKNOWN_S = 0.0
"""The rank and date of a future-dated observation whose arrival is unknown. It sorts before real times."""


@dataclass(eq=False)
class LatestEntry:
    """The latest observation of one series."""

    device: str
    latest: Latest
    arrival: Moment
    for_tier: bool
    """Whether it was routed to the storage tier. If so, it is only valid until it is deleted there."""
    verified: bool = False
    """Whether `gateway.devices.recovery` has seen it in the tier."""
    is_found: bool = False
    """Whether it is only known from the tier."""


class _Saved(msgspec.Struct, array_like=True):
    latest: Latest
    newest_s: float
    """When the device's newest observation of any kind was generated."""
    for_tier: bool | None = None
    """None in rows that release 0.3.0 saved."""
    is_found: bool = False
    direct_s: tuple[float, float] | None = None
    """The record's `direct_heard` and `direct_newest`, if it has them. Release 0.3.0 did not save it."""
    reading_s: float | None = None
    """The record's `last_reading`. Releases up to 0.10.0 did not save it."""


class _DeviceRecord:
    def __init__(self, last_heard: Moment) -> None:
        self.numbers = Intervals()
        self.kept = self.duplicates = self.dead_letters = self.reused_numbers = self.readings = 0
        self.last_reading: Moment | None = None
        """The arrival of the last observation that had a value."""
        self.last_heard = last_heard
        self.newest: Moment | None = None
        self.direct_heard: Moment | None = None
        self.direct_newest: Moment | None = None
        """Like `last_heard` and `newest`, but only for what the device has sent to this gateway."""
        self.entries: dict[str, LatestEntry] = {}
        """By kind."""
        self.omitted_kinds: set[str] = set()


class Registry:
    """The known devices. Their counters begin when the gateway starts."""

    def __init__(self) -> None:
        self._devices: OrderedDict[str, _DeviceRecord] = OrderedDict()
        """Least recently seen first."""
        self.problems = Problems()
        self._deleted_s = BoundedMap[str, float](DEVICES_MAX)
        """When each device was deleted. After a restart, `recovery` finds that in the tier again."""
        self._store: Store | None = None
        self._clock = GatewayClock()
        self._unsaved: dict[tuple[str, str], None] | None = None
        """Within `batch`: the device and kind of each series that has changed."""

    def __contains__(self, device: str) -> bool:
        return device in self._devices

    def __len__(self) -> int:
        return len(self._devices)

    def update_clock(self, now: float, unix_now: float) -> None:
        """Call before the other methods. Corrects the saved dates if the machine's clock was set."""
        if self._clock.update(now, unix_now):
            for entry in self.entries():
                self._save(entry)

    def load(self, store: Store, now: float, *, all_for_tier: bool = False) -> None:
        """Restore the latest observations from a store, and keep them there from now on.

        `all_for_tier` says that every route leads to the storage tier.
        """
        self._store = store
        self.problems.load(store)
        rows = [
            msgspec.msgpack.decode(data, type=_Saved) for _, data in store.scan(PREFIX, prefix_end(PREFIX))
        ]
        for row in sorted(rows, key=lambda row: row.latest.t_kept):
            self._restore(row, now, all_for_tier=all_for_tier)

    @contextmanager
    def batch(self) -> Iterator[None]:
        """Save each series once at the end, instead of after every observation. Use it within one handler."""
        unsaved = self._unsaved = {}
        try:
            yield
        finally:
            self._unsaved = None
        for device, kind in unsaved:
            entry = self.entry(device, kind)
            if entry is not None:  # otherwise its device was evicted
                self._save(entry)

    def kept(
        self, observation: Observation, size_bytes: int, now: float, made_s: float, *, for_tier: bool = False
    ) -> bool:
        """Count a new observation, made at `made_s` on the monotonic clock. True if it reuses a number."""
        is_valid = has_value(observation)
        if not is_valid:
            self._note_failure(observation, now)
        if observation.payload == GAP_PAYLOAD:  # a hub sends it for a dead device, so it is no sign of life
            return False
        device, sequence = observation.id.device, observation.id.sequence
        arrival = Moment(now)
        record = self._heard(device, arrival)
        record.kept += 1
        if is_valid:
            self._note_reading(record, observation, now, is_news=not self._is_backlog(observation))
        reused = sequence < UNNUMBERED_MIN and sequence in record.numbers
        if reused:
            record.reused_numbers += 1
        record.numbers.add(sequence)
        record.numbers.drop_lowest(GAPS_MAX)
        if now - made_s <= SKEW_S_MAX:
            generated_at = Moment(min(now, made_s))
        else:  # it is old, unless it turns out that our clock is ahead
            generated_at = Moment(now, self._clock.gateway_s(made_s))
        record.newest = self._later(record.newest, generated_at)
        record.direct_newest = self._later(record.direct_newest, generated_at)
        latest = _latest(observation, observation.key(), size_bytes)
        entry = LatestEntry(device, latest, arrival, for_tier)
        previous = record.entries.get(observation.kind)
        if previous and self._rank(previous) == self._rank(entry):
            # After a restart, `t_gen` counts from the start again. The store must not undo this arrival.
            entry.latest = replace(latest, t_gen=max(latest.t_gen, previous.latest.t_gen))
        if previous is None or self._rank(previous) <= self._rank(entry):
            self._put(entry)
        elif latest.full_kind and not previous.latest.full_kind:
            previous.latest = previous.latest.with_full_kind_of(latest)
            self._save(previous)
        return reused

    def found(
        self,
        observation: Observation,
        key: bytes,
        now: float,
        unix_now: float,
        size_bytes: int,
        absent_s: float | None = None,
    ) -> None:
        """Add an observation that was found in the storage tier at `key`.

        Its arrival time is unknown, and is estimated from its own timestamps. If those are in the future, the
        estimate is `absent_s`: a recent monotonic time at which the tier did not have the observation.
        """
        if observation.kind == REMAINDER_KIND:
            return
        # A gap record never replaces a reading. It only lists a series that would otherwise be unknown.
        if observation.payload == GAP_PAYLOAD and self.entry(observation.id.device, observation.kind):
            return
        self.update_clock(now, unix_now)
        device = observation.id.device
        latest = _latest(observation, key, size_bytes)
        future_s = future_begins_s(unix_now)
        if observation.t_event <= future_s:
            t_gen = observation.t_gen if observation.t_gen <= future_s else observation.t_event
            made_s = on_gateway_clock(t_gen, now, unix_now)
            # A recent timestamp means that the device's clock agrees with ours, even if both are wrong.
            is_recent = now - SKEW_S_MAX <= made_s <= now
            learned_s = made_s if is_recent else now
            arrival = Moment(learned_s, self._clock.gateway_s(made_s))
        elif UNIX_S_MIN <= observation.t_gen <= future_s:
            # Only the event's time is in the future, so the time of generation is still usable.
            arrival = Moment(min(now, on_gateway_clock(observation.t_gen, now, unix_now)))
        elif absent_s is not None:
            arrival = Moment(absent_s)
        else:
            arrival = Moment(now, _UNKNOWN_S)
            latest = replace(latest, t_rank=_UNKNOWN_S)
        if device in self._devices or len(self._devices) < DEVICES_MAX:
            self._add_found(LatestEntry(device, latest, arrival, for_tier=True, is_found=True))

    def moved(self, observation: Observation, key: bytes) -> None:
        """Record that the observation was stored under the alternate key `key`."""
        entry = self.entry(observation.id.device, observation.kind)
        if entry is None or entry.latest.t_event != observation.t_event:
            return
        if entry.latest.key.startswith(observation.key()):
            entry.latest = replace(entry.latest, key=key)
            self._save(entry)

    def deleted(self, entry: LatestEntry) -> None:
        """Remove an entry whose observation the tier no longer has.

        A device that has sent to this gateway stays listed, so that its silence remains visible. A device
        that is only known from the tier, as after an import, is removed with its last entry.
        """
        if self.entry(entry.device, entry.latest.kind) is not entry:
            return
        record = self._devices[entry.device]
        del record.entries[entry.latest.kind]
        if self._store is not None:
            self._store.delete(_key(entry))
        arrivals = [other.arrival for other in record.entries.values() if other.is_found]
        if not record.entries:
            record.omitted_kinds.clear()
        if record.direct_heard is None and not arrivals:
            del self._devices[entry.device]
        elif entry.is_found:
            # The device's times may have come from this entry, so compute them again from what remains.
            heard_moments = [moment for moment in (record.direct_heard, *arrivals) if moment]
            generated_moments = [moment for moment in (record.direct_newest, *arrivals) if moment]
            record.last_heard = max(heard_moments, key=self._clock.date_s)
            record.newest = max(generated_moments, key=self._clock.date_s, default=None)
            for other in record.entries.values():
                self._save(other)

    def senders(self) -> list[str]:
        """Return the devices that have a latest observation that arrived live.

        Release 0.3.0 did not save `is_found`. Its imported readings are recognised by `t_kept == t_gen`.
        """
        live = (
            entry.device
            for entry in self.entries()
            if not entry.is_found and abs(entry.latest.t_kept - entry.latest.t_gen) > _ROUNDING_S
        )
        return list(dict.fromkeys(live))

    def forget(self, device: str, before_s: float) -> None:
        """Remove a deleted device, unless the tier has its readings or it was heard after `before_s`."""
        self._deleted_s.put(device, max(before_s, self._deleted_s.get(device, before_s)))
        for problem in self.problems.of(device):
            if problem.at <= before_s:
                self.problems.end(device, problem.kind)
        record = self._devices.get(device)
        if record is None or any(entry.for_tier for entry in record.entries.values()):
            return
        if self._clock.date_s(record.last_heard) <= before_s:
            self._remove(device)

    def repeated(self, observation: Observation, now: float) -> None:
        """Count a duplicate."""
        if observation.payload == GAP_PAYLOAD:
            return
        record = self._heard(observation.id.device, Moment(now))
        record.duplicates += 1
        if has_value(observation):
            self._note_reading(record, observation, now, is_news=False)

    def unjudged(self, observation: Observation, now: float, reason: str) -> None:
        """Record that an alert cannot judge a reading, unless it is only part of a backlog."""
        if self._is_backlog(observation):
            return
        problem = DeviceProblem(
            "no-value",
            observation.kind,
            self._clock.gateway_s(now),
            reason,
            message=payload_text(observation.payload)
            if len(observation.payload) <= PAYLOAD_BYTES_MAX
            else "",
            reading_id=str(observation.id),
        )
        self.problems.add(observation.id.device, problem)

    def skipped_null(self, null: Observation, now: float) -> bool:
        """Count a null as a failed reading if its series' latest value is a number. True if it counts."""
        previous = self.entry(null.id.device, null.kind)
        if previous is None or type(value_of(previous.latest).value) not in (int, float):
            return False
        return self._note_failure(null, now)

    def add_problem(self, device: str, problem: DeviceProblem) -> None:
        """Record a problem, unless the name is invalid. The device is listed while it has one."""
        if not NAME.match(device):
            return
        earlier = self.problems.get(device, problem.kind)
        record = self._devices.get(device)
        reading_s = self._reading_s(record) if record else None
        if earlier and reading_s is not None:
            problem = replace(problem, is_repeated=earlier.is_repeated or earlier.at < reading_s)
        self.problems.add(device, problem)

    def refused(self, device: str, now: float) -> None:
        """Count a dead letter, unless the device name is invalid."""
        if not NAME.match(device):
            return
        if device in self._devices or len(self._devices) < DEVICES_MAX:
            self._heard(device, Moment(now)).dead_letters += 1

    def is_gone(self, device: str, since_s: float, now: float, recent_s: float) -> bool:
        """Whether a device was deleted since this gateway time, or has left the list without any reading."""
        if since_s <= self._deleted_s.get(device, -inf):
            return True
        record = self._devices.get(device)
        has_readings = record is not None and bool(record.entries or record.last_reading)
        return not has_readings and self._clock.gateway_s(now) - since_s >= recent_s

    def entry(self, device: str, kind: str) -> LatestEntry | None:
        """Return the latest observation of a series."""
        record = self._devices.get(device)
        return record.entries.get(kind) if record else None

    def entries(self) -> list[LatestEntry]:
        """Return the latest observation of every series."""
        return [entry for record in self._devices.values() for entry in record.entries.values()]

    def states(
        self, now: float, is_suspect: Callable[[str], bool] = lambda device: False
    ) -> tuple[DeviceState, ...]:
        """Return all devices, sorted by name. A suspect one lacks the values that were found in the tier."""
        states = []
        for name in sorted({*self._devices, *self.problems}):
            record = self._devices.get(name)
            if record is None:  # None of its messages has been accepted.
                record = _DeviceRecord(Moment(now, self.problems.of(name)[0].at))
            states.append(self._state_of(name, record, now, hide_found=is_suspect(name)))
        return tuple(states)

    def _note_reading(
        self, record: _DeviceRecord, observation: Observation, now: float, *, is_news: bool
    ) -> None:
        record.readings += 1
        record.last_reading = Moment(now)
        device = observation.id.device
        self.problems.end(device, "")
        # Alerts ignore retries and late readings, so these do not show that an alert can judge again.
        if is_news or not self.problems.is_unjudged(device, observation.kind):
            self.problems.end(device, observation.kind)

    def _is_backlog(self, observation: Observation) -> bool:
        previous = self.entry(observation.id.device, observation.kind)
        return previous is not None and observation.t_event < self._rank(previous)[0]

    def _note_failure(self, observation: Observation, now: float) -> bool:
        """Record an observation without a value as a problem. False if it is only part of a backlog."""
        if self._is_backlog(observation):
            return False
        at = self._clock.gateway_s(now)
        problem = DeviceProblem("no-value", observation.kind, at, _NO_VALUE)
        self.problems.add(observation.id.device, problem)
        return True

    def _state_of(self, name: str, record: _DeviceRecord, now: float, *, hide_found: bool) -> DeviceState:
        entries = [record.entries[kind] for kind in sorted(record.entries)]
        if hide_found:
            entries = [entry for entry in entries if not entry.is_found]
        return DeviceState(
            name=name,
            kept=record.kept,
            duplicates=record.duplicates,
            dead_letters=record.dead_letters,
            last_heard=self._clock.date_s(record.last_heard),
            age_s=self._clock.gateway_s(now) - self._newest_s(record),
            latest=tuple(self._dated(entry) for entry in entries),
            reused_numbers=record.reused_numbers,
            readings=record.readings,
            last_reading=self._reading_s(record),
            kinds_omitted=len(record.omitted_kinds),
            problems=self.problems.of(name),
            now=self._clock.gateway_s(now),
        )

    def _restore(self, row: _Saved, now: float, *, all_for_tier: bool) -> None:
        """Add a saved row to its device's record."""
        latest = row.latest
        newest_s = row.newest_s
        # Release 0.3.0 saved dates in the future as they came.
        rank_s, _ = latest.rank
        if latest.t_kept >= UNIX_S_MIN and rank_s > future_begins_s(self._clock.unix_s(now)):
            latest = replace(latest, t_rank=latest.t_kept - SKEW_S_MAX)
        if newest_s > self._clock.gateway_s(now):
            newest_s = latest.t_kept

        device = ObservationId.parse(latest.id).device
        arrival = Moment(now, latest.t_kept)
        record = self._record(device, arrival)
        has_sent_directly = row.direct_s is not None or not row.is_found
        if has_sent_directly:
            heard_s, made_s = row.direct_s or (latest.t_kept, newest_s)
            record.direct_heard = self._later(record.direct_heard, Moment(now, heard_s))
            record.direct_newest = self._later(record.direct_newest, Moment(now, made_s))
        record.newest = self._later(record.newest, Moment(now, newest_s))
        if row.reading_s is not None:
            record.last_reading = self._later(record.last_reading, Moment(now, row.reading_s))
        elif latest.has_value:
            record.last_reading = self._later(record.last_reading, arrival)

        for_tier = all_for_tier if row.for_tier is None else row.for_tier
        entry = LatestEntry(device, latest, arrival, for_tier, is_found=row.is_found)
        record.entries[latest.kind] = entry
        # Write the row back if loading has corrected one of its dates.
        if self._dated(entry) != row.latest or newest_s != row.newest_s:
            self._save(entry)

    def _add_found(self, entry: LatestEntry) -> None:
        record = self._devices.get(entry.device) or self._record(entry.device, entry.arrival)
        previous = record.entries.get(entry.latest.kind)
        if previous and previous.latest.key == entry.latest.key and previous.latest.t_rank != _UNKNOWN_S:
            # Its arrival is already known, and the estimate would be worse.
            if not previous.for_tier:
                previous.for_tier = True
                self._save(previous)
        elif previous is None or self._is_found_later(entry, previous):
            record.last_heard = self._later(record.last_heard, entry.arrival)
            record.newest = self._later(record.newest, entry.arrival)
            if entry.latest.has_value:
                record.last_reading = self._later(record.last_reading, entry.arrival)
            self._put(entry)

    def _is_found_later(self, found: LatestEntry, previous: LatestEntry) -> bool:
        """Of two readings with one time, the later has the higher `t_gen` (`gateway.observations.returns`).

        Otherwise the keys order them, as they do an import's rows: the first to be stored has the lowest.
        """
        if self._rank(previous) != self._rank(found):
            return self._rank(previous) < self._rank(found)
        if previous.latest.t_gen != found.latest.t_gen:
            return previous.latest.t_gen < found.latest.t_gen
        return previous.is_found and previous.latest.key < found.latest.key

    def _rank(self, entry: LatestEntry) -> tuple[float, float]:
        learned_s = self._clock.unix_s(entry.arrival.learned_s)
        rank_s, t_event = entry.latest.rank
        # A reading that was in the future when it arrived ranks just before its arrival.
        if rank_s > future_begins_s(learned_s):
            rank_s = learned_s - SKEW_S_MAX
        return rank_s, t_event

    def _dated(self, entry: LatestEntry) -> Latest:
        """Return the entry's observation, with its arrival time and rank according to the current clock."""
        rank_s, t_event = self._rank(entry)
        t_rank = None if rank_s == t_event else rank_s
        return replace(entry.latest, t_kept=self._clock.date_s(entry.arrival), t_rank=t_rank)

    def _later(self, first: Moment | None, second: Moment) -> Moment:
        if first is None or self._clock.date_s(second) > self._clock.date_s(first):
            return second
        return first

    def _newest_s(self, record: _DeviceRecord) -> float:
        if record.newest is None:
            return _UNKNOWN_S
        return self._clock.date_s(record.newest)

    def _reading_s(self, record: _DeviceRecord) -> float | None:
        if record.last_reading is None:
            return None
        return self._clock.date_s(record.last_reading)

    def _put(self, entry: LatestEntry) -> None:
        record = self._devices[entry.device]
        entries = record.entries
        if entry.latest.kind in entries:
            entry.latest = entry.latest.with_full_kind_of(entries[entry.latest.kind].latest)
        if entry.latest.kind in entries or len(entries) < KINDS_MAX:
            entries[entry.latest.kind] = entry
            record.omitted_kinds.discard(entry.latest.kind)
            self._save(entry)
        elif len(record.omitted_kinds) < _OMITTED_KINDS_MAX:
            record.omitted_kinds.add(entry.latest.kind)

    def _save(self, entry: LatestEntry) -> None:
        if self._unsaved is not None:
            self._unsaved[entry.device, entry.latest.kind] = None
        elif self._store is not None:
            record = self._devices[entry.device]
            row = _Saved(self._dated(entry), self._newest_s(record), entry.for_tier, entry.is_found)
            row.reading_s = self._reading_s(record)
            if record.direct_heard and record.direct_newest:
                row.direct_s = (
                    self._clock.date_s(record.direct_heard),
                    self._clock.date_s(record.direct_newest),
                )
            self._store.put(_key(entry), msgspec.msgpack.encode(row))

    def _remove(self, device: str) -> None:
        record = self._devices.pop(device)
        if self._store is not None:
            for entry in record.entries.values():
                self._store.delete(_key(entry))

    def _heard(self, device: str, moment: Moment) -> _DeviceRecord:
        record = self._record(device, moment)
        record.direct_heard = moment
        return record

    def _record(self, device: str, moment: Moment) -> _DeviceRecord:
        record = self._devices.get(device)
        if record is None:
            if len(self._devices) >= DEVICES_MAX:
                # Evict the device that was seen least recently.
                self._remove(next(iter(self._devices)))
            record = self._devices[device] = _DeviceRecord(moment)
        self._devices.move_to_end(device)
        record.last_heard = moment
        return record


def last_arrival_s(store: Store) -> float:
    """When the newest saved observation arrived. Infinite if there is none."""
    rows = (msgspec.msgpack.decode(data, type=_Saved) for _, data in store.scan(PREFIX, prefix_end(PREFIX)))
    return max((row.latest.t_kept for row in rows), default=inf)


def _key(entry: LatestEntry) -> bytes:
    return PREFIX + f"{entry.device}/{entry.latest.kind}".encode()


def _latest(observation: Observation, key: bytes, size_bytes: int) -> Latest:
    is_cached = len(observation.payload) <= PAYLOAD_BYTES_MAX
    return Latest(
        id=str(observation.id),
        kind=observation.kind,
        t_event=observation.t_event,
        t_gen=observation.t_gen,
        t_kept=_UNKNOWN_S,  # see `Registry._dated`
        size_bytes=size_bytes,
        key=key,
        payload=observation.payload if is_cached else b"",
        has_value=has_value(observation),
        summary=None if is_cached else summarize(observation),
        full_kind=noted_full_name(observation.kind) or msgspec.UNSET,
    )
