"""Decides whether each message between two nodes passes, waits or is lost, before it enters its link.

A message waits here until the cluster's next step. So the nemesis can see that a node has sent it, and still
cut the node off before it arrives.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from heapq import heappop, heappush
from itertools import count
from random import Random
from typing import NamedTuple

Link = tuple[str, str]
"""A sender and a receiver."""
Send = Callable[[bool], None]
"""Sends one message. If the argument is true, the message is only recorded, and then lost."""

_HELD_MAX = 200
"""Bounds the burst that a release causes. Beyond it, a random held message is lost."""


class Noise(NamedTuple):
    """What happens on the links that are not cut."""

    lost_ratio: float = 0.0
    held_ratio: float = 0.0
    delay_s_max: float = 0.0


class Switch:
    """The messages that are delayed or held. The nemesis sets the public attributes."""

    def __init__(self, rng: Random) -> None:
        self.noise = Noise()
        self.cut: frozenset[Link] = frozenset()
        self.cut_holds = False
        """Whether a cut link holds its messages instead of losing them."""
        self._rng = rng
        self._order = count()
        self._waiting: list[tuple[float, int, Link, Send]] = []
        self._held: list[tuple[Link, Send]] = []

    def offer(self, link: Link, send: Send, now_s: float) -> None:
        due_s = now_s + self._rng.uniform(0, self.noise.delay_s_max)
        heappush(self._waiting, (due_s, next(self._order), link, send))

    def forward(self, now_s: float) -> None:
        """Decide on the messages whose delay is over."""
        while self._waiting and self._waiting[0][0] <= now_s:
            _, _, link, send = heappop(self._waiting)
            if link in self.cut and self.cut_holds:
                self._hold(link, send)
            elif link in self.cut or self._rng.random() < self.noise.lost_ratio:
                send(True)
            elif self._rng.random() < self.noise.held_ratio:
                self._hold(link, send)
            else:
                send(False)

    def release(self, ratio: float = 1.0, lost_on: Collection[Link] = ()) -> None:
        """Send a share of the held messages in random order, even across a cut."""
        self._rng.shuffle(self._held)
        for _ in range(round(ratio * len(self._held))):
            link, send = self._held.pop()
            send(link in lost_on)

    def release_from(self, sender: str) -> None:
        """Send the held messages of one node, oldest first unless a release has shuffled them."""
        for link, send in self._held:
            if link[0] == sender:
                send(False)
        self._held = [(link, send) for link, send in self._held if link[0] != sender]

    def _hold(self, link: Link, send: Send) -> None:
        self._held.append((link, send))
        if len(self._held) > _HELD_MAX:
            _, evicted = self._held.pop(self._rng.randrange(_HELD_MAX))
            evicted(True)
