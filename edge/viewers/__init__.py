"""Viewers: people who ask for a birdhouse's latest observation (docs/failures/viewers.md).

Start at `node`, which makes the requests. `star`, `caching` and `gossip` each fetch the answers in their way.
"""
