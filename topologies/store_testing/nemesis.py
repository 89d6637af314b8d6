"""The random schedule of the stage `partitions`: rounds of cuts that follow each other without a pause.

Most bugs of a replicated store need a leader that is replaced at a bad moment, by a node that has missed
something. So a cut usually hits the leader, and lasts only until a successor shows in the `traffic`. The next
cut hits that successor, while the deposed leader returns with writes that it never committed. The idea is
that of the unreliable "Figure 8" test in MIT's Raft lab.

Faults can mask each other: a late message repairs the log that a cut left incomplete. So each round uses only
some kinds of fault (swarm testing). All weights and times here are assumptions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from itertools import permutations, product
from random import Random
from typing import Literal, NamedTuple

from topologies.store_testing.cluster import Cluster
from topologies.store_testing.results import FaultSpan
from topologies.store_testing.switch import Noise

Shape = Literal["leader", "follower", "outgoing", "incoming", "bridge", "hub", "all"]
"""What is cut. `outgoing` and `incoming` are the leader's links in one direction.

Two halves share one node: a follower in a `bridge`, and the leader in a `hub`.
"""
Ending = Literal["campaign", "takeover", "write", "later"]
"""When a cut of a minority ends.

- `campaign`: another node has asked for votes, but has no reply yet.
- `takeover`: it has won, but none of its messages as a leader has arrived.
- `write`: it acknowledges its first write.
- `later`: it has led for a while.
"""


class Move(NamedTuple):
    shape: Shape
    ending: Ending
    holds: bool = False
    """Whether the cut holds messages back instead of losing them."""
    quiet: bool = False
    """Whether only the cut-off nodes get calls at first, so a successor has only old writes to commit."""


class Round(NamedTuple):
    noise: Noise
    moves: list[Move]


def rounds(rng: Random) -> Iterator[Round]:
    """Endless random rounds. Each mix is used once before any is repeated."""

    def moves(shapes: Sequence[Shape], endings: Sequence[Ending], holding_ratio: float = 0.0) -> list[Move]:
        return [Move(rng.choice(shapes), rng.choice(endings), rng.random() < holding_ratio) for _ in range(5)]

    while True:
        figure_8 = [
            Move("leader", "takeover", quiet=True),
            Move("leader", "write", quiet=True),
            Move("leader", "later"),
        ]
        late_votes = [
            Move("leader", "campaign"),
            Move("leader", "later", holds=True),
            Move("leader", "write"),
        ]
        lagging = [Move("follower", "later"), Move("leader", "write"), Move("leader", "later")]
        duel = [Move("all", "later", holds=True), Move("hub", "later"), Move("leader", "write")]
        mixes = [
            # Logs diverge.
            Round(Noise(), moves(["leader"], ["takeover", "write", "write"])),
            Round(Noise(), figure_8 * 2),
            Round(Noise(delay_s_max=rng.choice([0, 0.03])), [*lagging, Move("bridge", "later"), *lagging]),
            # A leader is cut off with many messages under way.
            Round(
                Noise(delay_s_max=0.08),
                moves(["leader", "outgoing", "outgoing"], ["write", "later", "later"]),
            ),
            # Messages arrive after their sender has been replaced.
            Round(Noise(held_ratio=0.15, delay_s_max=0.01), moves(["leader"], ["write", "later", "later"])),
            Round(
                Noise(delay_s_max=0.02),
                moves(["leader", "incoming", "leader"], ["takeover", "write", "later"], 0.8),
            ),
            # Candidates compete.
            Round(Noise(delay_s_max=rng.choice([0.01, 0.08])), duel * 2),
            Round(Noise(), late_votes * 2),
            Round(
                Noise(rng.choice([0.1, 0.2]), 0.05, 0.04),
                moves(
                    ["leader", "leader", "outgoing", "bridge", "follower"],
                    ["takeover", "write", "later"],
                    0.3,
                ),
            ),
        ]
        rng.shuffle(mixes)
        yield from mixes


def cut_of(shape: Shape, nodes: Sequence[str], minority_size: int) -> FaultSpan:
    """The fault for a shape. `nodes` begins with the leader."""
    if shape == "all":
        links = tuple(permutations(nodes, 2))
        return FaultSpan(
            kind="isolate", nodes=tuple(nodes), description="no node reached another", links=links
        )
    if shape in ("follower", "hub"):
        nodes = nodes[::-1]
    if shape in ("bridge", "hub") and len(nodes) > 2:
        *others, middle = nodes
        left, right = others[::2], others[1::2]
        description = f"{', '.join(left)} could not reach {', '.join(right)}, but {middle} reached all"
        links = (*product(left, right), *product(right, left))
        return FaultSpan(kind="bridge", nodes=(middle,), description=description, links=links)
    minority, majority = tuple(nodes[:minority_size]), nodes[minority_size:]
    outgoing, incoming = tuple(product(minority, majority)), tuple(product(majority, minority))
    names = ", ".join(minority)
    if shape == "outgoing":
        description = f"{names} heard the other nodes, but could not reach them"
        return FaultSpan(kind="one-way", nodes=minority, description=description, links=outgoing)
    if shape == "incoming":
        description = f"{names} reached the other nodes, but could not hear them"
        return FaultSpan(kind="one-way", nodes=minority, description=description, links=incoming)
    description = f"{names} could neither reach nor hear the other nodes"
    return FaultSpan(kind="isolate", nodes=minority, description=description, links=outgoing + incoming)


class Nemesis:
    """Plays rounds on a cluster until `end_s`. `election_s` is about how long a failover takes."""

    def __init__(self, cluster: Cluster, rng: Random, election_s: float, end_s: float) -> None:
        self._cluster = cluster
        self._rng = rng
        self._election_s = election_s
        self._end_s = end_s
        self._linger_s = min(0.5, cluster.settings.duration_s / 2)

    def play(self, noise: Noise, moves: Sequence[Move]) -> None:
        """Play one round, and heal the network."""
        cluster = self._cluster
        with ExitStack() as stack:
            if any(noise):
                span = FaultSpan(kind="noise", nodes=cluster.settings.nodes, description=_describe(noise))
                stack.enter_context(cluster.suffering(span))
            cluster.switch.noise = noise
            self._linger(absent=())
            leader = cluster.traffic.busiest_first()[0]
            for move in moves:
                if cluster.now < self._end_s:
                    leader = self._cut(move, leader)
            cluster.workload.separate_keys = False
            cluster.switch.noise = Noise()
            cluster.switch.release()

    def _cut(self, move: Move, leader: str) -> str:
        """Make one move. Return the node that seems to lead afterwards."""
        cluster, rng = self._cluster, self._rng
        followers = [node for node in cluster.settings.nodes if node != leader]
        rng.shuffle(followers)
        nodes = [leader, *followers]
        largest_minority = max(1, len(followers) // 2)
        span = cut_of(move.shape, nodes, rng.choice([1, largest_minority, len(nodes) // 2]))
        if move.holds:
            span.description += "; the messages arrived later"
        # Separate and retired keys show lost writes. Shared keys show conflicting and repeated ones.
        cluster.workload.separate_keys = move.ending == "write" or rng.random() < 0.4
        kept_keys = 0 if cluster.workload.separate_keys else rng.choice([0, 1])
        cluster.workload.retire_keys(cluster.workload.hot_keys - kept_keys)
        cluster.switch.cut_holds = move.holds
        if move.shape == "hub":  # The hub hears both candidates, but they do not learn of each other.
            cluster.switch.release(lost_on=span.links)
        else:
            cluster.switch.release(rng.choice([0, 0.5, 1, 1]))
        with cluster.suffering(span):
            if move.shape == "all":
                self._await_candidates(followers, count=2)
                return leader
            if move.shape in ("bridge", "hub"):
                cluster.run_for(self._election_s * rng.uniform(0.5, 1.5))
                self._linger(absent=())
                return cluster.traffic.busiest_first()[0]
            if move.ending == "campaign":
                return self._await_candidates([node for node in nodes if node not in span.nodes], count=1)
            if move.holds and move.ending == "later":
                # The cut-off node times out. It gets a follower's old replies, but no news of the leader.
                cluster.run_for(1.5 * self._election_s)
                cluster.switch.release_from(cluster.traffic.busiest_first(span.nodes)[-1])
            return self._await_successor(move, span.nodes)

    def _await_candidates(self, nodes: list[str], count: int) -> str:
        """Wait until `count` of the nodes have broadcast. Return the last of them."""
        cluster, broadcast_s = self._cluster, self._cluster.traffic.broadcast_s
        since_s = cluster.now + self._linger_s / 5
        cluster.run_until(
            lambda: sum(broadcast_s[node] > since_s for node in nodes) >= count, 2 * self._election_s
        )
        cluster.step()  # The requests pass the switch.
        return max(nodes, key=broadcast_s.__getitem__)

    def _await_successor(self, move: Move, absent: tuple[str, ...]) -> str:
        cluster, traffic = self._cluster, self._cluster.traffic
        if move.quiet:
            cluster.workload.paused_nodes = [node for node in cluster.settings.nodes if node not in absent]
        takeovers = len(traffic.takeovers)
        # An older write may be in the deposed leader's log too, so its return would not lose that one.
        written = self._watch_writes(absent, after_call=0 if move.quiet else len(cluster.workload.calls))
        cluster.run_for(self._linger_s / 10)  # Otherwise a leaderless store would get a cut for each write.

        def successors() -> list[str]:
            return [node for node in traffic.takeovers[takeovers:] if node not in absent]

        # A leader whose heartbeats still arrive is rarely replaced, and an idle successor may stay unseen.
        elections = 1.5 if move.shape == "incoming" or move.quiet else 3
        cluster.run_until(lambda: bool(successors()) or written(), elections * self._election_s)
        if move.quiet and not successors():
            cluster.workload.paused_nodes = []
            cluster.run_until(lambda: bool(successors()) or written(), self._election_s)
        if move.ending != "takeover" and successors():
            cluster.switch.release(self._rng.choice([0, 0, 0.5]))
            cluster.run_until(written, self._linger_s if move.quiet else self._election_s)
        cluster.workload.paused_nodes = []
        if move.ending == "later":
            cluster.switch.release(self._rng.choice([0, 0.5]))
            self._linger(absent)
        elif successors():
            return successors()[-1]
        return traffic.busiest_first(absent)[0]

    def _linger(self, absent: tuple[str, ...]) -> None:
        """Let the clients work, and stop at an acknowledgement, when the fewest nodes know of that write."""
        self._cluster.run_for(self._linger_s * self._rng.uniform(0.4, 1.4))
        self._cluster.run_until(self._watch_writes(absent), self._linger_s)

    def _watch_writes(self, absent: tuple[str, ...], after_call: int = 0) -> Callable[[], bool]:
        """A condition that holds once a node that is not `absent` has acknowledged another write."""
        writes = self._cluster.traffic.acknowledgements
        first = len(writes)
        return lambda: any(node not in absent and call > after_call for node, call in writes[first:])


def _describe(noise: Noise) -> str:
    parts = [f"messages between nodes were delayed by up to {noise.delay_s_max:g} s"]
    if noise.lost_ratio:
        parts.append(f"{noise.lost_ratio * 100:g} % lost")
    if noise.held_ratio:
        parts.append(f"{noise.held_ratio * 100:g} % held back")
    return ", ".join(parts)
