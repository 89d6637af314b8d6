"""Builds the digest in an IHAVE, and compares a neighbour's digest with the local items (`anti_entropy`)."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from edge.gossip.item_store import ItemStore
from edge.gossip.messages import IHave, StreamDigest, StreamId
from edge.gossip.speed_groups import SpeedGroup


class Difference(NamedTuple):
    """How a neighbour's digest differs from the local items."""

    listed: Collection[StreamId]
    """The streams that the digest lists."""
    streams: list[StreamDigest]
    """The listed streams that differ, as the neighbour has them."""
    rest_agrees: bool
    """Whether the hash of the unlisted streams matches."""
    grace_s: float
    """Younger items may still be on their way along the tree, by either side's estimate."""


def digest(
    item_store: ItemStore, group: SpeedGroup, listed: Collection[StreamId], *, answer: bool = False
) -> IHave:
    """The digest for a neighbour in `group`. With `answer`, it demands a reply."""
    late_ms = round(1e3 * group.lateness.timeout_s)
    return IHave(item_store.digest(listed), item_store.rest(listed), late_ms, answer)


def compare(item_store: ItemStore, ihave: IHave, now: float, late_s: float) -> Difference:
    """Compare a digest with the local items. `late_s` is this node's estimate of the tree's delay."""
    listed = {peer_digest.stream: None for peer_digest in ihave.streams}
    grace_s = max(1e-3 * ihave.late_ms, late_s)
    rest_agrees = item_store.agrees(ihave.rest, listed, now - grace_s)
    return Difference(listed, item_store.differing(ihave.streams), rest_agrees, grace_s)
