"""Gives a gossip node separate timers for links of very different speed.

A hub with one neighbour on LoRa may send it a digest every few minutes. If that interval held for its Wi-Fi
neighbours too, a lost frame there would go unnoticed for as long. So the neighbours are in *groups* of
similar speed. Each group has its own announcements and measures its own delays. Most devices have one group.

Both timeouts of a group start at `graft_timeout_s`, and then follow the measured delays (`underlay.retry`).
They are at least `TIMEOUT_S_MIN` and `exchange_s`, and at most `timeout_max_s`, unless the link needs more.
`topologies.planning.architectures.gossip_media` forms the groups, and derives their settings from the links.
"""

from __future__ import annotations

import msgspec

from edge.gossip.config import GossipConfig
from underlay.retry import RetryPolicy, RetryTimer

TIMEOUT_S_MIN = 0.15


class SpeedGroup:
    """The timers for a group of neighbours of similar speed."""

    def __init__(self, number: int, config: GossipConfig) -> None:
        self.number = number
        self.config = config
        """The node's settings with this group's intervals."""
        policy = RetryPolicy(
            floor_s=max(TIMEOUT_S_MIN, config.exchange_s),
            first_s=config.graft_timeout_s,
            ceiling_s=config.timeout_max_s,
        )
        self.lateness = RetryTimer(policy)
        """Delay between an item's announcement and its arrival through the tree."""
        self.probe_timeout = RetryTimer(policy, deviations=2.0)
        self.interval_s = config.announce_interval_s
        """The present time between announcements."""
        self.announced_hash = 0


class SpeedGroups:
    """All groups of one node. The channel belongs to `main`."""

    def __init__(self, config: GossipConfig) -> None:
        self.main = SpeedGroup(0, config)
        self.all = [self.main]
        self._of: dict[str, SpeedGroup] = {}
        for speed in config.other_speeds:
            intervals = msgspec.structs.asdict(speed)
            group_config = msgspec.structs.replace(config, **intervals)
            group = SpeedGroup(number=len(self.all), config=group_config)
            self.all.append(group)
            for peer in speed.neighbours:
                self._of[peer] = group

    def of(self, peer: str) -> SpeedGroup:
        return self._of.get(peer, self.main)
