"""A Raft store whose reads go through the log. Usage: python -m bench.stores.raft [BUG]"""

import random

from bench.stores.node import Json, Node, main

BUGS: dict[str, str] = {
    "local_read": "A leader answers reads from its own state without consulting a majority.",
    "commit_old_term": "A leader commits entries from earlier terms by counting their replicas.",
    "stale_vote": "A candidate counts votes that were granted to it in an earlier term.",
    "commit_unchecked_tail": "A follower caps its commit index at its last entry, not the last one matched.",
}

ELECTION = (0.5, 1.0)
HEARTBEAT = 0.1
BATCH = 32


class Raft(Node):
    """Positions in the log are prefix lengths, which equal the paper's one-based indexes."""

    def start(self) -> None:
        self.term = 0
        self.voted_for: str | None = None
        self.votes: set[str] = set()  # Empty unless this node is a candidate.
        self.log: list[Json] = []
        self.commit = 0
        self.send_from: dict[str, int] = {}
        self.matched: dict[str, int] = {}
        self.reset_timer()

    def reset_timer(self) -> None:
        self.deadline = self.now + random.uniform(*ELECTION)

    def term_at(self, index: int) -> int:
        return int(self.log[index - 1]["term"]) if index else 0

    def observe(self, term: int) -> None:
        """Become a follower on seeing a later term."""
        if term > self.term:
            if self.leader == self.name:
                self.reset_timer()
            self.term = term
            self.leader = self.voted_for = None
            self.votes = set()

    def timeout(self) -> None:
        if self.leader == self.name:
            self.heartbeat()
            return
        self.observe(self.term + 1)
        self.voted_for = self.name
        self.votes = {self.name}
        self.reset_timer()
        length = len(self.log)
        self.broadcast("request_vote", term=self.term, last_term=self.term_at(length), length=length)

    def on_request_vote(self, src: str, body: Json) -> None:
        self.observe(body["term"])
        up_to_date = (body["last_term"], body["length"]) >= (self.term_at(len(self.log)), len(self.log))
        granted = body["term"] == self.term and self.voted_for in (None, src) and up_to_date
        if granted:
            self.voted_for = src
            self.reset_timer()
        self.send(src, "vote", term=self.term, granted=granted)

    def on_vote(self, src: str, body: Json) -> None:
        self.observe(body["term"])
        if body["term"] < self.term and self.bug != "stale_vote":
            return
        if self.votes and body["granted"]:
            self.votes.add(src)
            if len(self.votes) >= self.majority:
                self.leader = self.name
                self.votes = set()
                self.send_from = dict.fromkeys(self.peers, len(self.log))
                self.matched = dict.fromkeys(self.peers, 0)
                self.heartbeat()

    def heartbeat(self) -> None:
        self.deadline = self.now + HEARTBEAT
        for peer in self.peers:
            self.replicate(peer)

    def propose(self, op: Json) -> None:
        if self.bug == "local_read" and op["type"] == "read":
            self.execute(op)
            return
        self.log.append({"term": self.term, "op": op})
        for peer in self.peers:
            if not self.lagging(peer):
                self.replicate(peer)

    def lagging(self, peer: str) -> bool:
        return len(self.log) - self.send_from[peer] > BATCH

    def replicate(self, peer: str) -> None:
        prev = self.send_from[peer]
        self.send(
            peer,
            "append",
            term=self.term,
            prev=prev,
            prev_term=self.term_at(prev),
            entries=self.log[prev : prev + BATCH],
            commit=self.commit,
        )

    def on_append(self, src: str, body: Json) -> None:
        self.observe(body["term"])
        if body["term"] < self.term:
            self.send(src, "refused", term=self.term, commit=self.commit)
            return
        self.leader = src
        self.votes = set()
        self.reset_timer()
        index = body["prev"]
        if index > len(self.log) or self.term_at(index) != body["prev_term"]:
            self.send(src, "refused", term=self.term, commit=self.commit)
            return
        for entry in body["entries"]:
            if index < len(self.log) and self.log[index]["term"] != entry["term"]:
                del self.log[index:]
            if index == len(self.log):
                self.log.append(entry)
            index += 1
        limit = len(self.log) if self.bug == "commit_unchecked_tail" else index
        self.commit_to(min(body["commit"], limit))
        self.send(src, "appended", term=self.term, index=index)

    def on_refused(self, src: str, body: Json) -> None:
        """Go back to a prefix that the follower is known to share."""
        self.observe(body["term"])
        if self.leader == self.name and body["term"] == self.term:
            shared = max(body["commit"], self.matched[src])
            if shared < self.send_from[src]:
                self.send_from[src] = shared
                self.replicate(src)

    def on_appended(self, src: str, body: Json) -> None:
        self.observe(body["term"])
        if self.leader != self.name or body["term"] != self.term or body["index"] <= self.matched[src]:
            return
        was_lagging = self.lagging(src)
        self.matched[src] = self.send_from[src] = body["index"]
        index = self.held_by_majority(len(self.log), self.matched)
        if self.term_at(index) == self.term or self.bug == "commit_old_term":
            self.commit_to(index)
        if was_lagging:
            self.replicate(src)

    def commit_to(self, index: int) -> None:
        for entry in self.log[self.commit : index]:
            self.execute(entry["op"])
            self.commit += 1


if __name__ == "__main__":
    main(Raft, BUGS)
