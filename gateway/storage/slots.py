"""Finds keys by their prefix in every slot, without reading the other keys."""

from __future__ import annotations

from collections.abc import Callable

from gateway.storage.script import ROUTE_BY_KEY, Script, SlotsMissing
from kv.client.directory import Directory
from kv.slots import SLOTS

WINDOW_SLOTS = 2048
"""The slots that one `BH.SLOTS` may cover, so that its reply fits in a message."""

VisitSlot = Callable[[str, int], Script[None]]
"""Takes a group and one of its slots."""


def visit_slots(directory: Directory, first: int, count: int, visit: VisitSlot) -> Script[int | None]:
    """Visit at most `count` of the slots that have keys, from `first` on, and in order.

    Return the slot at which to continue, or None after the last. Raises `SlotsMissing` if a slot has moved
    meanwhile, because `BH.KEYS` would have found it empty.
    """
    last = min(first + WINDOW_SLOTS, SLOTS) - 1
    command = b"BH.SLOTS", b"%d" % first, b"%d" % last
    yield (b"EXISTS", b""), ROUTE_BY_KEY  # any read fills the client's directory
    served: dict[str, list[int]] = {}
    occupied: list[tuple[int, str]] = []
    for group in list(directory.groups):
        _, served[group], slots, _ = yield command, group
        occupied += [(slot, group) for slot in slots]
    if sum(map(count_slots, served.values())) != last - first + 1:
        raise SlotsMissing("some slots are moving to another group")
    occupied.sort()
    for slot, group in occupied[:count]:
        yield from visit(group, slot)
    for group in dict.fromkeys(group for _, group in occupied[:count]):
        _, range_ends, _, _ = yield command, group
        if range_ends != served[group]:
            raise SlotsMissing("some slots have moved to another group")
    if len(occupied) > count:
        next_slot, _ = occupied[count]
        return next_slot
    return last + 1 if last + 1 < SLOTS else None


def count_slots(range_ends: list[int]) -> int:
    """Count the slots of ranges that are listed as first, last, first, last, ..., both included."""
    firsts = range_ends[0::2]
    lasts = range_ends[1::2]
    return sum(last - first + 1 for first, last in zip(firsts, lasts, strict=True))
