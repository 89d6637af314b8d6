"""Gossip dissemination: birdhouses forward observations to their neighbours until all have them.

An *item* is one observation, and a *stream* is the numbered items from one incarnation of a device. A small
item fits in one datagram. A large item is announced with an *offer*, and fetched in chunks. A *digest* lists
the items that a node has. A *leaf* is a device that does not forward other devices' items.

Start at `peer`, with its `messages` and `config`. The node is built in layers. From the bottom, each with the
modules that keep its state:

- Plumtree's grafting and pruning: `overlay`, with `tree` and `speed_groups`
- Broadcasts and relays on a shared channel: `channel`, with `relay`, `outbox` and `requests`
- Announcements and repair: `anti_entropy`, with `fetch`, `agenda` and `source`
- Noticing losses on a quiet network: `checking`
- Offering pictures, and fetching them on demand: `offers`, `on_demand`
- Publishing, forwarding and delivering: `peer`, with `item_store`

A sleeping device runs `sleeper` instead, and a neighbour keeps its data in `custody`. `frames` tells payload
from control traffic in real packets.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from edge.gossip.config import GossipConfig

if TYPE_CHECKING:
    from edge.gossip.peer import GossipPeer
else:
    # Every spec needs the settings, but few commands need the protocol.
    def __getattr__(name: str) -> object:
        if name == "GossipPeer":
            return import_module("edge.gossip.peer").GossipPeer
        raise AttributeError(f"module 'edge.gossip' has no attribute {name!r}")


__all__ = ["GossipConfig", "GossipPeer"]
