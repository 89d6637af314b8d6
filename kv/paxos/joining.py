"""Bootstraps a new group, or asks an existing group for admission.

An empty disk means either a new group or a lost disk, and the latter must never create a second group. So
only the first member by name (the founder) creates the group, after all others have reported empty disks. If
the group exists, its members reply with `Founded` or its leader admits the replica under a new identity.

A member that replies `Empty` durably binds itself to the founder's disk id. It then ignores `Founded` from an
earlier disk of the founder. It accepts `Founded` from any other member: a member with a group never reports
`Empty`, so no later founder can succeed.
"""

from __future__ import annotations

from collections.abc import Sequence

from kv.paxos.messages import Empty, Founded, Greet, Member, Members
from underlay.node import Address, Context
from underlay.store import Store

_BOUND_TO = b"pf"


class Joiner:
    """A replica that votes in no group yet."""

    def __init__(
        self, me: Member, members: Sequence[Address], replaces: Address | Sequence[Address], store: Store
    ) -> None:
        self._me = me
        self._others = [address for address in sorted(members) if address != me.address]
        self._replaces = (replaces,) if isinstance(replaces, str) else tuple(replaces)
        self._is_founder = not replaces and me.address == min(members)
        self._empty: dict[Address, int] = {}
        """The disk id of each member that has reported an empty disk."""
        bound_to = store.get(_BOUND_TO)
        self._bound_to = int.from_bytes(bound_to, "big") if bound_to else 0
        """At the other members, the founder's disk id, or 0 before its first greeting."""
        self._leader: Address | None = None

    def greet(self, ctx: Context, *, empty: bool) -> None:
        """Ask all other members for the group. The leader ignores a request to replace a non-member."""
        receivers = list(self._others)
        if self._leader is not None and self._leader not in receivers:
            receivers.append(self._leader)
        for replaced in self._replaces:
            for address in receivers:
                ctx.send(address, Greet(self._me.disk, replaced, empty))

    def on_heartbeat(self, sender: Address) -> None:
        """Remember the leader. Only it can admit this replica, and it may be no initial member."""
        self._leader = sender

    def on_greet(self, ctx: Context, store: Store, sender: Address, greet: Greet) -> None:
        """Answer a greeting while this replica has no group."""
        if sender in self._others:
            # `_others` is sorted, so its first member is the founder, unless this replica is.
            if sender == self._others[0] and greet.disk != self._bound_to:
                self._bound_to = greet.disk
                store.put(_BOUND_TO, greet.disk.to_bytes(8, "big"))
            ctx.send(sender, Empty(self._me.disk, greet.disk))

    def founders(self) -> Members | None:
        """The initial members, if this replica is the founder and all others are empty.

        A folder that was copied before the group began does not count, because it repeats a disk id.
        """
        other_disks = set(self._empty.values()) - {self._me.disk}
        if not self._is_founder or len(other_disks) < len(self._others):
            return None
        others = [Member(address, disk) for address, disk in self._empty.items()]
        return tuple(sorted([self._me, *others]))

    def on_empty(self, sender: Address, empty: Empty) -> None:
        """Record that another member is empty."""
        if sender in self._others and empty.founder == self._me.disk:
            self._empty[sender] = empty.disk

    def accepts(self, sender: Address, founded: Founded) -> bool:
        """Whether the group includes this disk and the message is not from an earlier disk of the founder."""
        founder = founded.members[0]
        from_earlier_disk = sender == founder.address and founder.disk != self._bound_to
        return self._me in founded.members and not from_earlier_disk
