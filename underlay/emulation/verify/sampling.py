"""Chooses the links to probe where there are too many to probe all.

Probes test the ether and the kernel, and those are the same on every link. So a sample is enough if it has
every kind of link. The frame counts after the run are still checked on all.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import NamedTuple

from underlay.links.spec import LinkSpec
from underlay.network import Network

DIRECTIONS_MAX = 600
"""The most directions to probe. A very lossy one needs more probes, and counts as more than one."""


class Sender(NamedTuple):
    """A device on one medium, and all who hear it there."""

    medium: str
    source: str
    targets: tuple[str, ...]
    spec: LinkSpec
    shared: bool


def senders_of(network: Network) -> list[Sender]:
    senders = [
        Sender(link.name, source, (link.other(source),), link.spec_from(source), shared=False)
        for link in network.links
        for source in (link.a, link.b)
    ]
    for channel in network.channels:
        hearers: dict[str, list[str]] = {member: [] for member in channel.members}
        for a, b in channel.pairs:
            hearers[a].append(b)
            hearers[b].append(a)
        senders += [
            Sender(channel.name, device, tuple(hearers[device]), channel.spec, shared=True)
            for device in hearers
        ]
    return senders


def sample(senders: list[Sender], weight: Callable[[LinkSpec], float]) -> list[Sender]:
    """Choose senders with up to `DIRECTIONS_MAX` directions in total, and keep their order.

    One sender of each kind of link is chosen first. The rest is a random choice with a fixed seed.
    Each direction counts as the `weight` of its spec.
    """
    shuffled = list(range(len(senders)))
    Random(0).shuffle(shuffled)
    candidates = dict.fromkeys(_representatives(senders, shuffled) + shuffled)
    chosen: list[int] = []
    directions = 0.0
    for index in candidates:
        cost = len(senders[index].targets) * weight(senders[index].spec)
        if not chosen or directions + cost <= DIRECTIONS_MAX:
            chosen.append(index)
            directions += cost
    return [senders[index] for index in sorted(chosen)]


def _representatives(senders: list[Sender], indices: list[int]) -> list[int]:
    """For each kind of link, the index of a sender with the fewest hearers, but at least one."""
    audible = [index for index in indices if senders[index].targets]
    audible.sort(key=lambda index: len(senders[index].targets), reverse=True)
    by_kind: dict[tuple[LinkSpec, bool], int] = {}
    for index in audible:
        sender = senders[index]
        by_kind[sender.spec, sender.shared] = index  # A later one replaces an earlier one.
    return list(by_kind.values())
