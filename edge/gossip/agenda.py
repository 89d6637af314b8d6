"""Orders a gossip node's missing items, so that finding the next requests does not visit all of them."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterator
from math import inf

from edge.gossip.messages import ItemId

Turn = tuple[bool, bool, int]
"""An item's priority: (whether it can wait, whether it is large, its number in the order of announcement).

Among the items that are due, the lowest goes first, so urgent items precede small and large ones.
Each is unique.
"""
_Entry = tuple[float, Turn, ItemId]
"""The due time, the priority and the item."""
_ALREADY_DUE_S = -inf


class Agenda:
    """A priority queue of items to request. Due items are ordered by `Turn`, and the others by due time."""

    def __init__(self) -> None:
        self._entries: list[_Entry] = []
        """Sorted. The first `due_count` entries are due, and have the time `_ALREADY_DUE_S`."""
        self._entry_of: dict[ItemId, _Entry] = {}
        self.due_count = 0

    @property
    def next_s(self) -> float:
        """The time of the first item that is not due yet, or infinity."""
        if self.due_count < len(self._entries):
            due_s, _, _ = self._entries[self.due_count]
            return due_s
        return inf

    def put(self, key: ItemId, due_s: float, turn: Turn) -> None:
        """Add an item, or move it to another time."""
        self.remove(key)
        entry = self._entry_of[key] = (due_s, turn, key)
        insort(self._entries, entry)

    def remove(self, key: ItemId) -> None:
        entry = self._entry_of.pop(key, None)
        if entry is not None:
            index = bisect_left(self._entries, entry)
            del self._entries[index]
            if index < self.due_count:
                self.due_count -= 1

    def advance(self, now: float) -> list[ItemId]:
        """Mark all items whose time has come as due, and return the newly due ones."""
        newly_due = []
        while self.next_s <= now:
            _, turn, key = self._entries.pop(self.due_count)
            entry = (_ALREADY_DUE_S, turn, key)
            self._entry_of[key] = entry
            insort(self._entries, entry, hi=self.due_count)
            self.due_count += 1
            newly_due.append(key)
        return newly_due

    def due(self) -> Iterator[ItemId]:
        """Yield the due items in order of priority. The agenda must not change during the iteration."""
        for index in range(self.due_count):
            _, _, key = self._entries[index]
            yield key
