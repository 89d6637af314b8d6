"""The node that tells the shard controller of an experiment's changes, as `birdhouse kv join` would."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec

from kv import node_names
from kv.client import Client, Directory, Reply, RetryPolicy
from kv.client.directory import CONTROLLER
from kv.messages import CLIENT_MESSAGES
from kv.operations import Command
from kv.sharding.config import Configuration
from kv.workload.clients import PROBE
from kv.workload.events import ChangeCommitted
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer

NODE = node_names.OPERATOR
_BEGIN: Timer = "begin"
_DONE = b"done"
_RETRY_S = 0.25


class Order(msgspec.Struct, frozen=True):
    """One change of the configuration. `at_s` is on the operator's clock."""

    at_s: float
    change: int
    group: str
    replicas: tuple[Address, ...] = ()
    """The replicas of the joining group. Empty if the group leaves."""


class _OperatorDirectory:
    """A `Directory` of the controller and of the group that joins. No command has a key."""

    def __init__(self, controller: tuple[Address, ...]) -> None:
        self.groups = {CONTROLLER: controller}

    def group_of(self, slot: int) -> str:
        return ""

    def replicas(self, group: str) -> tuple[Address, ...]:
        return self.groups[group]

    def moved(self, slot: int, group: str) -> None:
        """Do nothing: only keys are redirected."""

    def question(self) -> None:
        return None

    def learn(self, outcome: object) -> None:
        """Do nothing: it asks no question."""


class Operator(Node):
    """Carries out the orders in turn. Each is retried until it has taken effect, also after a restart."""

    protocol = Protocol(NODE, *CLIENT_MESSAGES)

    def __init__(
        self, orders: tuple[Order, ...], controller: tuple[Address, ...], retries: RetryPolicy
    ) -> None:
        self._orders = orders
        directory: Directory = _OperatorDirectory(controller)
        self._client: Client[Context] = Client(directory, retries)
        self._done = 0
        """The number of orders that have taken effect."""

    def on_start(self, ctx: Context) -> None:
        self._done = int(ctx.store.get(_DONE) or 0)
        self._wait(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self._client.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if self._client.on_timer(ctx, timer):
            return
        order = self._orders[self._done]
        # Probe a joining group first. If it got slots before it has a leader, clients would have to wait.
        if order.replicas:
            self._client.directory.groups[order.group] = order.replicas
            self._ask(ctx, order.group, PROBE, partial(self._submit, order))
        else:
            self._submit(order, ctx, None)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._client.on_peer_down(ctx, peer)

    def _wait(self, ctx: Context) -> None:
        if self._done < len(self._orders):
            ctx.set_timer(_BEGIN, max(0.0, self._orders[self._done].at_s - ctx.now))

    def _submit(self, order: Order, ctx: Context, _: object) -> None:
        """Send the join or leave, then query the configuration to see whether it took effect.

        The command's own reply is ignored, because a repeated `BH.LEAVE` fails even if the first succeeded.
        """

        def query(ctx: Context, _: Reply) -> None:
            self._ask(ctx, CONTROLLER, (b"BH.QUERY",), partial(self._check, order))

        verb = "BH.JOIN" if order.replicas else "BH.LEAVE"
        words = (verb, order.group, *order.replicas)
        self._client.call(ctx, tuple(map(str.encode, words)), query, group=CONTROLLER)

    def _check(self, order: Order, ctx: Context, encoded: bytes) -> None:
        latest = Configuration.decode(encoded)
        # Retry until the configuration shows the order. A group that has left has no replicas in it.
        if not latest.number or latest.groups.get(order.group, ()) != order.replicas:
            ctx.set_timer(_BEGIN, _RETRY_S)
            return
        groups = list(latest.groups)
        if order.group not in groups:
            groups.append(order.group)
        ctx.emit(ChangeCommitted(order.change, latest.number, tuple(groups)))
        self._done += 1
        ctx.store.put(_DONE, b"%d" % self._done)
        self._wait(ctx)

    def _ask(self, ctx: Context, group: str, command: Command, then: Callable[[Context, Any], None]) -> None:
        def answered(ctx: Context, reply: Reply) -> None:
            if reply.outcome is None or reply.outcome.failure:
                ctx.set_timer(_BEGIN, _RETRY_S)
            else:
                then(ctx, reply.outcome.value)

        self._client.call(ctx, command, answered, group=group)
