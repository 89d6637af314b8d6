"""Divides the keys that a job selects into splits.

After the survey of `planning`, each group counts the selected readings of its slots, page by page: first the
loose ones, then the rows of blocks. In this order, a reading that is packed meanwhile cannot be missed. Slots
without any get no task. A slot with too many for one split is cut at sampled keys. Its pieces adjoin and the
outer ones are open-ended, so they cover the slot whatever is written or packed meanwhile.

A stored reading is either *loose*, at its own key, or *packed*, as a row of a block
(`gateway.storage.series`). A *slot* is a partition of the keys, and a *group* is the replicas that serve some
slots.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import groupby, pairwise
from math import ceil, inf
from typing import NamedTuple

import msgspec

from gateway.mapreduce.engine.planning import (
    DEADLINE_S,
    KEYS_PER_SPLIT,
    SPLITS_PER_WORKER,
    Done,
    SlotCounts,
    Survey,
    cut,
    plan,
    split_size,
    survey,
)
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import RangeSplit, StoreSplit
from gateway.storage.reader import PAGE_KEYS, problem_of
from gateway.storage.series.keys import PREFIX, BlockKey, end_of
from gateway.tables.checking.dated_gaps import GAP_DELAY_S
from kv.client import Client, Reply
from kv.slots import slot_of
from underlay.node import Context

_PAGES_PER_SPLIT = 8
_PACKED_PER_KEY, _PACKED_PER_KEY_WITH_CODE = 100, 5
"""How many packed readings cost as much as one loose reading: when read by column, and for user code."""
_BRIDGED_SLOTS_MAX = 256
"""Bounds what a scan may have to skip within one revision."""
_TIME_IN_KEY = re.compile(rb":(\d{13}\.\d{3})")
_UNBOUNDED = b""
"""The start of a slot's first piece, and the end of its last."""


def plan_ranges(
    ctx: Context,
    client: Client[Context],
    workers: int,
    done: Done,
    slots: Sequence[tuple[int, int]],
    ranges: KeyRanges | None,
    count_for_s: float = inf,
) -> None:
    """Plan splits of the `ranges` in these slots, or without ranges of the whole slots. Calls `done` once.

    Slots that are not counted after `count_for_s` are sized by all their keys.
    """
    if ranges is None:
        plan(ctx, client, workers, done, slots)
    else:
        counting = _Counting(client, workers, done, ranges, until_s=ctx.now + count_for_s)
        survey(ctx, client, counting.start, slots)


def relocated(split: StoreSplit, places: Sequence[StoreSplit]) -> RangeSplit:
    """Return the split with the groups that now serve its slots, as found by `planning.plan`.

    The split remains one task. A reducer may hold the output of an earlier attempt, and would count the
    records of an additional task twice.
    """
    parts = []
    for _, of_group in groupby(places, lambda place: place.group):
        group_places = list(of_group)
        slots = tuple(bounds for place in group_places for bounds in place.slots)
        parts.append(msgspec.structs.replace(group_places[0], slots=slots))
    first, *rest = parts
    where = first.group, first.replicas, first.slots, first.revision
    if not isinstance(split, RangeSplit):
        return RangeSplit(*where, split.keys, None, elsewhere=tuple(rest))
    return RangeSplit(*where, split.keys, split.ranges, split.start, split.end, tuple(rest))


class _Sample(NamedTuple):
    """A key at which a slot can be cut, with the loose or packed readings since the last such sample."""

    key: bytes
    loose: int = 0
    packed: int = 0


class _Counting:
    def __init__(
        self, client: Client[Context], workers: int, done: Done, ranges: KeyRanges, until_s: float
    ) -> None:
        self._client = client
        self._workers = workers
        self._done = done
        self._ranges = ranges
        self._until_s = until_s
        self._groups: dict[str, SlotCounts] = {}
        self._uncounted: dict[str, list[tuple[int, int]]] = {}
        """By group, the ranges of slots that remain. The first one is being counted."""
        self._loose = Counter[int]()
        self._packed = Counter[int]()
        self._sampled_loose = Counter[int]()
        self._samples = defaultdict[int, list[_Sample]](list)
        self._sample_step = KEYS_PER_SPLIT // _PAGES_PER_SPLIT
        self._failed = False

    def start(self, ctx: Context, found: Survey, problem: str) -> None:
        if problem:
            self._done(ctx, [], problem)
            return
        for group, parts in sorted(found.items()):
            keys = {slot: count for part in parts for slot, count in part.keys.items()}
            served = sorted(slots for part in parts if part.keys for slots in part.served)
            revision = max(part.revision for part in parts)
            self._uncounted[group] = served
            self._groups[group] = SlotCounts(revision, tuple(served), keys)
        for group in self._groups:
            self._count(ctx, group, b"")

    def _count(self, ctx: Context, group: str, start: bytes, *, packed: bool = False) -> None:
        uncounted = self._uncounted[group]
        if uncounted and ctx.now < self._until_s:
            slots = uncounted[0]
            if packed:
                command = self._ranges.command(b"BH.LISTSERIES", slots, start, PAGE_KEYS, None, packed=True)
            else:
                command = self._ranges.command(
                    b"BH.COUNTSERIES", slots, start, self._sample_step, self._groups[group].revision
                )
            on_page = partial(self._on_page, group, packed=packed)
            self._client.call(ctx, command, on_page, deadline_s=DEADLINE_S, group=group)
            return
        if uncounted:
            self._estimate_uncounted(group, start)
        del self._uncounted[group]
        if not self._uncounted:
            self._done(ctx, list(self._splits()), "")

    def _estimate_uncounted(self, group: str, next_key: bytes) -> None:
        """The time ran out, so give the slots that are not fully counted the survey's number of keys."""
        first_slot, _ = self._uncounted[group][0]
        next_slot = slot_of(next_key)
        for slot, count in self._groups[group].keys.items():
            has_loose_count = slot < next_slot and self._loose[slot] > 0
            if slot >= first_slot and not has_loose_count:
                self._loose[slot] = count

    def _on_page(self, group: str, ctx: Context, reply: Reply, *, packed: bool) -> None:
        if self._failed:
            return
        if reply.outcome is None or reply.outcome.failure:
            self._failed = True
            self._done(ctx, [], f"{group} did not count its keys: {problem_of(reply)}")
            return
        if packed:
            block_keys, following = msgspec.convert(reply.outcome.value, tuple[list[bytes], bytes])
            start = self._add_blocks(block_keys, following)
            if not start:
                del self._uncounted[group][0]
        else:
            slots, counts, start = msgspec.convert(reply.outcome.value, tuple[list[int], list[int], bytes])
            self._loose.update(dict(zip(slots, counts, strict=True)))
            if start:
                slot = slot_of(start)
                since_last_sample = self._loose[slot] - self._sampled_loose[slot]
                self._samples[slot].append(_Sample(start, loose=since_last_sample))
                self._sampled_loose[slot] = self._loose[slot]
        if not start:
            # This pass has ended. Blocks follow the loose keys, and then come the next range's loose keys.
            packed = not packed
        self._count(ctx, group, start, packed=packed)

    def _add_blocks(self, keys: list[bytes], following: bytes) -> bytes:
        """Count the readings in a page of block keys, and return the key at which the next page starts."""
        for block in filter(None, map(BlockKey.parse, keys)):
            start, end = self._ranges.bounds(block.series)
            if block.first < end:
                self._add_block(block, max(start, block.first), min(end, block.last))
            if block.last >= end and following.startswith(PREFIX + block.series):
                # The series' later blocks are outside the range, so skip them.
                following = end_of(PREFIX + block.series)
        # Keep this slot in the plan: before the next page is read, a block with a lower key may replace this
        # block.
        if BlockKey.parse(following):
            self._packed[slot_of(following)] = max(1, self._packed[slot_of(following)])
        return following

    def _add_block(self, block: BlockKey, first: bytes, last: bytes) -> None:
        """Estimate the rows between two keys, as if they were evenly spread in time."""
        first_s = _time_s(first)
        span_s = _time_s(last) - first_s
        whole_span_s = _time_s(block.last) - _time_s(block.first)
        rows = block.rows
        if 0 <= span_s < whole_span_s:
            rows = max(1, round(rows * span_s / whole_span_s))
        slot = slot_of(block.series)
        step = self._sample_step
        # Sample every `step`-th packed reading of the slot, at a key with its estimated time.
        rows_to_next_sample = step - self._packed[slot] % step
        for row in range(rows_to_next_sample, rows + 1, step):
            key = b"%b%017.3f:" % (block.series, first_s + span_s * row / rows)
            self._samples[slot].append(_Sample(key, packed=step))
        self._packed[slot] += rows

    def _splits(self) -> Iterator[RangeSplit]:
        readings = self._loose + self._packed
        weight = self._packed_weight()
        work = Counter({slot: self._loose[slot] + ceil(self._packed[slot] * weight) for slot in readings})
        size = split_size(work.total(), self._workers)
        for group, slot_counts in self._groups.items():
            replicas = tuple(self._client.directory.replicas(group))
            # A large slot is cut into several splits. The small slots are grouped below.
            for slot in sorted(slot for slot in slot_counts.keys if work[slot] > KEYS_PER_SPLIT):
                where = group, replicas, ((slot, slot),), slot_counts.revision
                if self._ranges.whole_rows:
                    periods = self._periods(slot, work[slot], size)
                    for period in periods:
                        yield RangeSplit(*where, readings[slot] // len(periods), period)
                    continue
                pieces = ceil(work[slot] / size)
                cuts = self._cuts(slot, size=work[slot] / pieces, packed_weight=weight)
                for (start, readings_to_start), (end, readings_to_end) in pairwise(cuts):
                    yield RangeSplit(*where, readings_to_end - readings_to_start, self._ranges, start, end)
            small_slots = {slot: work[slot] for slot in slot_counts.keys if 0 < work[slot] <= KEYS_PER_SPLIT}
            for split in cut(group, replicas, [SlotCounts(slot_counts.revision, (), small_slots)], size):
                keys = sum(readings[slot] for first, last in split.slots for slot in range(first, last + 1))
                yield RangeSplit(
                    group, replicas, _bridged(split.slots, slot_counts), split.revision, keys, self._ranges
                )

    def _packed_weight(self) -> float:
        """The cost of a packed reading in a split's size, relative to a loose reading.

        It drops below 1, which makes splits larger, only when every worker already has enough splits.
        """
        enough_readings = KEYS_PER_SPLIT * SPLITS_PER_WORKER * self._workers
        if self._ranges.whole_rows:  # a task joins rows in its memory
            return 1.0
        if self._packed.total() <= enough_readings:
            return 1.0
        if self._ranges.whole_pictures:
            per_key = _PACKED_PER_KEY_WITH_CODE
        else:
            per_key = _PACKED_PER_KEY
        return max(1 / per_key, enough_readings / self._packed.total())

    def _periods(self, slot: int, total: int, size: int) -> list[KeyRanges]:
        """Cut a slot by time."""
        ranges = self._ranges
        matches = (_TIME_IN_KEY.search(sample.key) for sample in self._samples[slot])
        # A sample may be a gap record, which must stay with the row just before it.
        times_s = sorted(float(match[1]) - 3 * GAP_DELAY_S for match in matches if match)
        times = [b"%017.3f" % time_s for time_s in times_s if time_s > 0]
        # `step` samples make about one split, so cut at every `step`-th time.
        step = max(1, len(times) * size // total)
        end = ranges.high or b"\xff"  # an open end sorts after every time
        cuts = [time for time in times[step::step] if ranges.low < time < end]
        bounds = [ranges.low, *dict.fromkeys(cuts), ranges.high]
        return [msgspec.structs.replace(ranges, low=low, high=high) for low, high in pairwise(bounds)]

    def _cuts(self, slot: int, size: float, packed_weight: float) -> list[tuple[bytes, int]]:
        """The bounds of a slot's pieces, each with the number of readings before it."""
        total = self._loose[slot] + self._packed[slot]
        cuts = [(_UNBOUNDED, 0)]
        readings = 0
        work = 0.0
        for key, loose, packed in sorted(self._samples[slot]):
            readings += loose + packed
            work += loose + packed * packed_weight
            last_cut_key, readings_at_last_cut = cuts[-1]
            is_piece_full = work >= len(cuts) * size
            leaves_no_piece_empty = readings_at_last_cut < readings < total and last_cut_key < key
            if is_piece_full and leaves_no_piece_empty:
                cuts.append((key, readings))
        return [*cuts, (_UNBOUNDED, total)]


def _bridged(slots: Sequence[tuple[int, int]], group: SlotCounts) -> tuple[tuple[int, int], ...]:
    """Join ranges across the group's empty slots, so that many small devices are read with few commands."""
    joined = [slots[0]]
    for first, last in slots[1:]:
        start, end = joined[-1]
        if last - start < _BRIDGED_SLOTS_MAX and _is_empty_gap(group, after=end, before=first):
            joined[-1] = start, last
        else:
            joined.append((first, last))
    return tuple(joined)


def _is_empty_gap(group: SlotCounts, *, after: int, before: int) -> bool:
    """Whether the slots between two slots have no keys, and are served by this group."""
    if not group.keys.keys().isdisjoint(range(after + 1, before)):
        return False
    return any(low <= after and before <= high for low, high in group.served)


def _time_s(key: bytes) -> float:
    """The time in a key, or 0. A key may have no time, because the route `/splits` accepts any bounds."""
    match = _TIME_IN_KEY.search(key)
    return float(match[1]) if match else 0.0
