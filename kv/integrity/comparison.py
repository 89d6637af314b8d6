"""The leader's side of one comparison: collects the members' digests and judges them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Mapping, Sequence

from kv.integrity.messages import Compared, Comparison, DigestProgress, Point, Verdict
from kv.paxos.quorum import majority
from underlay.node import Address, Context


class Collection:
    """The digests at one point. A member may take any time, as long as it reports that it is working."""

    def __init__(self, point: Point, members: Sequence[Address], now_s: float, patience_s: float) -> None:
        self.point = point
        self.members = members
        self._began_s = now_s
        self._patience_s = patience_s
        self._heard_s = dict.fromkeys(members, now_s)
        self._digests: dict[Address, bytes] = {}
        self._copies: set[Address] = set()
        self._reached: set[Address] = set()
        self._has_dispute = False

    @property
    def is_unanimous(self) -> bool:
        """Whether all members that have reached the point agree, and are a majority."""
        if self._reached != self._digests.keys() or len(set(self._digests.values())) != 1:
            return False
        return len(self._reached - self._copies) >= majority(len(self.members))

    def on_progress(self, sender: Address, progress: DigestProgress, now_s: float) -> None:
        if progress.point == self.point and sender in self.members:
            self._heard_s[sender] = now_s
            self._reached.add(sender)
            if progress.digest:
                self._digests[sender] = progress.digest
            if progress.is_copy:
                self._copies.add(sender)
            if progress.is_disputed:
                self._has_dispute = True

    def awaited(self, now_s: float) -> list[Address]:
        """The members whose digests are worth waiting for. A single digest is of no use."""
        working = [
            member
            for member, heard_s in self._heard_s.items()
            if member not in self._digests and now_s - heard_s < self._patience_s
        ]
        if len(working) + len(self._digests) < 2:
            return []
        return working

    def result(self, ctx: Context, *, disputed: bool = False) -> Compared:
        """If the leader is `disputed` by a server outside the view, so is a backup that has copied it."""
        verdicts = judge(self._digests, len(self.members), self._copies)
        if disputed:
            verdicts = dict.fromkeys(verdicts, "disputed")
        equal = {member for member, verdict in verdicts.items() if verdict == "equal"}
        confirms = len(equal) == len(self.members) or len(equal - self._copies) >= majority(len(self.members))
        # A replica and its copy always agree. That says nothing about the absent one that differed.
        if self._has_dispute and not confirms:
            verdicts = dict.fromkeys(verdicts, "disputed")
        comparison = Comparison(self.point.position, ctx.unix_now, tuple(self.members), verdicts)
        return Compared(self.point, comparison, duration_s=ctx.now - self._began_s, confirms=confirms)


def judge(
    digests: Mapping[Address, bytes], members: int, copies: Container[Address] = ()
) -> dict[Address, Verdict]:
    """The verdict on each digest. The majority is one of all members, including those without a digest.

    `copies` get a verdict, but do not count towards the majority.

    >>> judge({"a": b"1", "b": b"1", "c": b"2"}, members=3)
    {'a': 'equal', 'b': 'equal', 'c': 'diverged'}
    >>> judge({"a": b"1", "c": b"2"}, members=3)
    {'a': 'disputed', 'c': 'disputed'}
    """
    if len(digests) < 2:
        return {}
    if len(set(digests.values())) == 1:
        return dict.fromkeys(digests, "equal")
    votes = Counter(digest for member, digest in digests.items() if member not in copies)
    for right, count in votes.items():
        if count >= majority(members):
            return {member: "equal" if digest == right else "diverged" for member, digest in digests.items()}
    return dict.fromkeys(digests, "disputed")
