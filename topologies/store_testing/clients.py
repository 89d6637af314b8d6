"""The clients, and their choice of calls.

Each node has a reader and a writer. The reader goes on while writes hang, as they do at a deposed leader.
As in `kv.workload`, a write stores its call's number, so a read tells which write it saw. Unlike those
clients, these never resend a request, because the protocol does not ask a store to deduplicate.
"""

from __future__ import annotations

from random import Random

from topologies.store_testing.protocol import NODE, PROTOCOL, Lines, parse, parse_reply, record_reply, request
from topologies.store_testing.results import StoreCall
from underlay.messages import Message
from underlay.node import Address, Context, Node, Timer, address, device_of
from underlay.retry import RetryPolicy

_CALLS_PER_S_MAX = 150
"""The call rate of all clients together, if the store answers at once."""
_WRITES_PER_KEY = 30
_EAGER_S = 5.0
"""Clients do not back off for this long after a fault begins, so that a deposed leader collects writes."""
_WRONG_GUESS_RATIO = 0.15
_TIMEOUT_GROWTH_MAX = 10
_NEXT_CALL: Timer = "next call"


class Workload:
    """What all clients share: the history, and the keys.

    Writes go to a few *hot* keys, so that they conflict. Keys retire in turn, and are then only read. That
    keeps each key's history short enough to check. It also exposes a lost write, which the next write to
    the same key would hide.
    """

    def __init__(self, nodes: tuple[str, ...]) -> None:
        # Each node gets two clients. The first half of the clients write, and the second half read.
        self.node_of = {f"c{number}": node for number, node in enumerate(nodes * 2, 1)}
        self.writers = list(self.node_of)[: len(nodes)]
        self.device_of = {client: client for client in self.node_of}
        """Maps each name that a client has used to the client's device."""
        self.running = False
        self.paused_nodes: list[str] = []
        """The nodes whose clients make no calls."""
        self.separate_keys = False
        """Whether each writer keeps to its own hot key, so that it hides no lost write of another."""
        self.fault_began_s = -_EAGER_S
        self.needs_cas = False
        """Whether to prefer cas to plain writes.

        In a slow store, plain writes change the expected value before any cas can succeed.
        """
        self.calls: dict[float, StoreCall] = {}
        self.answered: list[StoreCall] = []
        """The answered calls, in the order of their replies."""
        self.stray_replies = 0
        self.unread_keys: list[int] = []
        self.hot_keys = max(3, len(nodes))
        self.first_hot_key = 0
        self._writes = 0
        self._latest: dict[int, int] = {}
        self._audit_from = 0
        self._last_written_key = 0

    def new_name(self, client: str) -> str:
        name = f"c{len(self.device_of) + 1}"
        self.device_of[name] = client
        return name

    def retire_keys(self, count: int) -> None:
        self.first_hot_key += count

    def begin_audit(self, first_key: int) -> None:
        """Have the clients only read, until they have read every key from `first_key` on."""
        self.unread_keys = list(range(first_key, self.first_hot_key + self.hot_keys))
        self._audit_from = len(self.calls) + 1

    def next_call(self, client: str, sender: str, rng: Random, now_s: float) -> StoreCall:
        call = StoreCall(
            number=len(self.calls) + 1,
            client=client,
            sender=sender,
            node=self.node_of[client],
            kind="read",
            key=self.first_hot_key + rng.randrange(self.hot_keys),
            invoked_s=now_s,
        )
        self.calls[call.number] = call
        if self.unread_keys:
            call.key = rng.choice(self.unread_keys)
        elif client in self.writers:
            if self.separate_keys:
                call.key = (
                    self.first_hot_key + (self.writers.index(client) - self.first_hot_key) % self.hot_keys
                )
            self._make_write(call, rng)
        else:
            # The latest write is the one that a node most likely lacks. Retired keys are read repeatedly,
            # because a node's wrong copy shows only while that node answers.
            recent_key = max(0, self.first_hot_key - rng.randint(1, 4 * self.hot_keys))
            old_key = rng.randrange(self.first_hot_key + 1)
            (call.key,) = rng.choices([call.key, self._last_written_key, recent_key, old_key], [3, 3, 3, 1])
        return call

    def on_answered(self, call: StoreCall) -> None:
        self.answered.append(call)
        if self.needs_cas and call.read_json is not None and call.read_json.isdecimal():
            self._latest[call.key] = int(call.read_json)  # its write's reply may have been lost
        if call.value is not None and call.result == "ok":
            self._latest[call.key] = call.value
            self._last_written_key = call.key
            self.count_write()
        began_during_audit = call.number >= self._audit_from
        is_definite = call.result in ("ok", "missing")
        if began_during_audit and is_definite and call.key in self.unread_keys:
            self.unread_keys.remove(call.key)

    def count_write(self) -> None:
        """Count a write that took effect, or may have."""
        self._writes += 1
        if self._writes % _WRITES_PER_KEY == 0:
            self.retire_keys(1)

    def _make_write(self, call: StoreCall, rng: Random) -> None:
        call.value = call.number
        # Some cas calls expect a random value, which is usually wrong.
        # The others expect the latest known one.
        if rng.random() < _WRONG_GUESS_RATIO:
            call.kind = "cas"
            call.expected = rng.randrange(call.number)
        elif call.key in self._latest and (self.needs_cas or rng.random() < 0.5):
            call.kind = "cas"
            call.expected = self._latest[call.key]
        else:
            call.kind = "write"


class Client(Node):
    """Sends one call at a time to one node.

    The first reply counts, even if it is late or comes from another node.

    A store may assume that a client has one call under way, and remember only its latest `msg_id`. So a
    client that gives up waiting goes on under a new name.
    """

    protocol = PROTOCOL

    def __init__(self, workload: Workload, lines: Lines, timeout_s: float) -> None:
        self._workload = workload
        self._lines = lines
        self._retry = RetryPolicy(floor_s=timeout_s, ceiling_s=_TIMEOUT_GROWTH_MAX * timeout_s)
        self._timeout_s = timeout_s
        self._eager_timeout_s = timeout_s
        self._name = ""
        self._call: StoreCall | None = None

    def on_start(self, ctx: Context) -> None:
        self._name = ctx.device
        self._think(ctx)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if not self._workload.running or self._workload.node_of[ctx.device] in self._workload.paused_nodes:
            self._think(ctx)
            return
        if self._call is not None and self._call.result == "unknown":
            self._name = self._workload.new_name(ctx.device)
            # Back off. A leader that cannot commit yet would otherwise drown in new entries.
            self._timeout_s = self._retry.backed_off_s(self._timeout_s, failures=1)
            if ctx.now - self._workload.fault_began_s < _EAGER_S:
                self._timeout_s = self._eager_timeout_s
            if self._call.kind != "read":
                self._workload.count_write()
        self._call = self._workload.next_call(ctx.device, self._name, ctx.rng, ctx.now)
        ctx.send(address(self._call.node, NODE), self._lines.add(request(self._call)))
        ctx.set_timer(_NEXT_CALL, self._timeout_s)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        text = self._lines.text_of(message)
        if text is None:
            return
        node = device_of(sender)
        envelope = parse(node, text)
        reply = parse_reply(node, envelope)
        call = self._workload.calls.get(reply.in_reply_to)
        if call is None or call.sender != envelope.dest:
            self._workload.stray_replies += 1
            return
        if call.returned_s is not None:
            return
        record_reply(call, reply, node)
        call.returned_s = ctx.now
        self._workload.on_answered(call)
        # Adapt the timeout to a slow store. Otherwise the store's backlog would grow without limit.
        self._timeout_s = self._retry.backed_off_s(2 * (ctx.now - call.invoked_s), failures=0)
        if call.invoked_s > self._workload.fault_began_s:  # Otherwise the fault may have delayed it.
            self._eager_timeout_s = self._timeout_s
        # After an indefinite error, wait for the timeout. Each such write makes the check more expensive.
        is_indefinite_write = call.result == "unknown" and call.kind != "read"
        if call is self._call and not is_indefinite_write:
            self._think(ctx)

    def _think(self, ctx: Context) -> None:
        calls_per_s = _CALLS_PER_S_MAX / len(self._workload.node_of)
        ctx.set_timer(_NEXT_CALL, ctx.rng.expovariate(calls_per_s))
