"""Sharding: a controller assigns slots to groups, which migrate them (docs/algorithms/sharding.md).

Start at `config`, which defines an assignment. `server` has the nodes.

- Who decides the next configuration? `controller`
- Does a group own a slot now? `machine`
- How does a slot move? `moves`, `messages`
"""
