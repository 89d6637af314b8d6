"""Configurations, which assign slots to groups, and pure functions that derive one from another."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby, pairwise
from typing import Annotated

import msgspec

from kv.operations import log_decoder
from kv.slots import SLOTS
from underlay.errors import InputError
from underlay.node import Address

SlotNumber = Annotated[int, msgspec.Meta(ge=0, lt=SLOTS)]
"""The bounds are checked when a message is decoded."""

Range = tuple[SlotNumber, SlotNumber]
"""An inclusive range of slots."""

UNASSIGNED = ""
"""Owns the slots before the first group has joined."""

GROUPS_MAX = 120
"""With this limit, a group's index fits one MessagePack byte, and any slot map fits 32 KiB."""

ENCODED_BYTES_MAX = 44 * 1024
"""A configuration must fit one message. This also limits the length of replica names."""

REPLICAS_MAX = 7

_NAME = re.compile(r"[a-z][a-z0-9-]{0,30}")
_ADDRESS = re.compile(r"[A-Za-z0-9._-]{1,63}/[A-Za-z0-9._-]{1,63}")


class Configuration(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An assignment of all slots to groups.

    >>> first = join(Configuration(), "g1", ["store1/g1"])
    >>> second = join(first, "g2", ["store2/g2"])
    >>> list(second.ranges())
    [(0, 8191, 'g1'), (8192, 16383, 'g2')]
    """

    number: int = 0
    """Sequence number. Configuration 0 has no groups."""
    groups: dict[str, tuple[Address, ...]] = {}
    """The replicas of each group, in the order of the groups' names."""
    runs: tuple[int, ...] = (SLOTS, 0)
    """Run-length encoding from slot 0: length, owner, length, ... Owner n is the nth group, and 0 is none."""

    def ranges(self) -> Iterator[tuple[int, int, str]]:
        """Yield maximal runs as (first slot, last slot, group), in slot order."""
        names = (UNASSIGNED, *self.groups)
        first = 0
        lengths = self.runs[::2]
        owners = self.runs[1::2]
        for length, owner in zip(lengths, owners, strict=True):
            yield first, first + length - 1, names[owner]
            first += length

    def table(self) -> list[str]:
        """The group of each slot."""
        table: list[str] = []
        for first, last, group in self.ranges():
            table += [group] * (last + 1 - first)
        return table

    def owner_of(self, slot: int) -> str:
        """The group of one slot; `table` is quicker for many."""
        return next(group for first, last, group in self.ranges() if first <= slot <= last)

    def slots_of(self, group: str) -> tuple[Range, ...]:
        return tuple((first, last) for first, last, owner in self.ranges() if owner == group)

    def encode(self) -> bytes:
        """At most `ENCODED_BYTES_MAX` bytes."""
        return _ENCODER.encode(self)

    @staticmethod
    def decode(data: bytes) -> Configuration:
        """The inverse of `encode`; raises msgspec.DecodeError."""
        return _DECODER.decode(data)


_ENCODER = msgspec.msgpack.Encoder()
_DECODER = msgspec.msgpack.Decoder(Configuration)
decode_logged_configuration = log_decoder(Configuration)


def join(configuration: Configuration, group: str, replicas: Iterable[Address]) -> Configuration:
    """Add a group and rebalance. For an existing group, only update its replicas. Raises InputError."""
    replicas = tuple(replicas)
    check_group(group, replicas)
    if len(configuration.groups) >= GROUPS_MAX and group not in configuration.groups:
        raise InputError(f"cannot add group {group!r}: the limit is {GROUPS_MAX} groups")
    groups = configuration.groups | {group: replicas}
    table = configuration.table()
    if group not in configuration.groups:
        table = balance(table, groups)
    return _following(configuration, groups, table)


def leave(configuration: Configuration, group: str) -> Configuration:
    """Remove a group and rebalance. Raises InputError."""
    if group not in configuration.groups:
        raise InputError(f"there is no group {group!r}")
    groups = {name: replicas for name, replicas in configuration.groups.items() if name != group}
    if not groups:
        raise InputError(f"{group!r} is the last group and cannot leave")
    return _following(configuration, groups, balance(configuration.table(), groups))


def move(configuration: Configuration, ranges: Iterable[Range], group: str) -> Configuration:
    """Assign these slots to a group. The next join or leave rebalances. Raises InputError."""
    if group not in configuration.groups:
        raise InputError(f"there is no group {group!r}")
    table = configuration.table()
    for first, last in ranges:
        if not 0 <= first <= last < SLOTS:
            raise InputError(f"{first}-{last} is not a valid slot range", hint=f"slots are 0 to {SLOTS - 1}")
        table[first : last + 1] = [group] * (last + 1 - first)
    return _following(configuration, configuration.groups, table)


def balance(table: list[str], groups: Iterable[str]) -> list[str]:
    """Balance the groups to within one slot, moving as few slots as possible.

    The largest groups keep the remainder. Groups give up their highest slots, so that ranges stay long.
    """
    slots: dict[str, list[int]] = {group: [] for group in sorted(groups)}
    if len(slots) == 1:
        (only_group,) = slots
        return [only_group] * len(table)
    spare: list[int] = []
    for slot, owner in enumerate(table):
        if owner in slots:
            slots[owner].append(slot)
        else:
            spare.append(slot)
    share, remainder = divmod(SLOTS, len(slots))
    by_size = sorted(slots, key=lambda group: -len(slots[group]))
    wanted = dict.fromkeys(by_size, share)
    for group in by_size[:remainder]:
        wanted[group] += 1
    for group, group_slots in slots.items():
        spare += group_slots[wanted[group] :]
        del group_slots[wanted[group] :]
    spare.sort()
    result = list(table)
    for group, group_slots in slots.items():
        missing = wanted[group] - len(group_slots)
        for slot in spare[:missing]:
            result[slot] = group
        del spare[:missing]
    return result


def reassigned(before: Configuration, after: Configuration) -> Iterator[tuple[range, str, str]]:
    """Yield the slots that change their group, as (slots, old group, new group).

    >>> first = join(Configuration(), "g1", ["store1/g1"])
    >>> list(reassigned(first, join(first, "g2", ["store2/g2"])))
    [(range(8192, 16384), 'g1', 'g2')]
    """
    old_runs = {first: group for first, _, group in before.ranges()}
    new_runs = {first: group for first, _, group in after.ranges()}
    source = owner = UNASSIGNED
    # Cut the slots wherever a run starts in either configuration. Each piece has one old and one new owner.
    starts = sorted(old_runs | new_runs)
    for first, end in pairwise([*starts, SLOTS]):
        source = old_runs.get(first, source)
        owner = new_runs.get(first, owner)
        if source != owner:
            yield range(first, end), source, owner


def compact(slots: Iterable[int]) -> tuple[Range, ...]:
    """Ascending slots as ranges.

    >>> compact([1, 2, 3, 7])
    ((1, 3), (7, 7))
    """
    ranges: list[Range] = []
    for slot in slots:
        if ranges:
            first, last = ranges[-1]
            if slot == last + 1:
                ranges[-1] = (first, slot)
                continue
        ranges.append((slot, slot))
    return tuple(ranges)


def expand(ranges: Iterable[Range]) -> Iterator[int]:
    """The slots of these ranges."""
    for first, last in ranges:
        yield from range(first, last + 1)


def read_ranges(text: str) -> tuple[Range, ...]:
    """`"0-99,512"` as ranges; raises InputError.

    >>> read_ranges("0-99,512")
    ((0, 99), (512, 512))
    """
    ranges: list[Range] = []
    for part in text.split(","):
        match = re.fullmatch(r"(\d{1,5})(?:-(\d{1,5}))?", part.strip())
        if match is None:
            raise InputError(f"{part!r} is not a valid slot range", hint="such as 512 or 0-99")
        first, last = match.groups()
        ranges.append((int(first), int(last or first)))
    return tuple(ranges)


def check_group(group: str, replicas: tuple[Address, ...]) -> None:
    """Raise InputError for an invalid group name or replica list."""
    if not _NAME.fullmatch(group):
        raise InputError(
            f"{group!r} is not a valid group name", hint="use lower-case letters, digits and dashes"
        )
    has_duplicates = len(set(replicas)) != len(replicas)
    if has_duplicates or not 1 <= len(replicas) <= REPLICAS_MAX:
        raise InputError(f"group {group!r} needs 1 to {REPLICAS_MAX} different replicas")
    for address in replicas:
        if not _ADDRESS.fullmatch(address):
            raise InputError(f"{address!r} is not a valid replica address", hint=f"such as store1/{group}")


def _following(
    before: Configuration, groups: Mapping[str, tuple[Address, ...]], table: Iterable[str]
) -> Configuration:
    groups = dict(sorted(groups.items()))
    index = {name: place for place, name in enumerate((UNASSIGNED, *groups))}
    runs: list[int] = []
    for owner, slots in groupby(table):
        runs += (len(list(slots)), index[owner])
    following = Configuration(before.number + 1, groups, tuple(runs))
    if len(following.encode()) > ENCODED_BYTES_MAX:
        raise InputError(
            f"the configuration exceeds {ENCODED_BYTES_MAX} bytes", hint="use shorter replica names"
        )
    return following
