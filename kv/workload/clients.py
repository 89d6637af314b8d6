"""The clients on one device: they read and write keys, and trace every call.

In a *closed loop* a client waits for each answer, so a slow store gets fewer calls. In an *open loop* the
calls follow a Poisson process, whatever the store does. Their latency counts from when they were due, so a
client that falls behind hides nothing.

Clients that all wait for one group tell nothing about the others. So while the device gets no answer at all,
it *probes* the groups for which nobody waits. Probes count only for availability.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from kv import node_names
from kv.client import Client, Directory, Reply, RetryPolicy
from kv.messages import CLIENT_MESSAGES, group_of
from kv.operations import Command
from kv.slots import slot_of
from kv.workload import keys
from kv.workload.directory import Replaced
from kv.workload.events import CallKind, ClientAnswered, ClientCalled, Result
from underlay.messages import Message, Protocol
from underlay.network import seeded
from underlay.node import Address, Context, Node, Timer

if TYPE_CHECKING:
    from random import Random

NODE = node_names.CLIENTS
CYCLE_S_MIN = 0.0002
"""The minimum time between two calls of a closed loop.

It is needed because a simulated read on the leader's own host takes no time.
"""
TURNAROUND_S = 50e-6
"""The mean time that a closed loop needs to make its next call. An assumption.

Without it, clients that were answered together would call at the same instant, and share every commit.
"""
PROBE: Command = (b"BH.COUNT", b"0")
_WATCH: Timer = "watch"

_Target = tuple[str, bool]
"""A group, and whether any of its replicas may answer."""


class Load(msgspec.Struct, frozen=True, kw_only=True):
    """The clients of one `[[client]]` on one device. The times are on its clock."""

    table: int
    count: int
    read_ratio: float
    keys: int
    zipf_exponent: float
    """The skew of key popularity. With 0, all keys are equally likely."""
    value_bytes: int
    rate_per_s: float | None
    """Each client's call rate in an open loop; None for a closed loop."""
    think_s: float
    outstanding_max: int
    any_replica: bool
    start_s: float
    stop_s: float
    turnaround_s: float = 0.0
    """The mean of a random, exponential delay before each call of a closed loop."""


@dataclass(slots=True)
class _User:
    place: int
    load: Load
    rng: Random
    noise: Random
    due_s: float = 0.0
    outstanding: int = 0

    def turnaround_s(self) -> float:
        return self.load.turnaround_s * self.noise.expovariate(1.0)


class Clients(Node):
    """All clients of a device share one connection to each replica, and what they learn about leaders.

    Args:
        deadline_s: a call is given up after this long.
        silence_s: probes begin after this long without an answer.
        replacements: the time, the old and the new host of each replacement.
    """

    protocol = Protocol(NODE, *CLIENT_MESSAGES)

    def __init__(
        self,
        loads: tuple[Load, ...],
        directory: Callable[[], Directory],
        retries: RetryPolicy,
        deadline_s: float,
        silence_s: float,
        replacements: tuple[tuple[float, str, str], ...] = (),
    ) -> None:
        self._loads = loads
        self._deadline_s = deadline_s
        self._silence_s = silence_s
        self._replacements = replacements
        self._successors: dict[str, str] = {}
        client_directory = directory()
        if replacements:
            client_directory = Replaced(client_directory, self._successors, keep=False)
        # One lane for each call that can be under way. A client in a closed loop has only one.
        lanes = 0
        for load in loads:
            lanes_per_client = load.outstanding_max if load.rate_per_s else 1
            lanes += load.count * lanes_per_client
        self._client: Client[Context] = Client(client_directory, retries, lanes=lanes)
        self._users: list[_User] = []
        self._number = 0
        self._waiting: dict[int, tuple[int, bool]] = {}
        """The slot of each call under way, and whether any replica may answer it."""
        self._probing: set[_Target] = set()
        self._heard_s = self._watched_s = 0.0
        self._watching = False

    def on_start(self, ctx: Context) -> None:
        self._number = ctx.rng.getrandbits(52)  # unique among devices and restarts, and exact in any JSON
        self._watched_s = ctx.now
        for load in self._loads:
            for _ in range(load.count):
                seed = ctx.rng.getrandbits(63)
                user = _User(len(self._users), load, seeded(seed, NODE), seeded(seed, NODE, "noise"))
                self._users.append(user)
                rate = load.rate_per_s
                # Each client starts after a random delay of its own.
                if rate:
                    phase_s = user.rng.expovariate(rate)
                else:
                    phase_s = user.rng.random() * load.think_s + user.turnaround_s()
                self._plan(ctx, user, max(ctx.now, load.start_s) + phase_s)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self._client.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        # An integer timer is a user's index.
        if isinstance(timer, int):
            self._call(ctx, self._users[timer])
        elif timer == _WATCH:
            self._watch(ctx)
        else:
            self._client.on_timer(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._client.on_peer_down(ctx, peer)

    def _plan(self, ctx: Context, user: _User, due_s: float) -> None:
        user.due_s = due_s
        if due_s < user.load.stop_s:
            ctx.set_timer(user.place, max(0.0, due_s - ctx.now))

    def _call(self, ctx: Context, user: _User) -> None:
        """Send a user's next random read or write.

        The call is shed (traced but not sent) if its deadline has passed or the user has too many open calls.
        """
        load = user.load
        rng = user.rng
        late_s = 0.0
        if load.rate_per_s:
            late_s = round(max(0.0, ctx.now - user.due_s), 6)
            self._plan(ctx, user, user.due_s + rng.expovariate(load.rate_per_s))
        is_read = rng.random() < load.read_ratio
        index = keys.drawn(rng.random(), load.keys, load.zipf_exponent)
        key = keys.key_of(index)
        stale = is_read and load.any_replica
        self._number += 1
        number = self._number
        kind: CallKind = "read" if is_read else "write"
        ctx.emit(ClientCalled(number, kind, load.table, index, stale, late_s))
        if user.outstanding >= load.outstanding_max or late_s >= self._deadline_s:
            ctx.emit(ClientAnswered(number, "shed", self._client.directory.group_of(slot_of(key))))
            return
        if not self._waiting:
            self._heard_s = ctx.now
        if not self._watching:
            self._watch_soon(ctx)
        user.outstanding += 1
        self._waiting[number] = slot_of(key), stale
        if is_read:
            command: Command = (b"GET", key)
        else:
            command = (b"SET", key, keys.value_of(number, load.value_bytes))
        self._submit(ctx, command, partial(self._answered, user, number), late_s, stale)

    def _submit(
        self,
        ctx: Context,
        command: Command,
        done: Callable[[Context, Reply], None],
        late_s: float,
        stale: bool,
        group: str = "",
    ) -> None:
        # Divide by the stretch factor, because the client multiplies the deadline by it.
        deadline_s = (self._deadline_s - late_s) / self._client.patience.stretch
        self._client.call(ctx, command, done, deadline_s=deadline_s, stale=stale, group=group)

    def _answered(self, user: _User, number: int, ctx: Context, reply: Reply) -> None:
        slot, _ = self._waiting.pop(number)
        user.outstanding -= 1
        result = _result_of(reply)
        value = None if reply.outcome is None else reply.outcome.value
        if result == "ok":
            self._heard_s = ctx.now
        group = group_of(reply.replica) or self._client.directory.group_of(slot)
        written = keys.number_of(value) if isinstance(value, bytes) else None
        ctx.emit(ClientAnswered(number, result, group, reply.revision, written))
        if not user.load.rate_per_s:
            ready_s = ctx.now + user.load.think_s + user.turnaround_s()
            self._plan(ctx, user, max(ready_s, user.due_s + CYCLE_S_MIN))

    def _watch_soon(self, ctx: Context) -> None:
        """Restart the timer of `_watch`. It fires on a fixed schedule that does not depend on the calls."""
        self._watching = True
        interval_s = self._silence_s / 2
        # Add repeatedly. A multiplication would round differently, and stored runs would not replay.
        while self._watched_s + interval_s <= ctx.now:
            self._watched_s += interval_s
        self._follow_replacements(self._watched_s)
        ctx.set_timer(_WATCH, self._watched_s + interval_s - ctx.now)

    def _follow_replacements(self, until_s: float) -> None:
        self._successors.update((old, new) for at_s, old, new in self._replacements if at_s <= until_s)

    def _watch(self, ctx: Context) -> None:
        """While calls are under way, follow the replacements of hosts, and probe during a silence."""
        self._watched_s = ctx.now
        self._follow_replacements(ctx.now)
        if not self._waiting:
            self._watching = False
            return
        ctx.set_timer(_WATCH, self._silence_s / 2)
        if ctx.now - self._heard_s >= self._silence_s:
            self._probe_groups(ctx)

    def _probe_groups(self, ctx: Context) -> None:
        """Probe each group for which no call or probe is waiting. Stale reads are probed separately."""
        directory = self._client.directory
        asked = self._probing | {(directory.group_of(slot), stale) for slot, stale in self._waiting.values()}
        stale_modes = [False]
        if any(load.any_replica for load in self._loads):
            stale_modes.append(True)
        for stale in stale_modes:
            for group in directory.groups:
                if (group, stale) not in asked:
                    self._probing.add((group, stale))
                    self._number += 1
                    ctx.emit(ClientCalled(self._number, "probe", any_replica=stale))
                    done = partial(self._probed, self._number, (group, stale))
                    self._submit(ctx, PROBE, done, late_s=0.0, stale=stale, group=group)

    def _probed(self, number: int, target: _Target, ctx: Context, reply: Reply) -> None:
        self._probing.remove(target)
        group, _ = target
        ctx.emit(ClientAnswered(number, _result_of(reply), group))


def _result_of(reply: Reply) -> Result:
    if reply.outcome is None:
        return "unknown"
    return "failed" if reply.outcome.failure else "ok"
