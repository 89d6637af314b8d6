"""Gossip dissemination: birdhouses forward observations to their neighbours until all have them.

An *item* is one observation, and a *stream* is the numbered items from one incarnation of a device. A small
item fits in one datagram. A large item is announced with an *offer*, and fetched in chunks. A *digest* lists
the items that a node has. A *leaf* is a device that does not forward other devices' items.

Start at `plumtree`, which is the node, with its `messages` and `config`. `Plumtree.on_gossip` handles the
main message. The node owns these helpers:

- When is IHAVE sent, and what does it list? `anti_entropy`, with `digests` and `channel_digests`
- When is GRAFT sent, and to whom? `repair`, with `fetch`, `agenda` and `source`
- How is it answered? `serving`
- How is a dead edge found and replaced? `overlay`, with `tree`
- Who relays on a shared channel? `channel`, with `relay`, `channel_grafts`, `outbox` and `requests`
- How does a quiet network notice a loss? `checking`
- What if a picture's offer is lost, and who fetches the picture? `offers`, `on_demand`
- What does a node keep, and how does it reach the sink? `retention`, with `item_store`; `delivery`
- Who takes the items of a sleeping device, which runs `sleeper` instead? `handovers`, with `custody`

Each module states its own timers and limits, and `speed_groups` keeps separate timers for fast and slow
links. `addresses` names the neighbours' nodes. `frames` tells payload from control traffic in real packets.
"""
