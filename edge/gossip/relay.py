"""Decides which devices on a shared channel repeat a broadcast. It does no I/O.

Flooding lets every device repeat every item, and the copies collide. Here a device repeats an item only for
neighbours that nobody else reaches (self-pruning). It knows whom each of its neighbours reaches, and starts
with all of them as *unreached*. For each copy that it hears, it strikes off the sender's neighbours. It also
strikes off those of every better-ranked neighbour that this copy reaches, directly or through other such
neighbours. The rank is the number of neighbours, so the work falls to few, well-placed devices.

For example, b and c both hear a, d and each other. a broadcasts. c leaves d to the better-ranked b, and only
b repeats. In a clique the first copy strikes off everybody, so an item costs one transmission.

Without losses this reaches every device. Otherwise, take the best-ranked device that has the item while a
neighbour lacks it. It kept silent, so a chain of better-ranked devices leads from a sender to that neighbour.
One of those has the item while the next lacks it, which is a contradiction.

A dead neighbour would break that chain, so a device relies only on neighbours that it has heard recently.
A cut between two others breaks it too. The device behind the cut then asks for a relay (`channel_grafts`).

Sets of neighbours are bit masks, because they are combined for every copy.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from math import inf
from zlib import crc32


class Relay:
    """What one device knows about its neighbours on the channel.

    Args:
        reach: for each neighbour that is on a channel, its own such neighbours. Links count too, because a
            broadcast also crosses them. So two gateways that are wired together do not both relay.
        on_channel: the neighbours that depend on this device's broadcasts.
        trust_s: how long the device relies on a neighbour after hearing it.
        leaves: devices that repeat nothing.
    """

    def __init__(
        self,
        device: str,
        reach: Mapping[str, Collection[str]],
        on_channel: Collection[str],
        trust_s: float = inf,
        leaves: Collection[str] = (),
    ) -> None:
        self.bits = {peer: 1 << n for n, peer in enumerate(reach)}
        self.everybody = sum(bit for peer, bit in self.bits.items() if peer in on_channel)
        own_rank = rank(device, reach)
        self._better_ranked = [
            peer for peer in reach if peer not in leaves and rank(peer, reach[peer]) > own_rank
        ]
        self._reach = reach
        self._trust_s = trust_s
        self._masks: dict[str, int] = {}
        self._heard_s: dict[str, float] = {}
        self._relayed_s: dict[str, float] = {}
        self._grafted: dict[str, int] = {}

    def on_graft(self, peer: str, origin: str) -> None:
        self._grafted[origin] = self.grafted(origin) | self.bits[peer]

    def on_prune(self, peer: str, origin: str) -> None:
        if origin in self._grafted:
            self._grafted[origin] &= ~self.bits[peer]

    def grafted(self, origin: str) -> int:
        """The neighbours that rely on this device for the items of `origin`, whoever else is in range."""
        return self._grafted.get(origin, 0)

    def on_heard(self, peer: str, now: float, *, relaying: bool = False) -> None:
        """Record a message from `peer`, and whether it carried another device's item."""
        self._heard_s[peer] = now
        if relaying:
            self._relayed_s[peer] = now

    def relays(self, now: float) -> int:
        """The number of neighbours that have relayed recently."""
        return sum(now - t_s <= self._trust_s for t_s in self._relayed_s.values())

    def reached_by(self, peer: str) -> int:
        """The neighbours that have an item once `peer` has broadcast it."""
        mask = self._masks.get(peer)
        if mask is None:
            its_neighbours = sum(self.bits.get(neighbour, 0) for neighbour in self._reach[peer])
            mask = self.bits[peer] | its_neighbours
            self._masks[peer] = mask
        return mask

    def left_to_others(self, sender: str, now: float, *, broadcast: bool = True) -> int:
        """The neighbours that get an item by `sender`'s `broadcast`, or through better-ranked ones."""
        reached = self.reached_by(sender) if broadcast else self.bits[sender]
        unreached = self.everybody & ~reached
        if not unreached:
            return reached
        trusted = [
            peer for peer in self._better_ranked if now - self._heard_s.get(peer, -inf) < self._trust_s
        ]
        # Each trusted neighbour that is reached covers its own neighbours. Repeat until nobody is added.
        before = 0
        while reached != before:
            before = reached
            for peer in trusted:
                if reached & self.bits[peer]:
                    reached |= self.reached_by(peer)
        return reached


def rank(device: str, neighbours: Collection[str]) -> tuple[int, int, str]:
    """A device's priority as a relay: more neighbours rank higher.

    A hash breaks ties, so that the result does not depend on how devices are numbered.
    """
    return len(neighbours), crc32(device.encode()), device
