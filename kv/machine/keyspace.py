"""The machine's state: keys, version history, expiry, sessions and reference counts of large objects.

All of it is in records (`kv.machine.records`). Commands write only through a `Slot`, which calls `put` and
`put_all`, or through `flush`. These keep the records consistent. Each operation first expires a bounded
number of keys and sessions. What it does depends only on the records, so it is the same after a restart.

A *plain* version is small, has no deadline, and is not a reference to a large object. A new plain version may
*wait* in a queue, while the one that it replaces stays in the key's record as its *base* (`overwrites`).
`Records.work` counts effort, so that long operations can pause (`kv.steps`).
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from heapq import merge

from kv.log_clock import GAP_S_MAX
from kv.machine import dates, refunds
from kv.machine import records as layout
from kv.machine.history import OlderVersions
from kv.machine.indexes import NEVER_MS, CompactionQueue, Deadlines, References, SlotTable
from kv.machine.known_keys import KnownKeys
from kv.machine.overwrites import Overwrites, is_plain
from kv.machine.progress import Expired, Progress, Write
from kv.machine.records import (
    Header,
    Reference,
    Session,
    Value,
    Version,
    decode_version,
    encode,
    newest_key,
    older_key,
    shifted_deadline,
    tombstone_key,
)
from kv.machine.sessions import Sessions, name_of
from kv.operations import Operation, Outcome
from kv.slots import SLOTS
from kv.state.records import Record, Records
from kv.state.stored import CHECKPOINT_BYTES
from kv.steps import Steps
from underlay.support.bounded import BoundedMap

HISTORY = 1_000
"""Number of past revisions that stay readable. It bounds the disk space used by old versions."""

CURSORS_MAX = 1024
"""Number of SCAN cursors that a replica remembers."""

EXPIRE_BATCH_MAX = 500
EXPIRE_BYTES_MAX = EXPIRE_BATCH_MAX * 36 * 1024
"""Limits of the keys, and of the sessions, that one operation expires. They bound its delay.

Release 0.1.0 expired 500 keys of up to 36 KiB. With other limits its logs would replay to other revisions.
"""

_COMPACTED_PER_REVISION = 8
"""Obsolete records deleted at each revision, besides one for each record that becomes obsolete."""
_COMPACTED_PER_TICK = 100
_WATCH_STEP_WORK = 200
_QUIET_S = 1.0
"""A group without writes for this long deletes the remaining obsolete records by ticks."""
_USER_KEY = slice(4, None)
"""A record's key has a prefix byte, two bytes for the slot, a type byte, and then the user's key."""

ServedRanges = Callable[[], Sequence[tuple[int, int]]]
"""Returns the first and the last slot of each maximal run of served slots, in order."""


class Keyspace:
    """Slots, and one revision counter over all of them."""

    def __init__(self, records: Records, history: int = HISTORY) -> None:
        self.records = records
        self.history = history
        self.serves: Callable[[int], bool] = lambda slot: True
        """Whether keyless commands such as SCAN include a slot."""
        self.served_ranges: ServedRanges = lambda: [(0, SLOTS - 1)]
        self.drops: Callable[[int], bool] = lambda slot: False
        """Whether a slot is being deleted. After an upgrade, replicas differ in how much of it is left."""
        self.cursors = BoundedMap[int, bytes](CURSORS_MAX)
        """The next key of recent SCAN cursors. It is local to this replica."""
        self.dropped_through = (0, b"")
        """The slot that is being dropped and its last deleted record. It only saves time."""
        data = records.get(layout.HEADER)
        header = Header() if data is None else layout.decode_header(data)
        self._saved = header
        self.revision = header.revision
        self.now_ms = header.now_ms
        """Log time. It is an integer so that expiry does not depend on rounding."""
        self.dates = dates.load(records)
        self.flushed = header.flushed
        """All history before this revision was discarded, here or in a group that sent a slot."""
        self.arrived = header.arrived
        """The highest revision at which another group gave a slot to this one."""
        self.upgrade_from = header.upgrade_from
        """The records from this key on still have layout 1. Empty if none has."""
        self.references = References(records)
        self.used = SlotTable(records, layout.USED)
        """1 for each slot that may have records."""
        self.sessions = Sessions(records, self.references)
        self._open_key_indexes(header.queue)
        self.progress = Progress(records)
        self._frozen = False

    def _open_key_indexes(self, queue: tuple[int, int, int]) -> None:
        self.counts = SlotTable(self.records, layout.COUNTS)
        """The number of keys in each slot, not counting deleted ones."""
        self.deletions = SlotTable(self.records, layout.DELETIONS)
        """Revision of the last deletion; 0 if the slot never had a tombstone."""
        self._deadlines = Deadlines(self.records, layout.DEADLINE)
        self.older = OlderVersions(self.records, self.history)
        self.overwrites = Overwrites(self.records, self.history)
        self.plain = KnownKeys()
        """A cache of the record keys whose version is plain (`overwrites`). It is local, and saves reads."""
        self.obsolete = CompactionQueue(self.records, queue)

    def save(self) -> None:
        """Put the counters and the changed pages into the records."""
        for index in (self.used, self.counts, self.deletions, self.older, self.obsolete, self.progress):
            index.save()
        self.overwrites.save()
        header = Header(
            self.revision, self.now_ms, self.flushed, self.arrived, self.obsolete.position, self.upgrade_from
        )
        if header != self._saved:
            self._saved = header
            self.records.put(layout.HEADER, layout.encode_header(header))

    def freeze(self) -> None:
        """Make this shallow copy of a keyspace independent of later operations. It can only be read.

        A read in steps begins on `copy(space)`, which is cheap and shares everything. Only a read that turns
        out long calls this, before it lets other handlers run.
        """
        if not self._frozen:
            self._frozen = True
            self.records = self.records.frozen()
            self.counts = self.counts.frozen()
            self.older = self.older.frozen(self.records)
            self.overwrites = self.overwrites.frozen(self.records)

    @property
    def oldest(self) -> int:
        """The oldest revision that can be read."""
        return max(self.flushed, self.revision - self.history)

    @property
    def expires_next_s(self) -> float | None:
        """No key expires before this log time."""
        if self._deadlines.due_ms == NEVER_MS:
            return None
        return self._deadlines.due_ms / 1000

    @property
    def tidies_next_s(self) -> float | None:
        """The log time at which `tidy` is due, unless an operation comes first."""
        if not self.obsolete.has_obsolete(self.oldest):
            return None
        return self.now_ms / 1000 + _QUIET_S

    @property
    def lead_ms(self) -> int:
        """How far log time is ahead of Unix time (`kv.log_clock`)."""
        return self.dates.lead_ms if self.dates else 0

    @property
    def running_ms(self) -> int:
        """Log time without the long pauses, which a wrong date may have caused. Sessions expire by it."""
        return self.now_ms - self.dates.paused_ms if self.dates else self.now_ms

    def date_ms(self, expires_ms: int) -> int:
        """The Unix time of a deadline, or 0 for none."""
        return shifted_deadline(expires_ms, -self.lead_ms)

    def tidy(self) -> None:
        """Delete some versions that no readable revision needs. Nothing that a client can see changes."""
        if self.obsolete.has_obsolete(self.oldest):
            self._compact(_COMPACTED_PER_TICK)
            self.records.changed_bytes += CHECKPOINT_BYTES  # only a checkpoint frees the space

    def present(self, slot: int, key: bytes) -> Version | None:
        """The key's newest version, unless it is deleted."""
        record = newest_key(slot, key)
        data = self.overwrites.waiting.get(record)
        if data is None:
            data = self.records.get(record)
        else:
            self.records.work += 1
        return None if data is None else decode_version(data)

    def newest(self, slot: int, key: bytes) -> Version | None:
        """The key's newest version. A deleted key has a tombstone until it is compacted."""
        version = self.present(slot, key)
        if version is not None:
            return version
        data = self.records.get(tombstone_key(newest_key(slot, key)))
        return None if data is None else decode_version(data)

    def walk(
        self, first: int, start: bytes, last: int, end: bytes = b"", revision: int | None = None
    ) -> Iterator[tuple[int, bytes, Version]]:
        """Yield `(slot, key, newest version)` in slot and key order.

        The walk begins at key `start` in slot `first`, and stops before key `end` in slot `last`. An empty
        `end` means the end of that slot.

        Deleted keys are included only if some of them may have existed at `revision`.
        """
        stop = newest_key(last, end) if end else newest_key(last + 1, b"")
        scan = self.scan_present
        if revision is not None:
            last_deletion = max(self.deletions.values[first : last + 1], default=0)
            if last_deletion > revision:
                scan = self.scan_with_tombstones
        for record, data in scan(newest_key(first, start), stop):
            slot = record[1] << 8 | record[2]  # the two bytes after the prefix
            yield slot, record[_USER_KEY], decode_version(data)

    def scan_present(self, start: bytes, end: bytes) -> Iterator[Record]:
        """A range of newest versions."""
        records = self.records.scan(start, end)
        waiting = self.overwrites.waiting
        if waiting:
            return ((record, waiting.get(record, data)) for record, data in records)
        return records

    def scan_with_tombstones(self, start: bytes, end: bytes) -> Iterator[Record]:
        """A range of newest versions, with the tombstones under the keys that they replace."""
        tombstones = self.records.scan(tombstone_key(start), tombstone_key(end))
        renamed = ((layout.NEWEST + key[1:], data) for key, data in tombstones)
        return iter(merge(self.scan_present(start, end), renamed))

    def as_of(self, slot: int, key: bytes, newest: Version, revision: int) -> Version | None:
        """The key's version at a readable revision.

        A key's versions form a chain: each names the revision of its predecessor in `previous`. A blind write
        could not name it, and has None there. Its predecessor is then the base of the waiting version, or
        else the latest of the older versions, which takes a scan.
        """
        if newest.revision <= revision:
            return newest
        record = newest_key(slot, key)
        base = None
        if record in self.overwrites.waiting:
            base = decode_version(self.overwrites.base(record))
            if base.revision > revision:
                newest = base
                base = None
            elif newest.previous is None:
                return base
        wanted = newest.previous
        if wanted is None or wanted > revision:
            # The first version after `revision` names the wanted one as its predecessor.
            later_versions = self._older(slot, key, revision + 1, newest.revision)
            successor = next(later_versions, newest)
            wanted = successor.previous
        if wanted is None:
            earlier = self._older(slot, key, 0, revision + 1)
            return base or max(earlier, key=lambda version: version.revision, default=None)
        if wanted == 0:  # the key did not exist
            return None
        data = self.older.get(older_key(slot, key, wanted))
        return None if data is None else decode_version(data)

    def changed_since(self, slot: int, key: bytes, revision: int) -> bool:
        """Whether the key was written, deleted or flushed after that revision. True if that is unknown."""
        version = self.newest(slot, key)
        if version is None:
            return self._may_lack_tombstones(slot, revision)
        # A tombstone outside the readable history is ignored, as if it were compacted already.
        if version.value is None and version.revision <= self.oldest:
            return self._may_lack_tombstones(slot, revision)
        has_expired = 0 < version.expires_ms <= self.now_ms
        return version.revision > revision or has_expired

    def range_changed_since(self, slot: int, start: bytes, end: bytes, revision: int) -> Steps[bool]:
        """Whether any key from `start` to before `end` has `changed_since` that revision."""
        if self._may_lack_tombstones(slot, revision):
            return True
        while start < end:
            yield 1
            work_max = self.records.work + _WATCH_STEP_WORK
            for _, key, version in self.walk(slot, start, slot, end, revision):
                has_expired = 0 < version.expires_ms <= self.now_ms
                if version.revision > revision or has_expired:
                    return True
                # No scan may stay open across a yield, so the next step starts a new one.
                if self.records.work > work_max:
                    start = key + b"\0"
                    break
            else:
                break
        return False

    def _may_lack_tombstones(self, slot: int, revision: int) -> bool:
        """Whether a deletion after that revision may have left no tombstone here."""
        if revision < max(self.flushed, self.arrived):
            return True
        return revision < min(self.oldest, self.deletions.values[slot])

    def begin(self, time_s: float) -> bool:
        """Start an operation: advance the log time. Return whether `expire` must follow."""
        now_ms = int(time_s * 1000 + 0.5)
        if now_ms > self.now_ms:
            gap_ms = now_ms - self.now_ms
            if self.dates and gap_ms > GAP_S_MAX * 1000:
                refunds.before_pause(self, self.dates, gap_ms)
                dates.add_pause(self, gap_ms)
            self.now_ms = now_ms
        return self.now_ms >= self._deadlines.due_ms or self.running_ms >= self.sessions.deadlines.due_ms

    def expire(self) -> Steps[None]:
        """Delete the keys and sessions that have expired. The keys are deleted in a separate revision."""
        # After a restart, continue with the counts that the checkpoint saved.
        if self.progress.expired is None:
            self.progress.expired = (Expired(), Expired())
        keys, sessions = self.progress.expired
        yield from self._expire(self._deadlines, self.now_ms, self._expire_key, keys)
        self.progress.changing = False
        yield from self._expire(self.sessions.deadlines, self.running_ms, self.sessions.expire, sessions)

    def end(self) -> None:
        """Note that the operation's command has executed."""
        self.progress.changing = False
        self.progress.expired = None

    def put(self, number: int, key: bytes, value: Value | None, expires_ms: int = 0) -> None:
        """Write a key in slot `number` at the operation's revision; None deletes it.

        An ordinary write reads the old version, to keep it readable and to update the indexes (`_replace`).
        In a store larger than memory, that read goes to the disk. A *blind* write saves it: the new version
        waits in `overwrites`, and the old one stays in its record. That is correct only if both versions are
        plain, because then no count, deadline or reference changes.

        The old version is known to be plain if it is itself waiting, or if the key is in `plain`. Every plain
        write adds its key to that set, and every other write removes it. The set is local and forgetful, so
        for an unknown key the record is read after all. Thus the set decides only whether a read is needed.
        All replicas take the same path, and store the same records.

        Only the first write of a revision takes that path. The waiting versions are held in memory for
        `history` revisions, and one for each revision bounds their number. So `MSET a 1 b 2` may write `a`
        blindly, but never `b`.
        """
        is_first_write = not self.progress.changing
        if is_first_write:
            self.progress.changing = True
            self.revision += 1
            if self.obsolete.due <= self.revision - self.history:
                self._compact(_COMPACTED_PER_REVISION)
        revision = self.revision
        overwrites = self.overwrites
        record = newest_key(number, key)
        waiting = overwrites.waiting.get(record)
        if is_plain(key, value, expires_ms):
            # `plain.add` returns whether the key was in the set already. It must run for later writes too.
            old_is_known_plain = waiting is not None or self.plain.add(record)
            is_blind = is_first_write and (old_is_known_plain or self._is_plain(record))
        else:
            self.plain.discard(record)
            is_blind = False
        if is_blind:
            previous = self._keep(number, key, waiting) if waiting else None
            overwrites.put(record, encode(Version(revision, 0, value, previous)), revision)
            return
        # An ordinary write replaces both the waiting version and its base, so the base is saved first.
        if waiting:
            self._keep(number, key, overwrites.base(record))
            overwrites.cancel(record, revision)
        self._replace(number, record, waiting or self.records.get(record), value, expires_ms)
        if value is None and self.dates:
            refunds.on_deletion(self, number.to_bytes(2) + key)

    def _is_plain(self, record: bytes) -> bool:
        data = self.records.get(record)
        if data is None:
            return False
        version = decode_version(data)
        return is_plain(record[_USER_KEY], version.value, version.expires_ms)

    def _keep(self, number: int, key: bytes, data: bytes, version: Version | None = None) -> int:
        """Store a replaced version among the older versions, and return its revision."""
        version = version or decode_version(data)
        older = older_key(number, key, version.revision)
        is_reference = type(version.value) is Reference
        if is_reference or not self.older.pack(older, data, self.revision):
            self.records.put(older, data)
            self.obsolete.push((self.revision, older, is_reference))
            self._compact(1)
        return version.revision

    def _replace(
        self, number: int, record: bytes, data: bytes | None, value: Value | None, expires_ms: int
    ) -> None:
        """Write the record of a key whose present version is `data`."""
        records = self.records
        revision = self.revision
        key = record[_USER_KEY]
        records.work += 1
        # A deleted key's tombstone becomes the predecessor of the new version.
        if data is None and self.deletions.values[number]:
            data = records.get(tombstone_key(record))
            if data:
                records.delete(tombstone_key(record))
        old = None if data is None else decode_version(data)
        previous: int | None = 0
        if old is not None and data is not None:
            if old.revision < revision:
                previous = self._keep(number, key, data, old)
            else:  # this operation has written the key before
                previous = old.previous
                if type(old.value) is Reference:
                    self.references.count(old.value, -1)
        new = Version(revision, expires_ms, value, previous)
        # The indexes change only if the key appears or disappears, or has a deadline.
        was_permanent = old is not None and old.value is not None and not old.expires_ms
        is_permanent = value is not None and not expires_ms
        if not (was_permanent and is_permanent):
            self.index(number, key, old, new)
        if value is None:
            self.put_tombstone(number, record, new)
            self._compact(1)
        else:
            records.put(record, encode(new))
            if type(value) is Reference:
                self.references.count(value, 1)

    def put_all(self, slot: int, writes: Sequence[Write]) -> None:
        """Make these the operation's only writes. If there are several, they wait for `put_next`."""
        if len(writes) == 1:
            self.put(slot, *writes[0])
        else:
            self.progress.slot = slot
            self.progress.writes += writes

    def put_next(self) -> None:
        progress = self.progress
        self.put(progress.slot, *progress.take_write())
        progress.changing = bool(progress.writes)

    def put_tombstone(self, slot: int, newest: bytes, tombstone: Version) -> None:
        """Replace the record of a key's newest version with a tombstone."""
        record = tombstone_key(newest)
        self.records.delete(newest)
        self.records.put(record, encode(tombstone))
        self.obsolete.push((self.revision, record, True))
        if tombstone.revision > self.deletions.values[slot]:
            self.deletions.set(slot, tombstone.revision)

    def skip_to(self, revision: int) -> None:
        """Continue at a later revision and drop all history, in one long step."""
        self.revision = revision
        refunds.discard_all(self)
        self.discard_history(sys.maxsize)

    def discard_history(self, count: int) -> bool:
        """Make past revisions unreadable and delete `count` of their versions. True if more may be left."""
        self.records.changed_bytes += CHECKPOINT_BYTES  # only a checkpoint frees the space
        return self.discard_before(self.revision, count)

    def discard_before(self, revision: int, count: int) -> bool:
        """Like `discard_history`, but keep this revision and later ones, and force no checkpoint."""
        self.flushed = max(self.flushed, min(revision, self.revision))
        self._compact(count)
        return self.obsolete.due <= self.flushed

    def flush(self) -> None:
        """Delete all keys with their history. Sessions stay, so that a retried write is not repeated."""
        self.revision += 1
        self.flushed = self.revision
        self.records.truncate(layout.RECENT)
        self._open_key_indexes(queue=(0, 0, 0))

    def index(self, slot: int, key: bytes, old: Version | None, new: Version | None) -> None:
        """Update the counts and deadlines after a key's newest version has changed."""
        change = 0
        if old is not None:
            if old.value is not None:
                change -= 1
            if old.expires_ms:
                self._deadlines.remove(old.expires_ms, slot.to_bytes(2) + key)
        elif not self.used.values[slot]:
            self.used.set(slot, 1)
        if new is not None:
            if new.value is not None:
                change += 1
            if new.expires_ms:
                self._deadlines.add(new.expires_ms, slot.to_bytes(2) + key)
        if change:
            self.counts.set(slot, self.counts.values[slot] + change)

    def remember(self, slot: int, operation: Operation, outcome: Outcome) -> None:
        """Store the session's latest outcome in this slot."""
        if slot < SLOTS and not self.used.values[slot]:
            self.used.set(slot, 1)
        self.sessions.put(name_of(slot, operation), Session.of(operation.sequence, self.running_ms, outcome))

    def _older(self, slot: int, key: bytes, first: int, end: int) -> Iterator[Version]:
        start = older_key(slot, key, first)
        for record, data in self.older.scan(start, older_key(slot, key, end)):
            if len(record) == len(start):  # otherwise it belongs to a longer key
                yield decode_version(data)

    def _expire(
        self, deadlines: Deadlines, now_ms: int, delete: Callable[[bytes], int], expired: Expired
    ) -> Steps[None]:
        """Delete a bounded batch of what has expired. `delete` returns the size of what it deleted."""
        if now_ms < deadlines.due_ms:
            return
        for name in deadlines.due(now_ms, EXPIRE_BATCH_MAX - expired.count):
            if expired.size_bytes > EXPIRE_BYTES_MAX:
                break
            yield 2
            expired.size_bytes += delete(name)
            expired.count += 1
        deadlines.find_first()

    def _expire_key(self, name: bytes) -> int:
        number = int.from_bytes(name[:2])
        key = name[2:]
        version = self.present(number, key)
        assert version is not None, "every deadline has its key"
        if self.drops(number):  # a revision here would let the replicas' versions diverge
            self._deadlines.remove(version.expires_ms, name)
        else:
            self.put(number, key, None)
            refunds.after_expiry(self, name, version)
        if type(version.value) is bytes:
            return len(key) + len(version.value)
        return len(key)

    def _compact(self, count: int) -> None:
        """Delete up to `count` versions that no readable revision needs."""
        horizon = self.oldest
        while count and self.obsolete.due <= horizon:
            item = self.obsolete.pop(horizon)
            if item is None:
                return
            count -= 1
            _, record, must_read = item
            if must_read:
                data = self.records.get(record)
                if data is None:
                    continue
                version = decode_version(data)
                if record[:1] == layout.TOMBSTONE and version.revision > horizon:
                    continue  # the key was deleted again
                if type(version.value) is Reference:
                    self.references.count(version.value, -1)
            self.records.delete(record)
