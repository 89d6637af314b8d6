"""The addresses of a gossip node's neighbours, which all run a node of the same name."""

from __future__ import annotations

from underlay.node import Address, Context, in_range


def address_of(ctx: Context, peer: str) -> Address:
    """The address of the gossip node on the device `peer`."""
    _, _, name = ctx.address.partition("/")
    return f"{peer}/{name}"


def broadcast_address(ctx: Context) -> Address:
    """The address of all gossip nodes that are one hop away."""
    _, _, name = ctx.address.partition("/")
    return in_range(name)
