"""Divides the store into splits of whole slots. `range_planning` builds on its survey.

Each group's leader reports its slots and their key counts. Unless the groups together serve each slot exactly
once, the client's list of groups is outdated, or slots are moving and planning has to be retried. A split
belongs to one group and is read at the revision of that group's reply.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import pairwise, product
from math import ceil

import msgspec

from gateway.mapreduce.inputs.splits import StoreSplit
from kv.client import Client, Reply
from kv.integrity import dispute
from kv.slots import SLOTS
from underlay.node import Address, Context
from underlay.support.intervals import union

KEYS_PER_SPLIT = 20_000
SPLITS_PER_WORKER = 4
"""The target for small inputs. More splits balance the load better but add overhead."""
KEYS_MIN = 50
"""Smaller splits are not worth starting a process."""
WINDOW_SLOTS = 2048
"""Slots per request, so that the reply fits in a message."""
DEADLINE_S = 20.0

Done = Callable[[Context, list[StoreSplit], str], None]
"""Called with the splits or an error. The error `MOVING` is transient."""
MOVING = "slots are moving"


class SlotCounts(msgspec.Struct, frozen=True):
    """A leader's reply: the slots it serves and the number of keys in each."""

    revision: int
    served: tuple[tuple[int, int], ...]
    keys: dict[int, int]


Survey = dict[str, list[SlotCounts]]
"""The replies by group."""
Surveyed = Callable[[Context, Survey, str], None]


def plan(
    ctx: Context,
    client: Client[Context],
    workers: int,
    done: Done,
    wanted: Sequence[tuple[int, int]] = ((0, SLOTS - 1),),
) -> None:
    """Plan splits of the inclusive slot ranges `wanted` for `workers` workers. Calls `done` once."""

    def on_surveyed(ctx: Context, replies: Survey, problem: str) -> None:
        keys = sum(sum(part.keys.values()) for parts in replies.values() for part in parts)
        size = split_size(keys, workers)
        splits: list[StoreSplit] = []
        for group in sorted(replies):
            replicas = tuple(client.directory.replicas(group))
            splits.extend(cut(group, replicas, replies[group], size))
        done(ctx, splits, problem)

    survey(ctx, client, on_surveyed, wanted)


def survey(ctx: Context, client: Client[Context], done: Surveyed, wanted: Sequence[tuple[int, int]]) -> None:
    """Ask every group which of the `wanted` slots it serves. Calls `done` once."""
    # Any read fills the client's directory of groups.
    client.call(ctx, (b"EXISTS", b""), _Surveying(client, done, wanted).start, deadline_s=DEADLINE_S)


class _Surveying:
    def __init__(self, client: Client[Context], done: Surveyed, wanted: Sequence[tuple[int, int]]) -> None:
        self._client = client
        self._done = done
        self._wanted = tuple(wanted)
        self._groups: list[str] = []
        self._left = 0
        self._counts: Survey = {}
        self._ended = False

    def start(self, ctx: Context, first_reply: Reply) -> None:
        groups = self._groups = list(self._client.directory.groups)
        if first_reply.outcome is None or not groups or dispute.is_cause_of(first_reply.outcome.failure):
            self._end(ctx, {}, f"the storage tier does not answer: {first_reply.trouble or 'no known group'}")
            return
        windows = list(_windows(self._wanted))
        self._left = len(windows) * len(groups)
        for group, (first, last) in product(groups, windows):
            command = (b"BH.SLOTS", b"%d" % first, b"%d" % last)
            self._client.call(
                ctx, command, partial(self._on_reply, group), deadline_s=DEADLINE_S, group=group
            )

    def _on_reply(self, group: str, ctx: Context, reply: Reply) -> None:
        self._left -= 1
        if reply.outcome is None or reply.outcome.failure:
            error = reply.trouble if reply.outcome is None else reply.outcome.failure
            self._end(ctx, {}, f"{group} did not report its slots: {error}")
            return
        revision, served, slots, keys = msgspec.convert(
            reply.outcome.value, tuple[int, list[int], list[int], list[int]]
        )
        # The reply lists the ranges as first, last, first, last, ...
        ranges = tuple(zip(served[::2], served[1::2], strict=True))
        counted = SlotCounts(revision, ranges, dict(zip(slots, keys, strict=True)))
        self._counts.setdefault(group, []).append(counted)
        if self._left == 0:
            self._finish(ctx)

    def _finish(self, ctx: Context) -> None:
        served: list[tuple[int, int]] = []
        for replies in self._counts.values():
            for reply in replies:
                served += reply.served
        served.sort()
        # Each wanted slot must be served exactly once.
        has_overlap = any(last >= next_first for (_, last), (next_first, _) in pairwise(served))
        if has_overlap or _total(served) != _total(self._wanted):
            self._end(ctx, {}, MOVING)
            return
        self._end(ctx, self._counts, problem="")

    def _end(self, ctx: Context, survey: Survey, problem: str) -> None:
        if self._ended:
            return
        self._ended = True
        if problem and self._groups:
            self._client.refresh(ctx, partial(self._on_refreshed, problem))
        else:
            self._done(ctx, survey, problem)

    def _on_refreshed(self, problem: str, ctx: Context) -> None:
        if list(self._client.directory.groups) == self._groups:
            self._done(ctx, {}, problem)
        else:
            survey(ctx, self._client, self._done, self._wanted)


def split_size(keys: int, workers: int) -> int:
    """Return the target number of keys per split.

    >>> split_size(1000, 4), split_size(4_000_000, 4), split_size(0, 4)
    (63, 20000, 50)
    """
    even_share = ceil(keys / max(1, SPLITS_PER_WORKER * workers))
    return max(KEYS_MIN, min(KEYS_PER_SPLIT, even_share))


def cut(
    group: str, replicas: tuple[Address, ...], counts: Iterable[SlotCounts], size: int
) -> Iterator[StoreSplit]:
    """Group non-empty slots into splits of about `size` keys. A slot is never divided."""
    counts = list(counts)
    revision = max((part.revision for part in counts), default=0)
    keys = sorted((slot, count) for part in counts for slot, count in part.keys.items())
    split_slots: list[int] = []
    split_keys = 0
    for slot, count in keys:
        # Start a new split if more than half of this slot's keys would exceed the size.
        if split_slots and split_keys + count / 2 > size:
            yield StoreSplit(group, replicas, _ranges(split_slots), revision, split_keys)
            split_slots, split_keys = [], 0
        split_slots.append(slot)
        split_keys += count
    if split_slots:
        yield StoreSplit(group, replicas, _ranges(split_slots), revision, split_keys)


def _ranges(slots: list[int]) -> tuple[tuple[int, int], ...]:
    """Join consecutive slots into inclusive ranges."""
    half_open_ranges = union((slot, slot + 1) for slot in slots)
    return tuple((int(first), int(end) - 1) for first, end in half_open_ranges)


def _windows(wanted: Iterable[tuple[int, int]]) -> Iterator[tuple[int, int]]:
    for first, last in wanted:
        for begin in range(first, last + 1, WINDOW_SLOTS):
            yield begin, min(last, begin + WINDOW_SLOTS - 1)


def _total(ranges: Iterable[tuple[int, int]]) -> int:
    return sum(last - first + 1 for first, last in ranges)
