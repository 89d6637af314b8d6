"""A primary/backup store after Viewstamped Replication. Usage: python -m bench.stores.primary_backup [BUG]"""

import random

from bench.stores.node import UNAVAILABLE, Json, Node, main

BUGS: dict[str, str] = {
    "fail_pending": "A deposed primary tells waiting clients that their operations were not executed.",
    "ack_during_view_change": "A backup in a view change still accepts operations from its old primary.",
    "truncate_before_transfer": "A backup drops its uncommitted entries before the new view's log arrives.",
}

PATIENCE = (0.8, 1.2)
HEARTBEAT = 0.15
BATCH = 64


class PrimaryBackup(Node):
    """Nodes take turns as primary. A new view's log is fetched in pages and installed all at once."""

    def start(self) -> None:
        self.view = 0
        self.log_view = 0  # The last view whose log was installed; behind `view` during a change.
        self.log: list[Json] = []
        self.commit = 0
        self.acked: dict[str, int] = {}
        self.reports: dict[str, tuple[int, int]] = {}
        self.donor: str | None = None
        self.fetch_from = 0
        self.fetched: list[Json] = []
        self.leader = self.primary()
        self.deadline = self.now + HEARTBEAT
        self.reset_timer()

    def primary(self) -> str:
        return self.names[self.view % len(self.names)]

    def reset_timer(self) -> None:
        self.suspect_at = self.now + random.uniform(*PATIENCE)

    def timeout(self) -> None:
        self.deadline = self.now + HEARTBEAT
        if self.leader == self.name:
            for peer in self.peers:
                self.replicate(peer)
        elif self.now >= self.suspect_at:
            self.enter(self.view + 1)
            self.report()
        elif self.donor is not None:
            self.fetch(self.donor)
        elif self.log_view < self.view:
            self.report()

    def enter(self, view: int) -> None:
        """Leave the current view for a later one."""
        if self.bug == "fail_pending":
            for op in self.pending.values():
                self.reply(op, "error", code=UNAVAILABLE, text="not the leader")
        self.pending.clear()
        self.view = view
        self.leader = self.donor = None
        self.reports = {}
        self.reset_timer()

    def report(self) -> None:
        self.broadcast("view_change", view=self.view, log_view=self.log_view, length=len(self.log))

    def on_view_change(self, src: str, body: Json) -> None:
        """Join the change. The new primary takes the most recent log among a majority."""
        if body["view"] > self.view:
            self.enter(body["view"])
            self.report()
        if body["view"] < self.view or self.primary() != self.name or len(self.reports) >= self.majority:
            return
        self.reports[self.name] = (self.log_view, len(self.log))
        self.reports[src] = (body["log_view"], body["length"])
        if len(self.reports) >= self.majority:
            best = max(self.reports, key=lambda name: self.reports[name])
            if best == self.name:
                self.resume()
            else:
                self.begin_transfer(best)

    def begin_transfer(self, donor: str) -> None:
        self.donor = donor
        self.fetch_from = self.commit
        self.fetched = []
        self.fetch(donor)

    def fetch(self, donor: str) -> None:
        self.send(donor, "get_state", view=self.view, first=self.fetch_from + len(self.fetched))

    def on_get_state(self, src: str, body: Json) -> None:
        if body["view"] == self.view:
            first = body["first"]
            self.send(
                src,
                "state",
                view=self.view,
                first=first,
                ops=self.log[first : first + BATCH],
                more=first + BATCH < len(self.log),
            )

    def on_state(self, src: str, body: Json) -> None:
        expected = self.fetch_from + len(self.fetched)
        if body["view"] != self.view or src != self.donor or body["first"] != expected:
            return
        self.reset_timer()
        self.fetched.extend(body["ops"])
        if body["more"]:
            self.fetch(src)
        else:
            self.log[self.fetch_from :] = self.fetched
            self.resume()

    def resume(self) -> None:
        """Return to normal operation, now that this node holds the view's log."""
        self.log_view = self.view
        self.donor = None
        self.leader = self.primary()
        if self.leader == self.name:
            self.acked = {}
            for peer in self.peers:
                self.replicate(peer)
        else:
            self.send(self.leader, "prepare_ok", view=self.view, length=len(self.log))

    def propose(self, op: Json) -> None:
        self.log.append(op)
        for peer in self.peers:
            if not self.lagging(peer):
                self.replicate(peer)

    def lagging(self, peer: str) -> bool:
        return len(self.log) - self.acked.get(peer, self.commit) > BATCH

    def replicate(self, peer: str) -> None:
        first = self.acked.get(peer, self.commit)
        ops = self.log[first : first + BATCH]
        self.send(peer, "prepare", view=self.view, first=first, ops=ops, commit=self.commit)

    def on_prepare(self, src: str, body: Json) -> None:
        view = body["view"]
        if view > self.view:
            self.enter(view)
        if view == self.view:
            self.leader = src
            self.reset_timer()
        elif not (self.bug == "ack_during_view_change" and view == self.log_view):
            return
        if view == self.log_view:
            if body["first"] <= len(self.log):
                self.log.extend(body["ops"][len(self.log) - body["first"] :])
            self.commit_to(body["commit"])
            self.send(src, "prepare_ok", view=view, length=len(self.log))
        elif self.donor is None:
            if self.bug == "truncate_before_transfer":
                del self.log[self.commit :]
            self.begin_transfer(src)

    def on_prepare_ok(self, src: str, body: Json) -> None:
        if body["view"] != self.view or body["length"] <= self.acked.get(src, -1):
            return
        was_lagging = self.lagging(src)
        self.acked[src] = body["length"]
        self.commit_to(self.held_by_majority(len(self.log), self.acked))
        if was_lagging:
            self.replicate(src)

    def commit_to(self, end: int) -> None:
        for op in self.log[self.commit : end]:
            self.execute(op)
            self.commit += 1


if __name__ == "__main__":
    main(PrimaryBackup, BUGS)
