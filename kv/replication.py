"""The interfaces between the three parts of a replica.

```
        Submit          Operation                       execute
client ---> Server ---------> Replication ~ ~ ~ ~> Machine        on every replica, in the same order
       <---        <--------- (paxos, primary/backup)
       Answered        applied
```

A `Server` (`kv.server`) is the `Node` and talks to clients. A `Replication` orders operations and handles
peers and the disk. A `Machine` executes operations. Any machine runs on any replication.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from typing import Protocol

from kv.operations import Operation, Outcome
from kv.state.machine import Machine, Referenced
from underlay.messages import Message
from underlay.node import Address, Context, Timer

__all__ = ["Machine", "Owner", "Referenced", "Replication", "Token"]

Token = Hashable
"""Matches a callback to the server's proposal or read."""


class Owner(Protocol):
    """Callbacks from a replication to its server."""

    def time_s(self, ctx: Context) -> float:
        """The log time of an entry that the leader creates now."""

    def applied(self, ctx: Context, token: Token, outcomes: Sequence[Outcome]) -> None:
        """The operations proposed under `token` were chosen and executed."""

    def readable(self, ctx: Context, token: Token) -> None:
        """The machine now reflects every write acknowledged before `read(token)`."""

    def became_leader(self, ctx: Context) -> None:
        """This replica became leader and has executed all entries chosen earlier."""

    @property
    def complete(self) -> bool:
        """Whether the replica has all data stored outside the log, which it needs to become a voter."""

    def stepped_down(self, ctx: Context) -> None:
        """This replica stepped down. Pending tokens get no callback; their operations may still execute."""


class Replication(Protocol):
    """A protocol that orders the operations of one group."""

    protocol: tuple[type[Message], ...]
    """Message types exchanged with peers."""

    @property
    def leading(self) -> bool:
        """Whether `propose` and `read` may be called."""

    @property
    def leader(self) -> Address | None:
        """The leader, if known."""

    @property
    def is_member(self) -> bool:
        """Whether this replica keeps a copy for its group. A spare or a newcomer does not."""

    @property
    def logged(self) -> int:
        """The last position in this replica's log, whether it is chosen or not."""

    @property
    def log_time_s(self) -> float:
        """The log time of the last executed entry."""

    @property
    def generation(self) -> int:
        """How many snapshots have replaced the machine's state on this disk."""

    @property
    def disks(self) -> tuple[int, ...]:
        """The random ids of the members' disks. A member that loses its data gets a new one."""

    def on_start(self, ctx: Context) -> None:
        """Recover from the disk and start."""

    def abandon(self, ctx: Context) -> None:
        """Step down and forget what the damaged disk held. `on_start` follows, on the wiped disk."""

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        """Handle a message of `protocol`, or a local message to itself."""

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        """Handle a timer. Its key is a tuple that starts with `"replication"`."""

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        """A stream to a peer was reset."""

    def propose(self, ctx: Context, operations: Sequence[Operation], token: Token) -> None:
        """Replicate operations in order, batched with others. `Owner.applied` or `stepped_down` follows."""

    def read(self, ctx: Context, token: Token) -> None:
        """Confirm leadership for a read. `Owner.readable` (maybe at once) or `stepped_down` follows."""

    def when_applied(self, position: int, then: Callable[[], None]) -> None:
        """Call `then` between the execution of that position and the next. It replaces any earlier one.

        There is no call if the position is executed already, or arrives in a snapshot.
        """

    def describe(self) -> dict[str, object]:
        """The `Status` fields role, leader, ballot, members, chosen, applied, stored_from and details."""
