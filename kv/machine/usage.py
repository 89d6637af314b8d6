"""Tells which slots have gained or lost keys, and lists keys with their sizes instead of their values."""

from __future__ import annotations

from collections.abc import Iterator

from kv.machine.commands import command
from kv.machine.keyspace import Keyspace
from kv.machine.reading import PAGE_WORK, RANGE_BYTES_MAX, page_limit, readable_revision, served_range
from kv.machine.records import Version
from kv.machine.slot import Slot
from kv.machine.values import size_of
from kv.operations import Command, Outcome

_PREFIX_TESTS_PER_WORK = 16
"""Testing a key against this many prefixes counts as one unit of work."""


@command("BH.CHANGES", 1, keys=(0, 0, 0))
def changes(slot: Slot, command: Command) -> Outcome:
    """The reply is [number of served slots, non-empty slots, their key counts, their last deletions].

    A last deletion is a revision. While it and the count stay the same, the slot has the same keys.
    """
    space = slot.space
    occupied = list(filter(space.serves, space.counts.nonzero()))
    counts = [space.counts.values[number] for number in occupied]
    # A long write updates `deletions` before readers can see its revision.
    deletions = [min(space.deletions.values[number], space.revision) for number in occupied]
    served_count = sum(last - first + 1 for first, last in space.served_ranges())
    return Outcome([served_count, occupied, counts, deletions])


@command("BH.SIZES", -6, keys=(0, 0, 0))
def sizes(slot: Slot, command: Command) -> Outcome:
    """`BH.SIZES slot start end limit revision [prefix...]`: a page of the keys without these prefixes.

    The reply is [revision, the slot's current key count, keys, sizes of their values, the next `start` or an
    empty one]. An empty `end` is the end of the slot, and an empty `revision` is the current one.
    """
    space = slot.space
    _, slot_text, start, end, limit, revision_text = command[:6]
    skipped_prefixes = command[6:]
    number, _ = served_range(space, slot_text, slot_text)
    limit_keys = page_limit(limit)
    revision = readable_revision(space, revision_text) if revision_text else space.revision
    sizes: dict[bytes, int] = {}
    page_bytes = 0
    next_start = b""
    work_max = space.records.work + PAGE_WORK
    for key, newest in _walk(space, number, start, end, revision, skipped_prefixes):
        full = len(sizes) == limit_keys or page_bytes > RANGE_BYTES_MAX or space.records.work > work_max
        # Never stop at `start` itself, because the next page would begin there again.
        if full and key > start:
            next_start = key
            break
        version = space.as_of(number, key, newest, revision)
        if version is None or version.value is None:
            continue
        if not key.startswith(skipped_prefixes):
            sizes[key] = size_of(version.value)
            page_bytes += len(key)
    return Outcome([revision, space.counts.values[number], list(sizes), list(sizes.values()), next_start])


def _walk(
    space: Keyspace, number: int, start: bytes, end: bytes, revision: int, skipped_prefixes: Command
) -> Iterator[tuple[bytes, Version]]:
    """Like `Keyspace.walk` in one slot, but jump past a skipped prefix after its first key."""
    while not end or start < end:
        for _, key, newest in space.walk(number, start, number, end, revision):
            yield key, newest
            space.records.work += len(skipped_prefixes) // _PREFIX_TESTS_PER_WORK
            if key.startswith(skipped_prefixes):
                prefix = next(filter(key.startswith, skipped_prefixes))
                # Seek past the keys with this prefix, except those whose next byte is 0xff. From such a key,
                # go on to the next possible key.
                start = max(prefix + b"\xff", key + b"\0")
                break
        else:
            return
