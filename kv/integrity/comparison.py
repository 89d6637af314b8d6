"""The leader's side of one comparison: collects the members' digests and judges them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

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

    def on_progress(self, sender: Address, progress: DigestProgress, now_s: float) -> None:
        if progress.point == self.point and sender in self.members:
            self._heard_s[sender] = now_s
            if progress.digest:
                self._digests[sender] = progress.digest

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

    def result(self, ctx: Context) -> Compared:
        verdicts = judge(self._digests, len(self.members))
        comparison = Comparison(self.point.position, ctx.unix_now, tuple(self.members), verdicts)
        return Compared(self.point, comparison, duration_s=ctx.now - self._began_s)


def judge(digests: Mapping[Address, bytes], members: int) -> dict[Address, Verdict]:
    """The verdict on each digest. The majority is one of all members, including those without a digest.

    >>> judge({"a": b"1", "b": b"1", "c": b"2"}, members=3)
    {'a': 'equal', 'b': 'equal', 'c': 'diverged'}
    >>> judge({"a": b"1", "c": b"2"}, members=3)
    {'a': 'disputed', 'c': 'disputed'}
    """
    if len(digests) < 2:
        return {}
    commonest, count = Counter(digests.values()).most_common(1)[0]
    if count < len(digests) and count < majority(members):
        return dict.fromkeys(digests, "disputed")
    return {member: "equal" if digest == commonest else "diverged" for member, digest in digests.items()}
