"""A map that forgets its oldest entries, for state that peers could otherwise grow without limit."""

from __future__ import annotations

from collections import OrderedDict
from typing import TypeVar

K = TypeVar("K")
V = TypeVar("V")


class BoundedMap(OrderedDict[K, V]):
    """Keeps the `size_max` entries that were `put` last. Reading an entry does not make it newer.

    >>> recent = BoundedMap[str, int](2)
    >>> for number, key in enumerate("abac"):
    ...     recent.put(key, number)
    >>> dict(recent)
    {'a': 2, 'c': 3}
    """

    def __init__(self, size_max: int = 0) -> None:  # `copy` and `pickle` call it without arguments
        super().__init__()
        self.size_max = size_max

    def put(self, key: K, value: V) -> None:
        self[key] = value
        self.move_to_end(key)
        if len(self) > self.size_max:
            self.popitem(last=False)
