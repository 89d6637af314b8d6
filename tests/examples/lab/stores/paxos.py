"""A right answer to the lab: one instance of Paxos for each slot of a log, without a leader."""

from typing import Any

import msgspec
from interface import Reply, Request, execute

from birdhouse import Message, Node, Protocol

Ballot = tuple[int, str]
Batch = tuple[Request, ...]
NO_BALLOT = (0, "")
CATCH_UP_SLOTS = 30


class Prepare(Message, frozen=True, tag=3):
    slot: int
    ballot: Ballot


class Promise(Message, frozen=True, tag=4):
    slot: int
    ballot: Ballot
    accepted: Ballot
    batch: Batch


class Accept(Message, frozen=True, tag=5):
    slot: int
    ballot: Ballot
    batch: Batch


class Accepted(Message, frozen=True, tag=6):
    slot: int
    ballot: Ballot


class Decided(Message, frozen=True, tag=7):
    batches: dict[int, Batch]


class Acceptor(msgspec.Struct):
    """What a server has said about one slot."""

    promised: Ballot = NO_BALLOT
    accepted: Ballot = NO_BALLOT
    batch: Batch = ()


class Attempt(msgspec.Struct):
    """This server's current proposal."""

    slot: int
    ballot: Ballot
    promises: dict[str, Promise] = {}
    batch: Batch | None = None
    votes: list[str] = []


class Store(Node):
    protocol = Protocol("kv", Request, Reply, Prepare, Promise, Accept, Accepted, Decided)
    survives = ("crash", "loss", "partitions", "restarts")
    reliable_servers = 0

    def __init__(self, servers):
        self.servers = servers
        self.majority = len(servers) // 2 + 1
        self.data = {}
        self.latest = {}
        self.applied = 0
        self.waiting = {}
        self.attempt = None

    def on_start(self, ctx):
        self.round = self.load(ctx, "round", int) or 0
        self.apply_log(ctx)

    def on_timer(self, ctx, timer):
        self.propose(ctx)

    def on_message(self, ctx, sender, message):
        match message:
            case Request():
                self.on_request(ctx, message)
            case Prepare() | Accept():
                self.on_proposal(ctx, sender, message)
            case Decided():
                self.on_decided(ctx, message)
            case Promise() if self.is_current(message):
                self.on_promise(ctx, sender, message)
            case Accepted() if self.is_current(message):
                self.on_accepted(ctx, sender)

    # The proposer.

    def on_request(self, ctx, request):
        number, result = self.latest.get(request.client, (0, None))
        if request.number <= number:
            ctx.send(request.client, Reply(number, result))
            return
        other = self.waiting.get(request.client)
        if other is None or other.number < request.number:
            self.waiting[request.client] = request
        if self.attempt is None:
            self.propose(ctx)

    def propose(self, ctx):
        self.attempt = None
        if not self.waiting:
            return
        self.round += 1
        self.save(ctx, "round", self.round)
        self.attempt = Attempt(self.applied, (self.round, ctx.device))
        self.broadcast(ctx, Prepare(self.applied, self.attempt.ballot))
        ctx.set_timer("retry", ctx.rng.uniform(0.05, 0.2))

    def is_current(self, answer):
        attempt = self.attempt
        return attempt is not None and answer.slot == attempt.slot and answer.ballot == attempt.ballot

    def on_promise(self, ctx, sender, promise):
        attempt = self.attempt
        attempt.promises[sender] = promise
        if attempt.batch is None and len(attempt.promises) >= self.majority:
            highest = max(attempt.promises.values(), key=lambda each: each.accepted)
            attempt.batch = highest.batch or tuple(self.waiting.values())
            self.broadcast(ctx, Accept(attempt.slot, attempt.ballot, attempt.batch))

    def on_accepted(self, ctx, sender):
        attempt = self.attempt
        if sender not in attempt.votes:
            attempt.votes.append(sender)
            if len(attempt.votes) == self.majority:
                self.broadcast(ctx, Decided({attempt.slot: attempt.batch}))

    # The acceptor.

    def on_proposal(self, ctx, sender, message):
        slot, ballot = message.slot, message.ballot
        self.round = max(self.round, ballot[0])
        if self.decided(ctx, slot):
            batches = {n: self.decided(ctx, n) for n in range(slot, slot + CATCH_UP_SLOTS)}
            ctx.send(sender, Decided({n: batch for n, batch in batches.items() if batch}))
            return
        state = self.load(ctx, f"acceptor {slot}", Acceptor) or Acceptor()
        if ballot < state.promised:
            return
        if isinstance(message, Prepare):
            state.promised = ballot
            self.save(ctx, f"acceptor {slot}", state)
            ctx.send(sender, Promise(slot, ballot, state.accepted, state.batch))
        else:
            state = Acceptor(promised=ballot, accepted=ballot, batch=message.batch)
            self.save(ctx, f"acceptor {slot}", state)
            ctx.send(sender, Accepted(slot, ballot))

    # The learner.

    def on_decided(self, ctx, message):
        before = self.applied
        for slot, batch in message.batches.items():
            if not self.decided(ctx, slot):
                self.save(ctx, f"decided {slot}", batch)
        self.apply_log(ctx)
        if self.applied > before:
            self.propose(ctx)

    def apply_log(self, ctx):
        while batch := self.decided(ctx, self.applied):
            self.applied += 1
            for request in batch:
                number, result = self.latest.get(request.client, (0, None))
                if request.number > number:
                    number, result = request.number, execute(self.data, request)
                    self.latest[request.client] = number, result
                waiting = self.waiting.get(request.client)
                if waiting and waiting.number <= number:
                    del self.waiting[request.client]
                    ctx.send(request.client, Reply(number, result))

    def decided(self, ctx, slot):
        return self.load(ctx, f"decided {slot}", Batch)

    def broadcast(self, ctx, message):
        for server in self.servers:
            ctx.send(server, message)

    def save(self, ctx, name, value):
        ctx.store.put(name.encode(), msgspec.msgpack.encode(value))

    def load(self, ctx, name, kind: Any):
        saved = ctx.store.get(name.encode())
        return saved and msgspec.msgpack.decode(saved, type=kind)
