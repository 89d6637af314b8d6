"""A Multi-Paxos store with a leader. Usage: python -m bench.stores.paxos [BUG]"""

import random

from bench.stores.node import Json, Node, main

BUGS: dict[str, str] = {
    "adopt_first_value": "A new leader keeps a slot's first reported value, not that of the highest ballot.",
    "stale_promise": "A candidate counts promises that were made for one of its earlier ballots.",
    "learn_any_ballot": "A follower told that a slot is chosen executes its own value, whatever the ballot.",
}

ELECTION = (0.3, 0.6)
HEARTBEAT = 0.075
BATCH = 50

Proposal = tuple[int, Json | None]  # A ballot and an operation; None is a no-op.
EMPTY: Proposal = (-1, None)


class Paxos(Node):
    """Every node is a proposer, an acceptor and a learner. Slots may be accepted out of order."""

    def start(self) -> None:
        self.promised = 0
        self.slots: list[Proposal] = []
        self.chosen = 0  # The slots below this have been executed.
        self.filled = 0  # The slots below this are chosen, or accepted in `filled_ballot`.
        self.filled_ballot = 0
        self.ballot: int | None = None  # Set while this node campaigns or leads.
        self.promisers: set[str] = set()
        self.reported: dict[int, Proposal] = {}
        self.acked: dict[str, int] = {}
        self.reset_timer()

    def reset_timer(self) -> None:
        self.deadline = self.now + random.uniform(*ELECTION)

    def follow(self, leader: str | None) -> None:
        self.leader = leader
        self.ballot = None
        self.reset_timer()

    def store(self, slot: int, proposal: Proposal) -> None:
        self.slots.extend([EMPTY] * (slot + 1 - len(self.slots)))
        self.slots[slot] = proposal

    def timeout(self) -> None:
        if self.leader == self.name:
            self.heartbeat()
            return
        self.follow(None)
        size = len(self.names)
        self.ballot = self.promised = (self.promised // size + 1) * size + self.names.index(self.name)
        self.promisers = {self.name}
        self.reported = dict(enumerate(self.slots[self.chosen :], self.chosen))
        self.broadcast("prepare", ballot=self.ballot, first=self.chosen)

    def on_prepare(self, src: str, body: Json) -> None:
        """Promise, and report one page of accepted proposals."""
        if body["ballot"] < self.promised:
            self.send(src, "reject", ballot=self.promised)
            return
        if body["ballot"] > self.promised:
            self.promised = body["ballot"]
            self.follow(None)
        first = body["first"]
        self.send(
            src,
            "promise",
            ballot=self.promised,
            first=first,
            proposals=self.slots[first : first + BATCH],
            more=first + BATCH < len(self.slots),
        )

    def on_reject(self, src: str, body: Json) -> None:
        if body["ballot"] > self.promised:
            self.promised = body["ballot"]
            self.follow(None)

    def on_promise(self, src: str, body: Json) -> None:
        """Merge a page of proposals. A promise counts once its last page has arrived."""
        if self.ballot is None or self.leader == self.name:
            return
        if body["ballot"] != self.ballot and self.bug != "stale_promise":
            return
        for slot, (ballot, op) in enumerate(body["proposals"], body["first"]):
            known = self.reported.get(slot, EMPTY)
            if known == EMPTY or (ballot > known[0] and self.bug != "adopt_first_value"):
                self.reported[slot] = (ballot, op)
        if body["more"]:
            self.reset_timer()
            self.send(src, "prepare", ballot=self.ballot, first=body["first"] + BATCH)
            return
        self.promisers.add(src)
        if len(self.promisers) >= self.majority:
            for slot, (_, op) in self.reported.items():
                self.store(slot, (self.promised, op))
            self.leader = self.name
            self.acked = {}
            self.heartbeat()

    def heartbeat(self) -> None:
        self.deadline = self.now + HEARTBEAT
        for peer in self.peers:
            self.replicate(peer, self.acked.get(peer, self.chosen))

    def propose(self, op: Json) -> None:
        self.slots.append((self.promised, op))
        for peer in self.peers:
            self.replicate(peer, len(self.slots) - 1)

    def replicate(self, peer: str, first: int) -> None:
        ops = [op for _, op in self.slots[first : first + BATCH]]
        self.send(peer, "accept", ballot=self.ballot, first=first, ops=ops, chosen=self.chosen)

    def on_accept(self, src: str, body: Json) -> None:
        ballot = body["ballot"]
        if ballot < self.promised:
            self.send(src, "reject", ballot=self.promised)
            return
        self.promised = ballot
        self.follow(src)
        for slot, op in enumerate(body["ops"], body["first"]):
            self.store(slot, (ballot, op))
        self.filled = max(self.filled, self.chosen) if ballot == self.filled_ballot else self.chosen
        self.filled_ballot = ballot
        while self.filled < len(self.slots) and self.slots[self.filled][0] == ballot:
            self.filled += 1
        limit = len(self.slots) if self.bug == "learn_any_ballot" else self.filled
        self.learn(min(body["chosen"], limit))
        self.send(src, "accepted", ballot=ballot, filled=self.filled)

    def on_accepted(self, src: str, body: Json) -> None:
        if body["ballot"] != self.ballot or body["filled"] <= self.acked.get(src, -1):
            return
        self.acked[src] = body["filled"]
        self.learn(self.held_by_majority(len(self.slots), self.acked))
        if len(self.slots) - body["filled"] > BATCH:
            self.replicate(src, body["filled"])

    def learn(self, end: int) -> None:
        """Execute the slots below `end`, stopping at a gap."""
        while self.chosen < min(end, len(self.slots)) and self.slots[self.chosen] != EMPTY:
            _, op = self.slots[self.chosen]
            if op is not None:
                self.execute(op)
            self.chosen += 1


if __name__ == "__main__":
    main(Paxos, BUGS)
