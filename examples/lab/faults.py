"""Draws the faults of one seed.

Each seed has its own mix, and often leaves a kind of fault out. With all faults at once, a store would rarely
get far enough to go wrong (Groce et al., "Swarm Testing", ISSTA 2012).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from random import Random
from typing import Any

from interface import Reply, Request

from birdhouse import Crash, Heal, LinkDown, Message, OneWayCut, Partition, Restart, Rule

FAULTS_END_S = 5.0


@dataclass
class Span:
    """A fault with its times. It is either `rule`, or the actions that begin and end it."""

    from_s: float
    to_s: float
    text: str
    begin: tuple[Any, ...] = ()
    end: tuple[Any, ...] = ()
    rule: Rule | None = None


@dataclass
class Schedule:
    rng: Random
    servers: list[str]
    crashable: list[str]
    clients: list[str]
    messages: tuple[type[Message], ...]
    loses_before_reply: bool = False

    def resends(self) -> Iterator[Span]:
        """Only the clients' links fail, so that requests arrive twice, late and at several servers."""
        for pattern, where in (({"source": "[A-Z]/*"}, "requests"), ({"target": "[A-Z]/*"}, "replies")):
            yield _noise(0, FAULTS_END_S, where, lost=0.2, twice=0.2, late=0.2, delay_s=0.6, **pattern)

    def loss(self) -> Iterator[Span]:
        """One type of message may be nearly always lost, and another often, so that rounds end half done."""
        choice = self.rng.choice
        self.loses_before_reply = self.rng.random() < 0.6
        if self.loses_before_reply:
            yield Span(0, FAULTS_END_S, "what a server sent to others just before a reply is lost")
        own = [kind for kind in self.messages if kind not in (Request, Reply)]
        for from_s, to_s in self._periods(1.5, FAULTS_END_S, gap_s=0):
            delay_s = choice([0.1, 0.3, 0.3, 0.6])
            victims = self.rng.sample(own, min(len(own), choice([0, 1, 2, 2])))
            # The first rule that matches a message applies.
            for kind, (lost, late) in zip(victims, [(0.4, 0.4), (0.9, 0)], strict=False):
                yield _noise(from_s, to_s, kind.__name__, lost, 0.1, late, delay_s, messages=(kind,))
            lost, late = choice([(0.05, 0.1), (0.1, 0.3), (0.1, 0.3), (0.2, 0.2)])
            yield _noise(from_s, to_s, "other messages", lost, choice([0, 0.2]), late, delay_s)

    def partitions(self) -> Iterator[Span]:
        rng = self.rng
        for from_s, to_s in self._periods(0.1, rng.choice([0.6, 2.0]), gap_s=rng.choice([0.01, 0.5])):
            shuffled = rng.sample(self.servers, len(self.servers))
            size = rng.randint(1, len(shuffled) // 2)
            few, others = sorted(shuffled[:size]), sorted(shuffled[size:])
            pairs = [(a, b) for a in few for b in others]
            cuts: list[Any] = [LinkDown(*pair) for pair in pairs]
            text = f"{', '.join(few)} cut off from the other servers"
            shape = rng.choice(["servers", "with clients", "with clients", "one way", "one link"])
            if shape == "with clients":
                few += sorted(rng.sample(self.clients, len(self.clients) // 2))
                cuts, text = [Partition((tuple(few),))], f"{', '.join(few)} cut off from all others"
            elif shape == "one way":
                if rng.random() < 0.5:
                    few, others = others, few
                cuts = [OneWayCut(a, b) for a in few for b in others]
                text = f"nothing passes from {', '.join(few)} to {', '.join(others)}"
            elif shape == "one link":
                cuts, text = cuts[:1], f"the link between {few[0]} and {others[0]} is cut"
            yield Span(from_s, to_s, text, tuple(cuts), (Heal(),))

    def restarts(self) -> Iterator[Span]:
        """A short outage loses a server's memory while its peers still count on its last answers."""
        rng = self.rng
        for from_s, to_s in self._periods(
            0.002, rng.choice([0.005, 0.02, 0.2, 1.5]), rng.choice([0.03, 0.1, 0.6])
        ):
            count = min(len(self.crashable), rng.choice([1, 1, 1, 2, len(self.crashable)]))
            down = sorted(rng.sample(self.crashable, count))
            text = f"{', '.join(down)} down"
            yield Span(from_s, to_s, text, tuple(map(Crash, down)), tuple(map(Restart, down)))

    def _periods(self, least_s: float, most_s: float, gap_s: float) -> Iterator[tuple[float, float]]:
        """Consecutive periods, with pauses of up to `gap_s`."""
        from_s = self.rng.uniform(0, 0.5)
        while from_s < FAULTS_END_S:
            to_s = min(from_s + self.rng.uniform(least_s, most_s), FAULTS_END_S)
            yield from_s, to_s
            from_s = to_s + self.rng.uniform(0, gap_s)


def _noise(
    from_s: float, to_s: float, what: str, lost: float, twice: float, late: float, delay_s: float, **only: Any
) -> Span:
    only |= {"lost_ratio": lost, "duplicated_ratio": twice, "delayed_ratio": late}
    rule = Rule(**only, delay_s=delay_s, from_s=from_s, to_s=to_s)
    effects = {"lost": lost, "duplicated": twice, f"up to {delay_s:g} s late": late}
    text = ", ".join(f"{ratio:.0%} {effect}" for effect, ratio in effects.items() if ratio)
    return Span(from_s, to_s, f"{what}: {text}", rule=rule)
