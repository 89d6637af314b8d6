"""Your store. For now, the first server has the only copy, and the others forward requests to it."""

from __future__ import annotations

from interface import Reply, Request, execute

from birdhouse import Address, Context, Message, Node, Protocol, Timer


class Store(Node):
    protocol = Protocol("kv", Request, Reply)  # Add your own messages, with tags from 3 on.
    survives = ("crash", "loss", "partitions", "restarts")  # The tests of other faults are skipped.
    reliable_servers = 0  # This many of the first servers never crash. A view service needs 1.

    def __init__(self, servers: list[Address]) -> None:
        """`servers` has three or five addresses, in the same order everywhere. One is `ctx.address`."""
        self.servers = servers
        self.data: dict[str, str] = {}
        self.latest: dict[Address, tuple[int, str | None]] = {}  # each client's last call, and its result

    def on_start(self, ctx: Context) -> None:
        """Runs at the first start, and on a new object after each crash."""

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Request):
            if ctx.address == self.servers[0]:
                self.serve(ctx, message)
            else:
                ctx.send(self.servers[0], message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        """Runs once for each `ctx.set_timer(timer, delay_s)`."""

    def serve(self, ctx: Context, request: Request) -> None:
        number, result = self.latest.get(request.client, (0, None))
        if request.number > number:  # Otherwise this is a copy of a request that has taken effect.
            number, result = request.number, execute(self.data, request)
            self.latest[request.client] = number, result
        ctx.send(request.client, Reply(number, result))
