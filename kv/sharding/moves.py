"""The two sides of a slot migration, each running on its group's leader.

Their state is volatile. A new leader resumes from the replicated state in `kv.sharding.machine`.
A name with `@` is a command in a group's log. `@release` freezes slots: the group stops serving them.

```
receiver's leader                         source's leader
Pull(slots)        ---------------------> @release the slots that fit a chunk, through the log
@install           <--------------------- Chunk(records), once that is executed
Pull(next slots)   ---------------------> ...
serve; Taken(slots) --------------------> @drop, through the log
                   <--------------------- AskTaken(slots), if Taken was lost
```

A move must keep two invariants, whichever leader crashes and whichever message is lost:

- At most one group serves a slot. Otherwise the source could acknowledge a write that the copy lacks. So the
  source reads the records only after `@release` has executed. Every later operation in its log is redirected,
  even under another leader. The receiver serves only after it has installed the last record.
- At least one group has the slot's data. So the source deletes only after `Taken`, which the receiver sends
  once `@install` has executed and a majority of its replicas has the slot's large values, which travel
  outside the log (`kv.objects`).

Suppose that the receiver's leader crashes after the source has frozen slot 7. The next leader finds the slot
`arriving`, with the last installed key as its cursor, and pulls from there. The frozen records have not
changed, so the two halves fit together.

The source freezes only the slots of one chunk at a time, and serves the others meanwhile. A key is
unavailable from `@release` to `@install`: for a small slot, two commits and one message.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Protocol

import msgspec
from msgspec.structs import replace

from kv.events import SlotsArrived
from kv.log_clock import TOLERANCE_S, LogClock
from kv.machine.machine import TICK
from kv.machine.moving import data_bytes, shifted
from kv.messages import NotHere, group_of
from kv.operations import Command, Outcome
from kv.server import Then
from kv.sharding.config import Range, compact, expand
from kv.sharding.machine import (
    ShardMachine,
    SlotState,
    drop_command,
    install_command,
    release_command,
)
from kv.sharding.messages import AskTaken, Chunk, Pull, SlotPart, Taken, TimedChunk
from underlay.messages import Message
from underlay.node import Address, Context

PART_BYTES = 16
"""Encoding overhead of a part."""
RECORD_BYTES = 8
"""Encoding overhead of a record."""
CHUNK_WORK = 600
"""Limit of the `Records.work` to read one chunk, which keeps the handlers of both sides short."""


class Timings(msgspec.Struct, frozen=True):
    """Settings of slot migration. The defaults suit link delays of up to 50 ms."""

    poll_s: float = 0.5
    """How often the controller is asked for the next configuration."""
    retry_s: float = 0.3
    """Timeout after which a migration message is resent to the next replica."""
    hold_s: float = 2.0
    """How long a client request waits for an arriving slot."""
    chunk_bytes: int = 36 * 1024
    """Payload limit of a `Chunk`, which must fit one log entry of 40 KiB."""
    chunks_max: int = 3
    """Maximum number of chunks of a large slot in reply to one `Pull`."""
    slots_max: int = 512
    """Maximum number of slots in a `Pull`. This many empty slots fit a chunk."""
    installs_max: int = 6
    """Maximum number of chunks proposed but not yet executed at the receiver."""


class Contacts:
    """Rotates through a group's replicas until its leader is known."""

    def __init__(self, replicas: Sequence[Address]) -> None:
        self.replicas = tuple(replicas)
        self._place = 0
        self._leader: Address = ""

    @property
    def present(self) -> Address:
        """The leader if known, otherwise the current replica."""
        return self._leader or self.replicas[self._place % len(self.replicas)]

    def next(self) -> Address:
        """Advance to the next replica."""
        self._place += 1
        return self.replicas[self._place % len(self.replicas)]

    def forget_leader(self) -> None:
        self._leader = ""

    def lost(self, leader: Address = "") -> None:
        """Switch to `leader`, or else to the next replica."""
        self._leader = leader
        if not leader:
            self._place += 1


class MigrationHost(Protocol):
    """What `Receiver` and `Source` need from their server, which discards them when it steps down."""

    shards: ShardMachine
    clock: LogClock
    timings: Timings

    def order(self, ctx: Context, *commands: Command, then: Then | None = None) -> None:
        """Propose commands and call `then` once they have executed here."""

    def next_request_number(self) -> int:
        """A new request number."""

    def contacts(self, group: str) -> Contacts:
        """The group's replicas, and which of them to ask next."""

    def when_replicated(self, ctx: Context, then: Callable[[Context], None]) -> None:
        """Call back once a majority of the group has all objects that its machine refers to."""

    def arrived(self, ctx: Context) -> None:
        """Retry the held client requests after a chunk was installed."""

    def moved(self, ctx: Context) -> None:
        """Check whether the configuration is now settled."""


class Receiver:
    """Pulls the arriving slots from one source group."""

    def __init__(self, host: MigrationHost, source: str) -> None:
        self.source = source
        self._host = host
        self._asked: int | None = None
        """The number of the `Pull` that awaits its reply."""
        self._asked_at_s = 0.0
        self._after: dict[int, bytes] = {}
        """The last received record key by slot, which may be ahead of the installed one."""
        self._whole: dict[int, None] = {}
        """Slots whose last record has come."""
        self._installing = 0

    def expects(self, slot: int) -> bool:
        """Whether part of the slot has arrived, which means that the source has frozen it."""
        return slot in self._whole or slot in self._after or bool(self._host.shards.cursor(slot))

    def pull(self, ctx: Context) -> None:
        """Request the next chunk, unless a request is pending or the install pipeline is full."""
        host = self._host
        if self._asked is not None or self._installing >= host.timings.installs_max:
            return
        wanted = self._wanted()
        if not wanted:
            return
        self._asked = host.next_request_number()
        self._asked_at_s = ctx.now
        cursors = {slot: self._cursor(slot) for slot in wanted}
        after = {slot: key for slot, key in cursors.items() if key}
        number = host.shards.configuration.number
        ctx.send(host.contacts(self.source).present, Pull(self._asked, number, compact(wanted), after))

    def on_chunk(self, ctx: Context, sender: Address, chunk: Chunk) -> None:
        """Propose the received parts and request more."""
        host = self._host
        if chunk.number != self._asked or group_of(sender) != self.source:
            return
        if chunk.configuration != host.shards.configuration.number:
            return
        self._asked_at_s = ctx.now
        if not chunk.more:
            self._asked = None
        parts = [part for part in chunk.parts if self._continues(part)]
        if isinstance(chunk, TimedChunk):
            parts = _in_own_time(parts, host.clock.time_s(ctx) - chunk.time_s)
        for part in parts:
            self._after[part.slot] = part.through
            if part.last:
                self._whole[part.slot] = None
        if parts:
            self._installing += 1
            completed_slots = compact(part.slot for part in parts if part.last)
            size_bytes = sum(data_bytes(part.records) for part in parts)
            ctx.emit(SlotsArrived(chunk.configuration, completed_slots, size_bytes))

            def installed(ctx: Context, outcomes: Sequence[Outcome]) -> None:
                self._installed(ctx, sender, parts)

            command = install_command(chunk.configuration, chunk.revision, parts, chunk.oldest)
            host.order(ctx, *_at_present_time(host, command), then=installed)
        self.pull(ctx)

    def on_not_here(self, ctx: Context, answer: NotHere) -> bool:
        """Handle a rejection; return False if it is not for this receiver's request."""
        if answer.number != self._asked:
            return False
        self._host.contacts(self.source).lost(answer.leader)
        if answer.leader:
            self._asked = None
            self.pull(ctx)
        return True

    def retry(self, ctx: Context) -> None:
        """Ask another replica if the request has timed out."""
        if self._asked is not None and ctx.now - self._asked_at_s >= self._host.timings.retry_s:
            self._asked = None
            self._host.contacts(self.source).lost()
        self.pull(ctx)

    def _wanted(self) -> list[int]:
        shards = self._host.shards
        arriving = (
            slot
            for slot in shards.slots_in(SlotState.ARRIVING)
            if shards.source_of(slot) == self.source and slot not in self._whole
        )
        return list(islice(arriving, self._host.timings.slots_max))

    def _cursor(self, slot: int) -> bytes:
        return self._after.get(slot) or self._host.shards.cursor(slot)

    def _continues(self, part: SlotPart) -> bool:
        arriving = self._host.shards.state(part.slot) is SlotState.ARRIVING
        return arriving and part.slot not in self._whole and part.after == self._cursor(part.slot)

    def _installed(self, ctx: Context, sender: Address, parts: Sequence[SlotPart]) -> None:
        host = self._host
        self._installing -= 1
        for part in parts:
            if part.last:
                self._whole.pop(part.slot, None)
                self._after.pop(part.slot, None)
        # Confirm only slots that the machine owns, because the source will delete them.
        owned_slots = [part.slot for part in parts if host.shards.state(part.slot) is SlotState.OWNED]
        if owned_slots:
            taken = Taken(host.shards.configuration.number, compact(owned_slots))
            host.when_replicated(ctx, lambda ctx: ctx.send(sender, taken))
            host.arrived(ctx)
        self.pull(ctx)
        host.moved(ctx)


class Source:
    """Sends leaving slots to their new owners and deletes them once confirmed."""

    def __init__(self, host: MigrationHost) -> None:
        self._host = host
        self._taken: dict[int, None] = dict.fromkeys(host.shards.slots_in(SlotState.DROPPING))
        """Slots to be deleted."""
        self._dropping = False

    def on_pull(self, ctx: Context, sender: Address, pull: Pull) -> None:
        """Stop serving the slots that fit a chunk, then send them."""
        shards = self._host.shards
        if pull.configuration != shards.configuration.number:
            return
        first_chunk = self._parts(self._given_to(sender, pull.slots), pull.after)
        slots = [part.slot for part in first_chunk]
        if any(shards.state(slot) is SlotState.LEAVING for slot in slots):

            def released(ctx: Context, outcomes: Sequence[Outcome]) -> None:
                self._send(ctx, sender, pull, slots)

            command = release_command(pull.configuration, slots)
            self._host.order(ctx, *_at_present_time(self._host, command), then=released)
        elif slots:
            self._send(ctx, sender, pull, slots)

    def on_taken(self, ctx: Context, sender: Address, taken: Taken) -> None:
        """Start deleting the slots that the receiver has confirmed."""
        shards = self._host.shards
        if taken.configuration == shards.configuration.number:
            slots = self._given_to(sender, taken.slots)
            self._taken.update((slot, None) for slot in slots if shards.state(slot) is SlotState.FROZEN)
            self.drop(ctx)

    def drop(self, ctx: Context) -> None:
        """Delete confirmed slots, one batch at a time."""
        if self._dropping or not self._taken:
            return
        self._dropping = True
        command = drop_command(self._host.shards.configuration.number, sorted(self._taken))
        self._host.order(ctx, command, then=self._dropped)

    def ask_taken(self, ctx: Context) -> None:
        """Ask the receivers about frozen slots, in case a `Taken` was lost."""
        shards = self._host.shards
        frozen: dict[str, list[int]] = {}
        for slot in shards.slots_in(SlotState.FROZEN):
            if slot not in self._taken:
                frozen.setdefault(shards.owner_of(slot), []).append(slot)
        for group, slots in frozen.items():
            ctx.send(self._host.contacts(group).next(), AskTaken(shards.configuration.number, compact(slots)))

    def _given_to(self, receiver: Address, ranges: Iterable[Range]) -> Iterator[int]:
        """The slots in `ranges` that are assigned to the receiver's group."""
        group = group_of(receiver)
        owner_of = self._host.shards.owner_of
        return (slot for slot in expand(ranges) if owner_of(slot) == group)

    def _send(self, ctx: Context, receiver: Address, pull: Pull, slots: Iterable[int]) -> None:
        shards = self._host.shards
        chunks_max = self._host.timings.chunks_max
        after = dict(pull.after)
        unsent_slots = [slot for slot in slots if shards.state(slot) is SlotState.FROZEN]
        for chunk_number in range(1, chunks_max + 1):
            parts = tuple(self._parts(unsent_slots, after))
            if not parts:
                return
            final_part = parts[-1]
            more = not final_part.last and chunk_number < chunks_max
            newest = shards.inner.newest_revision
            oldest = shards.inner.oldest_revision
            fields = (pull.number, pull.configuration, newest, parts, more, oldest)
            clock = self._host.clock
            ctx.send(receiver, TimedChunk(*fields, clock.time_s(ctx)) if clock.is_steady else Chunk(*fields))
            if not more:
                return
            # Further chunks only continue the slot that did not fit this one.
            unsent_slots = [final_part.slot]
            after = {final_part.slot: final_part.through}

    def _parts(self, slots: Iterable[int], after_keys: Mapping[int, bytes]) -> list[SlotPart]:
        """Fill one chunk from these slots, with at least one record."""
        shards = self._host.shards
        room_bytes = self._host.timings.chunk_bytes
        stored = shards.records
        work_max = stored.work + CHUNK_WORK
        parts: list[SlotPart] = []
        for slot in slots:
            if shards.state(slot) not in (SlotState.LEAVING, SlotState.FROZEN):
                continue
            after = after_keys.get(slot, b"")
            records: list[tuple[bytes, bytes]] = []
            room_bytes -= PART_BYTES
            slot_fits = True
            for key, value in shards.inner.slot_records(slot, after):
                room_bytes -= len(key) + len(value) + RECORD_BYTES
                is_full = room_bytes < 0 or stored.work > work_max
                is_first_record = not records and not parts
                if is_full and not is_first_record:
                    slot_fits = False
                    break
                records.append((key, value))
            if slot_fits or records:
                parts.append(SlotPart(slot, after, tuple(records), last=slot_fits))
            if not slot_fits or room_bytes <= 0 or stored.work > work_max:
                break
        return parts

    def _dropped(self, ctx: Context, outcomes: Sequence[Outcome]) -> None:
        self._dropping = False
        state = self._host.shards.state
        self._taken = {
            slot: None for slot in self._taken if state(slot) in (SlotState.FROZEN, SlotState.DROPPING)
        }
        self.drop(ctx)
        self._host.moved(ctx)


def taken_of(shards: ShardMachine, asked: AskTaken) -> Message | None:
    """The reply to `AskTaken`, if any. A later configuration implies that all the slots have arrived."""
    if shards.configuration.number > asked.configuration:
        return Taken(asked.configuration, asked.slots)
    if shards.configuration.number < asked.configuration:
        return None
    owned_slots = [slot for slot in expand(asked.slots) if shards.state(slot) is SlotState.OWNED]
    if not owned_slots:
        return None
    return Taken(asked.configuration, compact(owned_slots))


def _at_present_time(host: MigrationHost, command: Command) -> tuple[Command, ...]:
    """Put a tick first. A move does not advance the keys' time, and a pause must not seem to follow it."""
    return (TICK, command) if host.clock.is_steady else (command,)


def _in_own_time(parts: list[SlotPart], ahead_s: float) -> list[SlotPart]:
    """Convert the deadlines for a group whose log time is that far ahead, so that none comes early."""
    if abs(ahead_s) <= TOLERANCE_S:
        return parts
    shift_ms = round(ahead_s * 1000)
    return [replace(part, records=tuple(shifted(part.records, shift_ms))) for part in parts]
