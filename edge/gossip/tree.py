"""One node's eager and lazy edges on point-to-point links. It sends no messages.

New observations (*items*) are pushed over *eager* edges. *Lazy* edges carry only digests and repairs
(`plumtree`).

Plumtree (SRDS 2007) leaves the initial tree and failure detection to a membership protocol. Here the
neighbours are the devices in range, and these rules apply:

- Nodes are ranked by a hash of their names. A node joins its best-ranked neighbour that has room for a child.
  Ranks decrease along every edge, so there are no cycles. A clique gets one tree of the least depth that
  `eager_max` allows. Other networks get a forest, which announcements then join.
- A silent edge is suspected after `SUSPECT_AFTER_GAPS` mean gaps. For Poisson arrivals, that is a false alarm
  once in e^6 = 400 gaps. The edge is dead if a probe also gets no reply.
- The tolerated silence is at least `SILENCE_MIN_S` and two exchanges. It doubles with each answered probe, up
  to `timeout_max_s`. The mean gap needs a few seconds of traffic to adapt.
- A dead neighbour is tried again after `RETRY_MIN_S`. That pause doubles up to `retry_max_s`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import islice
from math import inf
from typing import TYPE_CHECKING
from zlib import crc32

from edge.gossip.config import GossipConfig
from edge.gossip.messages import ItemId
from underlay.retry import RetryPolicy

if TYPE_CHECKING:
    from random import Random

SUSPECT_AFTER_GAPS = 6.0
SILENCE_MIN_S = 0.3
RETRY_MIN_S = 1.0
SLOW_EXCHANGES = 10
"""On a slow link, the longest silence, the longest retry pause and `PRUNING_S` last this many exchanges."""
PRUNING_ONE_IN_MAX = 1024
PRUNING_S = 2.0
"""Mean time between items that may prune. It must far exceed the time that an item needs to spread."""
_GAP_WEIGHT = 1 / 32
_HASH_MULTIPLIER = 0x9E3779B1


@dataclass(slots=True)
class Edge:
    """State of the edge to one neighbour."""

    heard_s: float
    """Time of the last message of any kind."""
    exchange_s: float
    """Time for a small request and its answer. The timers above are stretched to fit it."""
    silence: RetryPolicy
    """Lower and upper limits on how long the edge may be silent before it is suspected."""
    eager: bool = False
    item_s: float = 0.0
    """Time of the last item, or of becoming eager."""
    gap_s: float = inf
    """Mean time between items, initially a guess."""
    feeds: int = 0
    """Number of samples in that mean."""
    due_s: float = inf
    """Time at which the edge becomes suspect."""
    quiet: int = 0
    """Probes answered since the last item. Each doubles the tolerated silence."""
    pruned_s: float = -inf
    failures: int = 0
    """Consecutive unanswered probes."""
    retry_s: float = -inf
    """The neighbour is presumed dead until this time."""


class Tree:
    """The edges of one node."""

    def __init__(self, config: GossipConfig, now: float, rng: Random) -> None:
        self.edges = {
            peer: _new_edge(config, peer, now) for peer in config.neighbours if peer not in config.on_channel
        }
        self.eager: dict[str, None] = {}
        self._probed_s: dict[str, float] = {}
        """The time of each outstanding probe."""
        self._eager_max = config.eager_max
        self._config = config
        slow_pruning_s = [SLOW_EXCHANGES * edge.exchange_s for edge in self.edges.values()]
        self._pruning_s = max([PRUNING_S, *slow_pruning_s])
        self._items = 0
        self._item_s = 0.0
        self._item_gap_s = inf
        turns = list(self.edges)
        rng.shuffle(turns)
        self._turns = dict.fromkeys(turns)
        """Neighbours, least recently contacted first. The initial order is random."""

    def initial_eager(self, device: str) -> list[str]:
        """Return the initial eager neighbours: all of them if they fit, otherwise the parent by rank."""
        if len(self.edges) <= self._eager_max:
            return list(self.edges)
        if self._eager_max == 1:
            return [min(self.edges, key=lambda peer: self.edges[peer].exchange_s)]
        own_rank = _rank(device)
        ranks = (_rank(peer) for peer in self.edges if peer not in self._config.leaves)
        better_ranks = sorted(rank for rank in ranks if rank < own_rank)
        if not better_ranks:
            return []
        own_position = len(better_ranks)
        children_max = self._eager_max - 1  # Each parent keeps one eager edge for its own parent.
        _, parent = better_ranks[_parent(own_position, children_max)]
        return [parent]

    def count(self, now: float) -> None:
        """Update the mean time between new items."""
        self._items += 1
        if self._items == 2:
            self._item_gap_s = now - self._item_s
        elif self._items > 2:
            # Early samples weigh more. Later this is a moving average with a fixed weight.
            weight = max(_GAP_WEIGHT, 1 / self._items)
            gap_s = now - self._item_s
            self._item_gap_s += (gap_s - self._item_gap_s) * weight
        self._item_s = now

    def may_prune(self, item: ItemId) -> bool:
        """Whether a duplicate of this item may prune an edge.

        One item breaks each cycle at one edge: where its two copies meet. Two items that travel at the same
        time may meet at different edges, and pruning both would split the tree. In the ring a-b-c-d-e, a's
        item prunes c-d and c's item prunes e-a, which cuts d and e off from the rest.

        So only rare items may prune, about one every `PRUNING_S`. Each node derives from the rate of items
        how rare that is: one in 2**n. An item is chosen if n bits of a hash of its id are zero. All nodes
        compute the same hash, so they choose the same items without any message. A node that estimates a
        larger n chooses a subset of them.
        """
        one_in = 1
        while one_in * self._item_gap_s < self._pruning_s and one_in < PRUNING_ONE_IN_MAX:
            one_in *= 2
        item_hash = ((item.stream.epoch + item.number) * _HASH_MULTIPLIER) & 0xFFFFFFFF
        # Test n bits of the hash, starting at bit 12.
        return (item_hash >> 12) % one_in == 0

    def attach(self, peer: str, now: float) -> bool:
        """Make the edge eager. Returns False if that would exceed `eager_max`."""
        edge = self.edges[peer]
        if not edge.eager:
            if len(self.eager) >= self._eager_max:
                return False
            edge.eager = True
            edge.item_s = now
            edge.gap_s = edge.silence.ceiling_s / SUSPECT_AFTER_GAPS
            edge.feeds = edge.quiet = 0
            edge.due_s = now + self._tolerated_s(edge)
            self._probed_s.pop(peer, None)
            self.eager[peer] = None
        return True

    def detach(self, peer: str) -> None:
        """Make the edge lazy."""
        self.edges[peer].eager = False
        self.eager.pop(peer, None)

    def on_item(self, peer: str, now: float) -> float:
        """Record an item from the peer, and return the time at which the edge next becomes suspect."""
        edge = self.edges.get(peer)
        if edge is not None and edge.eager:
            edge.feeds += 1
            gap_s = min(now - edge.item_s, self._tolerated_s(edge))
            # This is the plain mean of the first samples, and a moving average after them.
            edge.gap_s += max(_GAP_WEIGHT, 1 / edge.feeds) * (gap_s - edge.gap_s)
            edge.item_s = now
            edge.quiet = 0
            edge.due_s = now + self._tolerated_s(edge)
            return edge.due_s
        return inf

    def on_heard(self, peer: str, now: float) -> float | None:
        """Record a message from the peer. Returns the response time if a probe was outstanding."""
        edge = self.edges[peer]
        edge.heard_s = now
        edge.failures = 0
        edge.retry_s = -inf
        if peer not in self._probed_s:
            return None
        # The peer is alive and just had nothing to send.
        edge.quiet += 1
        edge.due_s = now + self._tolerated_s(edge)
        return now - self._probed_s.pop(peer)

    def on_probe_sent(self, peer: str, now: float) -> None:
        self._probed_s.setdefault(peer, now)

    def suspects(self, now: float) -> list[str]:
        """Return eager neighbours that have been silent for too long and have not been probed yet."""
        return [peer for peer in self.eager if peer not in self._probed_s and now >= self.edges[peer].due_s]

    def any_suspected(self) -> bool:
        """Whether an eager neighbour is suspected."""
        return not self._probed_s.keys().isdisjoint(self.eager)

    def take_dead(self, now: float, answer_s: Callable[[str], float], rng: Random) -> list[str]:
        """Detach and back off from neighbours whose probe has timed out. Returns those that were eager."""
        dead = []
        for peer, probed_s in list(self._probed_s.items()):
            if now - probed_s >= answer_s(peer):
                edge = self.edges[peer]
                if edge.eager:
                    dead.append(peer)
                    self.detach(peer)
                del self._probed_s[peer]
                edge.retry_s = now + self.retry_policy(peer).pause_s(edge.failures, rng)
                edge.failures += 1
        return dead

    def next_check_s(self, answer_s: Callable[[str], float]) -> float:
        """The next time to call `suspects` and `take_dead`, or infinity."""
        answers_s = [probed_s + answer_s(peer) for peer, probed_s in self._probed_s.items()]
        silences_s = [self.edges[peer].due_s for peer in self.eager if peer not in self._probed_s]
        return min(answers_s + silences_s, default=inf)

    def next_turn(
        self, now: float, at_most: int, *, lazy_only: bool = False, among: Callable[[str], bool] = bool
    ) -> list[str]:
        """Select neighbours round robin, skipping those presumed dead."""
        candidates = filter(among, self._candidates(now, lazy_only))
        chosen = list(islice(candidates, at_most))
        for peer in chosen:
            # Inserting the key again moves the neighbour to the end of the order.
            self._turns[peer] = self._turns.pop(peer)
        return chosen

    def is_long_silent(self, peer: str, now: float, turn_s: float) -> bool:
        """Whether the peer has been silent for three rounds, at `turn_s` per neighbour."""
        edge = self.edges[peer]
        return now - edge.heard_s > max(edge.silence.ceiling_s, 3 * turn_s * len(self.edges))

    def retry_policy(self, peer: str) -> RetryPolicy:
        """The pauses between attempts to reach the peer."""
        exchange_s = self.edges[peer].exchange_s
        ceiling_s = max(self._config.retry_max_s, SLOW_EXCHANGES * exchange_s)
        return RetryPolicy(floor_s=2 * exchange_s, first_s=min(RETRY_MIN_S, ceiling_s), ceiling_s=ceiling_s)

    def _tolerated_s(self, edge: Edge) -> float:
        """The longest silence that raises no suspicion."""
        return edge.silence.backed_off_s(SUSPECT_AFTER_GAPS * edge.gap_s, edge.quiet)

    def _candidates(self, now: float, lazy_only: bool) -> Iterator[str]:
        for peer in self._turns:
            edge = self.edges[peer]
            if lazy_only and edge.eager:
                continue
            if edge.retry_s <= now:
                yield peer


def _new_edge(config: GossipConfig, peer: str, now: float) -> Edge:
    exchange_s = config.exchanges_s.get(peer, config.exchange_s)
    silence_max_s = max(config.timeout_max_s, SLOW_EXCHANGES * exchange_s)
    silence = RetryPolicy(floor_s=max(SILENCE_MIN_S, 2 * exchange_s), ceiling_s=silence_max_s)
    return Edge(heard_s=now, exchange_s=exchange_s, silence=silence)


def _parent(position: int, arity: int) -> int:
    """Return a node's parent in a tree that is filled evenly, level by level. The root is position 0.

    >>> [_parent(position, 2) for position in range(1, 7)]
    [0, 0, 1, 2, 1, 2]
    """
    # Descend to the node's level. The level above it holds the possible parents.
    level_start = 1
    first_parent = 0
    parent_count = 1
    while position >= level_start + parent_count * arity:
        first_parent = level_start
        parent_count *= arity
        level_start += parent_count
    return first_parent + (position - level_start) % parent_count


def _rank(device: str) -> tuple[int, str]:
    """Rank by hash, so that the choice of the root does not depend on how devices are numbered."""
    return crc32(device.encode()), device
