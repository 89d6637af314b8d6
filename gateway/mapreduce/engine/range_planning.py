"""Divides the keys that a job selects into splits.

After the survey of `planning`, each group counts the selected keys of its slots, page by page. Slots without
any get no task. A slot with too many for one split is cut where pages ended. Its pieces adjoin and the outer
ones are open-ended, so they cover the slot whatever is written meanwhile.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import groupby, pairwise
from math import ceil, inf

import msgspec

from gateway.mapreduce.engine.planning import (
    DEADLINE_S,
    KEYS_PER_SPLIT,
    Done,
    SlotCounts,
    Survey,
    cut,
    plan,
    split_size,
    survey,
)
from gateway.mapreduce.model.inputs import RangeSplit, StoreSplit
from gateway.mapreduce.model.key_ranges import KeyRanges
from gateway.store_reader import problem_of
from kv.client import Client, Reply
from kv.slots import slot_of
from underlay.node import Context

_PAGES_PER_SPLIT = 8
_TIME_IN_KEY = re.compile(rb":(\d{13}\.\d{3}):")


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
        survey(ctx, client, _Counting(client, workers, done, ranges, ctx.now + count_for_s).start, slots)


def relocated(split: StoreSplit, places: Sequence[StoreSplit]) -> RangeSplit:
    """The same keys, read from the groups that `planning.plan` found for their slots.

    They stay one task. A reducer may hold the output of an earlier attempt, and would count the records of
    an additional task twice.
    """
    parts = []
    for _, of_group in groupby(places, lambda place: place.group):
        same = list(of_group)
        parts.append(msgspec.structs.replace(same[0], slots=tuple(s for each in same for s in each.slots)))
    first, *rest = parts
    where = first.group, first.replicas, first.slots, first.revision
    if not isinstance(split, RangeSplit):
        return RangeSplit(*where, split.keys, None, elsewhere=tuple(rest))
    return RangeSplit(*where, split.keys, split.ranges, split.start, split.end, tuple(rest))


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
        self._counts = Counter[int]()
        self._page_ends: dict[int, list[tuple[bytes, int]]] = {}
        """By slot: keys at which it can be cut, each with the number of selected keys before it."""
        self._failed = False

    def start(self, ctx: Context, found: Survey, problem: str) -> None:
        if problem:
            self._done(ctx, [], problem)
            return
        for group, parts in sorted(found.items()):
            keys = {slot: count for part in parts for slot, count in part.keys.items()}
            self._groups[group] = SlotCounts(max(part.revision for part in parts), (), keys)
            self._uncounted[group] = sorted(each for part in parts if part.keys for each in part.served)
        for group in self._groups:
            self._count(ctx, group, b"")

    def _count(self, ctx: Context, group: str, start: bytes) -> None:
        uncounted, whole = self._uncounted[group], self._groups[group]
        if uncounted and ctx.now < self._until_s:
            limit = KEYS_PER_SPLIT // _PAGES_PER_SPLIT
            command = self._ranges.command(b"BH.COUNTSERIES", uncounted[0], start, limit, whole.revision)
            self._client.call(ctx, command, partial(self._on_page, group), deadline_s=DEADLINE_S, group=group)
            return
        for slot, count in whole.keys.items():
            if uncounted and slot >= max(uncounted[0][0], slot_of(start)):
                self._counts[slot] = count
        del self._uncounted[group]
        if not self._uncounted:
            self._done(ctx, list(self._splits()), "")

    def _on_page(self, group: str, ctx: Context, reply: Reply) -> None:
        if self._failed:
            return
        if reply.outcome is None or reply.outcome.failure:
            self._failed = True
            self._done(ctx, [], f"{group} did not count its keys: {problem_of(reply)}")
            return
        slots, counts, start = msgspec.convert(reply.outcome.value, tuple[list[int], list[int], bytes])
        self._counts.update(dict(zip(slots, counts, strict=True)))
        if start:
            slot = slot_of(start)
            self._page_ends.setdefault(slot, []).append((start, self._counts[slot]))
        else:
            del self._uncounted[group][0]
        self._count(ctx, group, start)

    def _splits(self) -> Iterator[RangeSplit]:
        counts = self._counts
        size = split_size(counts.total(), self._workers)
        for group, whole in self._groups.items():
            replicas = tuple(self._client.directory.replicas(group))
            for slot in sorted(slot for slot in whole.keys if counts[slot] > KEYS_PER_SPLIT):
                where = group, replicas, ((slot, slot),), whole.revision
                if self._ranges.whole_rows:
                    periods = self._periods(slot, size)
                    yield from (RangeSplit(*where, counts[slot] // len(periods), each) for each in periods)
                    continue
                for (start, before), (end, through) in pairwise(self._cuts(slot, size)):
                    yield RangeSplit(*where, through - before, self._ranges, start, end)
            small = {slot: counts[slot] for slot in whole.keys if 0 < counts[slot] <= KEYS_PER_SPLIT}
            for split in cut(group, replicas, [SlotCounts(whole.revision, (), small)], size):
                yield RangeSplit(group, replicas, split.slots, split.revision, split.keys, self._ranges)

    def _periods(self, slot: int, size: int) -> list[KeyRanges]:
        """Cut a slot by time. The ends of its pages are an even sample of its keys."""
        ranges = self._ranges
        matches = (_TIME_IN_KEY.search(key) for key, _ in self._page_ends.get(slot, ()))
        times = sorted(match[1] for match in matches if match)
        step = max(1, len(times) * size // self._counts[slot])
        cuts = [time for time in times[step::step] if ranges.low < time < (ranges.high or b"\xff")]
        bounds = [ranges.low, *dict.fromkeys(cuts), ranges.high]
        return [msgspec.structs.replace(ranges, low=low, high=high) for low, high in pairwise(bounds)]

    def _cuts(self, slot: int, size: int) -> list[tuple[bytes, int]]:
        """The bounds of a slot's pieces, which have about `size` keys or fewer."""
        total = self._counts[slot]
        even = total / ceil(total / size)
        cuts = [(b"", 0)]
        for key, before in self._page_ends.get(slot, ()):
            if len(cuts) * even <= before and cuts[-1][1] < before < total:
                cuts.append((key, before))
        return [*cuts, (b"", total)]
