"""Holds what a device is about to broadcast on a shared channel, and paces it. It does no I/O.

Neighbours hear an item at the same instant, and would collide if they repeated it at once. So an item waits
here for a random time. Meanwhile other copies may make it needless (`relay`), and other items join its batch.

A channel that is offered too much delivers less, because frames collide, and each loss causes a request and a
repair. So a device pauses after each batch, long enough that it and the relays around it together keep to
`load_ratio` of the time. Its own items go first, then those that it relays, and repairs last. What has waited
too long is dropped from here, but not from the item store: neighbours can request it when there is room.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from math import inf

from edge.gossip.config import CONTROL_BYTES, GossipConfig
from edge.gossip.messages import GOSSIP_PROTOCOL, IP_UDP_BYTES, ITEMS_MAX, Batch, Copy, ItemId, Offer


class Urgency(IntEnum):
    """The order in which entries leave."""

    OWN = 0
    RELAYED = 1
    REPAIR = 2


@dataclass(slots=True)
class Entry:
    """A small item, or the offer of a large one, that waits for its broadcast."""

    content: Copy | Offer
    urgency: Urgency
    since_s: float
    unreached: int
    """The neighbours that need it, as a mask of `Relay.bits`."""


class Outbox:
    """The pending broadcasts of one device."""

    def __init__(self, config: GossipConfig) -> None:
        self.entries: dict[ItemId, Entry] = {}
        self.ready_s = -inf
        """The end of the pause after the last broadcast."""
        self._config = config

    def put(self, entry: Entry) -> None:
        """Add an entry. If its item is already queued, merge the two sets of unreached neighbours."""
        queued_entry = self.entries.setdefault(entry.content.item, entry)
        queued_entry.unreached |= entry.unreached

    def strike_off(self, key: ItemId, reached: int) -> None:
        """Record that the neighbours in `reached` get the item elsewhere. Drop it if nobody needs it."""
        entry = self.entries[key]
        entry.unreached &= ~reached
        if not entry.unreached:
            del self.entries[key]

    def take(self, now: float, relays: int, chance: float) -> Batch | Offer:
        """Remove and return the next message to broadcast, and start the pause that follows it.

        `relays` neighbours share the channel. `chance`, from 0 to 1, varies the pause, so that two busy
        senders that cannot hear each other do not keep colliding.
        """
        waiting = sorted(self.entries.values(), key=lambda entry: entry.urgency)
        first = waiting[0].content
        message: Batch | Offer
        if isinstance(first, Offer):
            message = first
            del self.entries[first.item]
        else:
            message = self._batch(waiting)
            for copy in message.copies:
                del self.entries[copy.item]
        config = self._config
        packet_bytes = IP_UDP_BYTES + GOSSIP_PROTOCOL.size(message)
        airtime_s = config.airtime_s * packet_bytes / CONTROL_BYTES
        channel_share = config.load_ratio / (1 + relays)
        # The pause must respect both the duty cycle and this device's share of the channel.
        airtimes_for_duty_cycle = 1 / config.duty_cycle_ratio
        airtimes_for_share = (0.5 + chance) / channel_share
        self.ready_s = now + airtime_s * max(airtimes_for_duty_cycle, airtimes_for_share)
        return message

    def drop_stale(self, now: float) -> bool:
        """Drop entries so old that neighbours will request them anyway. Returns whether there were any."""
        oldest_s = now - self._config.relay_wait_s - 2 * self._config.graft_timeout_s
        count_before = len(self.entries)
        self.entries = {key: entry for key, entry in self.entries.items() if entry.since_s >= oldest_s}
        return len(self.entries) < count_before

    def _batch(self, waiting: list[Entry]) -> Batch:
        """The first small items that fit `batch_bytes`, and at least one."""
        copies: list[Copy] = []
        for entry in waiting:
            if isinstance(entry.content, Copy):
                if copies and not self._fits((*copies, entry.content)):
                    break
                copies.append(entry.content)
        return Batch(tuple(copies))

    def _fits(self, copies: tuple[Copy, ...]) -> bool:
        size_bytes = IP_UDP_BYTES + GOSSIP_PROTOCOL.size(Batch(copies))
        return size_bytes <= self._config.batch_bytes and len(copies) <= ITEMS_MAX
