"""A right answer to the lab: primary/backup, with a view service on the first server."""

import msgspec
from interface import Reply, Request, execute

from birdhouse import Message, Node, Protocol

PING_S = 0.05
DEAD_S = 0.25


class View(Message, frozen=True, tag=3):
    number: int = 0
    primary: str | None = None
    backup: str | None = None


class Ping(Message, frozen=True, tag=4):
    synced: int


class Relay(Message, frozen=True, tag=5):
    request: Request


class Copy(msgspec.Struct):
    """The replicated state, after `sequence` requests."""

    sequence: int = 0
    data: dict[str, str] = {}
    latest: dict[str, tuple[int, str | None]] = {}

    def apply(self, request):
        self.sequence += 1
        number, result = self.latest.get(request.client, (0, None))
        if request.number > number:
            number, result = request.number, execute(self.data, request)
            self.latest[request.client] = number, result
        return Reply(number, result)


class Transfer(Message, frozen=True, tag=6):
    view: int
    copy: Copy


class Transferred(Message, frozen=True, tag=7):
    view: int


class Forward(Message, frozen=True, tag=8):
    view: int
    sequence: int
    request: Request


class Forwarded(Message, frozen=True, tag=9):
    view: int
    sequence: int


class ViewService:
    """Promotes a backup only after the primary has confirmed that it has all the data."""

    def __init__(self, ctx):
        self.view, self.confirmed = msgspec.msgpack.decode(
            ctx.store.get(b"view") or msgspec.msgpack.encode((View(), False)), type=tuple[View, bool]
        )
        self.heard_s = {}

    def on_message(self, ctx, sender, message):
        if isinstance(message, Ping):
            self.heard_s[sender] = ctx.now
            if sender == self.view.primary and message.synced == self.view.number and not self.confirmed:
                self.change(ctx, self.view, confirmed=True)
            ctx.send(sender, self.view)
        elif isinstance(message, Request) and self.view.primary:
            ctx.send(self.view.primary, Relay(message))

    def tick(self, ctx):
        live = [server for server, heard_s in self.heard_s.items() if ctx.now - heard_s < DEAD_S]
        primary, backup = self.view.primary, self.view.backup
        if primary is None and live:
            primary = live[0]
        elif primary not in live and backup in live and self.confirmed:
            primary, backup = backup, None
        if primary not in live:
            return
        if backup not in live:
            backup = next((server for server in live if server != primary), None)
        if (primary, backup) != (self.view.primary, self.view.backup):
            self.change(ctx, View(self.view.number + 1, primary, backup), confirmed=False)

    def change(self, ctx, view, *, confirmed):
        self.view, self.confirmed = view, confirmed
        ctx.store.put(b"view", msgspec.msgpack.encode((view, confirmed)))


class Durable(msgspec.Struct):
    view: View = View()
    synced: int = 0
    """The latest view in which this server and its partner had the same copy."""
    copy: Copy = msgspec.field(default_factory=Copy)
    pending: Request | None = None
    """The request that the primary has forwarded. It gets the next sequence number."""


class Server:
    def __init__(self, ctx, view_service):
        saved = ctx.store.get(b"state")
        self.state = msgspec.msgpack.decode(saved, type=Durable) if saved else Durable()
        self.view_service = view_service
        self.queue = []

    def on_message(self, ctx, sender, message):
        state = self.state
        view = state.view
        match message:
            case View() if message.number > view.number:
                self.on_view(ctx, message)
            case Request() if view.primary and view.primary != ctx.address:
                ctx.send(view.primary, Relay(message))
            case Request() | Relay() if view.primary == ctx.address:
                request = message.request if isinstance(message, Relay) else message
                if request != state.pending and request not in self.queue:
                    self.queue.append(request)
                if state.pending is None:
                    self.push(ctx)
            case Transfer() if message.view == view.number:
                if state.synced != view.number:
                    state.copy, state.synced = message.copy, view.number
                    self.save(ctx)
                ctx.send(sender, Transferred(view.number))
            case Transferred() if message.view == view.number and state.synced != view.number:
                state.synced = view.number
                self.save(ctx)
                self.push(ctx)
            case Forward() if message.view == view.number == state.synced:
                if message.sequence == state.copy.sequence + 1:
                    state.copy.apply(message.request)
                    self.save(ctx)
                ctx.send(sender, Forwarded(view.number, message.sequence))
            case Forwarded() if message.view == view.number:
                if state.pending and message.sequence == state.copy.sequence + 1:
                    self.commit(ctx)
                    self.push(ctx)

    def on_view(self, ctx, view):
        state = self.state
        state.view = view
        if view.primary != ctx.address:
            state.pending = None
            self.queue = []
        elif view.backup is None:
            state.synced = view.number
        self.save(ctx)
        self.push(ctx)

    def push(self, ctx):
        """As the primary, send what the backup needs next."""
        state = self.state
        view = state.view
        if view.primary != ctx.address:
            return
        if state.synced != view.number:
            ctx.send(view.backup, Transfer(view.number, state.copy))
            return
        while state.pending or self.queue:
            if state.pending is None:
                state.pending = self.queue.pop(0)
                self.save(ctx)
            if view.backup:
                ctx.send(view.backup, Forward(view.number, state.copy.sequence + 1, state.pending))
                return
            self.commit(ctx)

    def commit(self, ctx):
        request, self.state.pending = self.state.pending, None
        reply = self.state.copy.apply(request)
        self.save(ctx)
        ctx.send(request.client, reply)

    def tick(self, ctx):
        ctx.send(self.view_service, Ping(self.state.synced))
        self.push(ctx)

    def save(self, ctx):
        ctx.store.put(b"state", msgspec.msgpack.encode(self.state))


class Store(Node):
    protocol = Protocol("kv", Request, Reply, View, Ping, Relay, Transfer, Transferred, Forward, Forwarded)
    survives = ("crash", "loss", "partitions", "restarts")
    reliable_servers = 1

    def __init__(self, servers):
        self.servers = servers

    def on_start(self, ctx):
        self.role = ViewService(ctx) if ctx.address == self.servers[0] else Server(ctx, self.servers[0])
        ctx.set_timer("tick", ctx.rng.uniform(0, PING_S))

    def on_message(self, ctx, sender, message):
        self.role.on_message(ctx, sender, message)

    def on_timer(self, ctx, timer):
        ctx.set_timer("tick", PING_S)
        self.role.tick(ctx)
