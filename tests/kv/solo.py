"""A single-replica `Replication` for testing servers and state machines."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import msgspec

from kv.operations import Operation
from kv.replication import Machine, Owner, Token
from kv.state.records import Records, apply
from underlay.messages import Message
from underlay.node import Address, Context, Timer

_META = b"p"
_RECORDS = b"m"


class Solo:
    """Executes each proposal at once, and makes it durable before the reply.

    `Server("g1", Solo, machine)` is a whole service.
    """

    protocol: tuple[type[Message], ...] = ()

    def __init__(self, owner: Owner, machine: Machine) -> None:
        self._owner = owner
        self._machine = machine
        self._position = 0
        self._time_s = 0.0
        self.leading = False
        self.leader: Address | None = None

    def on_start(self, ctx: Context) -> None:
        meta = ctx.store.get(_META)
        if meta is not None:
            self._position, self._time_s = msgspec.msgpack.decode(meta, type=tuple[int, float])
        self._records = Records(ctx.store, _RECORDS)
        self._machine.open(self._records)
        self.leading, self.leader = True, ctx.address
        self._owner.became_leader(ctx)

    def abandon(self, ctx: Context) -> None:
        self._owner.stepped_down(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        """It has no messages."""

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        """It has no timers."""

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        """It has no peers."""

    def propose(self, ctx: Context, operations: Sequence[Operation], token: Token) -> None:
        self._position += 1
        self._time_s = max(self._time_s, ctx.unix_now)
        outcomes = [self._machine.execute(operation, self._time_s) for operation in operations]
        self._machine.save()
        apply(ctx.store, _RECORDS, self._records.take_changes().items())
        ctx.store.put(_META, msgspec.msgpack.encode((self._position, self._time_s)))
        self._owner.applied(ctx, token, outcomes)

    def read(self, ctx: Context, token: Token) -> None:
        self._owner.readable(ctx, token)

    def when_applied(self, position: int, then: Callable[[], None]) -> None:
        """It has no peers to compare its state with."""

    logged = generation = 0

    @property
    def disks(self) -> tuple[int, ...]:
        return (1,)

    def describe(self) -> dict[str, object]:
        return {
            "role": "leader" if self.leading else "idle",
            "leader": self.leader or "",
            "ballot": "1",
            "members": (self.leader,) if self.leader else (),
            "chosen": self._position,
            "applied": self._position,
            "stored_from": self._position + 1,
        }
