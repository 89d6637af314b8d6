"""The HTTP binding: runs uvicorn with a connection limit and timeouts for slow clients.

It shares the event loop with the device's nodes, so client input must never raise an exception in the loop.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, cast

import h11
import msgspec
import uvicorn
from uvicorn.protocols.http.h11_impl import H11Protocol

from gateway.host_report import FetchReports
from gateway.ingest.http.app import make_app
from gateway.ingest.http.auth import Peer
from gateway.ingest.http.clients.job_client import JobClient
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.clients.supervisor_client import NetworkInfo, SupervisorClient
from gateway.ingest.http.downloads import PIECE_BYTES
from gateway.mapreduce.engine.messages import JOBS
from gateway.messages import NODE
from gateway.observations.formats.source import Source
from gateway.observations.validation import Limits
from underlay.hosting.internal_errors import log_if_it_fails
from underlay.hosting.secure_listener import Caller, SecureListener
from underlay.hosting.uploads import FREE_BYTES_MIN, STALL_S, Uploads
from underlay.kernel.dilation import unix_s
from underlay.messages import Message
from underlay.node import Node
from underlay.plan import BindingHost, BindingPlan
from underlay.security.access import Access
from underlay.security.owner import from_owner

NAME = "@http"
PORT = 8080
_DATE_S = 1.0
_NEEDS_TLS = (
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\nconnection: close\r\n\r\n"
    b'{"problem":"this port needs TLS: use https://"}'
)


class HttpConfig(msgspec.Struct, frozen=True):
    """The settings of a gateway's HTTP server."""

    port: int = PORT
    ip: str = ""
    """Empty: the device's own address."""
    token: str = ""
    """The bearer token that everyone but the owner needs. If empty, they are all refused."""
    connections_max: int = 200
    """Above this limit, the connection that has been idle longest is closed."""
    request_s: float = 20.0
    """The time allowed for the headers of a connection's first request."""
    limits: Limits = Limits()
    """The same as the gateway's: larger observations are refused with 413."""
    sources: tuple[Source, ...] = ()
    access: Access | None = None
    """A service's TLS and roles, instead of `token`."""
    host_reports: FetchReports | None = None
    stall_s: float = STALL_S
    """After the first headers, how long a client may pause in sending a request or reading a response."""
    free_bytes_min: int = FREE_BYTES_MIN
    mqtt_port: int | None = None
    bound: socket.socket | None = None
    """A listening socket to use instead of `ip` and `port`. All but its owner need `token`."""


class HttpBinding:
    """`underlay.plan.Binding` for HTTP."""

    def __init__(
        self,
        config: HttpConfig | None = None,
        place: NetworkInfo | None = None,
        supervisor: SupervisorClient | None = None,
    ) -> None:
        self._supervisor = supervisor
        self._config = config or HttpConfig()
        self._place = place or NetworkInfo()
        self._server: _Server | None = None
        self._secure: SecureListener | None = None

    async def start(self, host: BindingHost, unix_now: Callable[[], float] = unix_s) -> None:
        config = self._config
        self._node = NodeClient(lambda message: host.deliver(NODE, message), "http", host.now, unix_now)
        supervisor = self._supervisor or SupervisorClient(self._place, host.run)
        self._jobs = JobClient(lambda message: host.deliver(JOBS, message))
        app = make_app(
            self._node,
            supervisor,
            self._jobs,
            token=config.token,
            trusted=frozenset([host.ip]),
            limits=config.limits,
            sources=config.sources,
            credentials=config.access.credentials if config.access else None,
            host_reports=config.host_reports,
            mqtt_port=config.mqtt_port,
            uploads=Uploads(host.folder, config.stall_s, free_bytes_min=config.free_bytes_min),
        )
        listener = config.bound or socket.create_server((config.ip or host.ip, config.port), backlog=128)
        self.address: tuple[str, int] = listener.getsockname()

        logging.getLogger("uvicorn.error").addHandler(logging.NullHandler())  # do not log client errors
        limiter = _ConnectionLimiter(config.connections_max)

        protocol = partial(_TimeoutProtocol, limiter, config)
        self._server = _Server(
            uvicorn.Config(
                app,
                http=protocol,  # type: ignore[arg-type] # uvicorn declares a class but only calls it
                ws="none",
                lifespan="off",
                log_config=None,
                access_log=False,
                timeout_graceful_shutdown=1,
                h11_max_incomplete_event_size=16 * 1024,
                server_header=False,
                proxy_headers=False,  # access depends on the client's address, so no header may change it
            )
        )
        if config.access is not None:
            new_connection = partial(protocol, self._server.config, self._server.server_state, {})
            self._secure = SecureListener(
                listener, config.access, lambda caller: new_connection(caller=caller), _NEEDS_TLS
            )
        # With TLS, `SecureListener` accepts the connections, so uvicorn gets no socket.
        plain_sockets = [] if self._secure else [listener]
        self._task = log_if_it_fails(asyncio.create_task(self._server.serve(plain_sockets)))
        self._keeping_up = log_if_it_fails(asyncio.create_task(supervisor.keep_up()))

    def send(self, node: str, message: Message) -> None:
        self._node.on_message(message)
        self._jobs.on_message(message)

    def fail(self, node: str, problem: str) -> None:
        """Answer the request that has just been made of this node with an error."""
        (self._jobs if node == JOBS else self._node).fail_latest(problem)

    def fail_pending(self, problem: str) -> None:
        """Answer all requests that wait for a node with an error."""
        self._node.fail_all(problem)
        self._jobs.fail_all(problem)

    async def close(self) -> None:
        if self._secure is not None:
            self._secure.close()
            await self._secure.wait_closed()
        if self._server is not None:
            self._keeping_up.cancel()
            self._server.closing.set()
            await self._task


def http_binding(config: HttpConfig | None = None, place: NetworkInfo | None = None) -> BindingPlan:
    """Return the binding for the gateway's `DevicePlan`."""
    port = config.port if config else PORT
    return BindingPlan(NAME, Node, lambda: HttpBinding(config, place), port)


class _Server(uvicorn.Server):
    def __init__(self, config: uvicorn.Config) -> None:
        super().__init__(config)
        self.closing = asyncio.Event()

    async def main_loop(self) -> None:
        """Wait for `closing`. uvicorn's own loop polls ten times a second, which an idle service pays for."""
        while not self.closing.is_set():
            await self.on_tick(0)  # Renews the Date header.
            with suppress(TimeoutError):
                async with asyncio.timeout(_DATE_S):
                    await self.closing.wait()

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Leave signal handling to the device process."""
        yield


class _ConnectionLimiter:
    """Limits connections by closing the one that has been idle longest.

    uvicorn's own limit keeps accepting connections and answers 503 to all clients while it is exceeded.
    """

    def __init__(self, members_max: int) -> None:
        self._members_max = members_max
        self._members: dict[_TimeoutProtocol, None] = {}

    def enter(self, member: _TimeoutProtocol) -> None:
        """Mark a connection as most recently used, and evict one if there are too many."""
        self._members.pop(member, None)
        self._members[member] = None
        if len(self._members) > self._members_max:
            # If every connection awaits a response, close the one that has just entered.
            idle = self._longest_idle() or member
            self.leave(idle)
            idle.transport.abort()

    def leave(self, member: _TimeoutProtocol) -> None:
        self._members.pop(member, None)

    def _longest_idle(self) -> _TimeoutProtocol | None:
        for member in self._members:
            if not member.awaits_response:
                return member
        return None


class _TimeoutProtocol(H11Protocol):
    """Closes a connection that is too slow to send its headers or to read. `Uploads` times the body."""

    def __init__(
        self,
        limiter: _ConnectionLimiter,
        timeouts: HttpConfig,
        *args: Any,
        caller: Caller | None = None,
        **kwargs: Any,
    ) -> None:
        super().__init__(*args, **kwargs)
        self._caller = caller
        self._limiter = limiter
        self._timeouts = timeouts
        self._deadline: asyncio.TimerHandle | None = None
        """Fires if the next request's headers are late."""
        self._unread: asyncio.TimerHandle | None = None
        """Fires if the client has stopped reading the response."""

    @property
    def is_handled(self) -> bool:
        """Whether the application is working on a request."""
        cycle = cast("Any", self.cycle)  # None before the first request, whatever uvicorn declares
        return cycle is not None and not cycle.response_complete

    @property
    def awaits_response(self) -> bool:
        """Whether the request is complete and the response is not."""
        return self.is_handled and not self.cycle.more_body

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        if self._caller is not None:
            peer = Peer(self._on_authenticated, transport.abort, self._caller.is_exposed)
            self.app_state = {"peer": peer}
        elif self._timeouts.bound is not None:
            client, server = map(transport.get_extra_info, ("peername", "sockname"))
            is_owner = client is not None and from_owner(client, server)
            self.app_state = {"peer": Peer(is_owner=is_owner)}
        # With large buffers, a slow reader would show no progress for minutes.
        transport.set_write_buffer_limits(PIECE_BYTES)
        if hasattr(socket, "TCP_NOTSENT_LOWAT"):
            with suppress(OSError):
                connection = transport.get_extra_info("socket")
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, 4 * PIECE_BYTES)
        self._await_request(self._timeouts.request_s)

    def data_received(self, data: bytes) -> None:
        if self.is_handled:  # A long upload is not idle.
            self._mark_active()
        super().data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._caller is not None:
            self._caller.release()
        self._limiter.leave(self)
        self._cancel_deadline()
        self.resume_writing()
        super().connection_lost(exc)

    def on_response_complete(self) -> None:
        if not self.transport.is_closing():
            self._await_request(self._timeouts.stall_s)
        super().on_response_complete()

    def send_400_response(self, msg: str) -> None:
        """Answer in JSON. uvicorn's version uses plain text, and raises if a response has already begun."""
        if self.conn.our_state not in (h11.IDLE, h11.SEND_RESPONSE):
            self.transport.abort()
            return
        body = msgspec.json.encode({"problem": msg})
        headers = [
            ("content-type", "application/json"),
            ("content-length", str(len(body))),
            ("connection", "close"),
        ]
        answer = h11.Response(status_code=400, headers=headers, reason=b"Bad Request")
        for event in (answer, h11.Data(data=body), h11.EndOfMessage()):
            self.transport.write(self.conn.send(event) or b"")
        self.transport.close()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._unread = self.loop.call_later(self._timeouts.stall_s, self.transport.abort)

    def resume_writing(self) -> None:
        if self._unread is not None:
            self._unread.cancel()
            self._unread = None
        super().resume_writing()

    def _await_request(self, timeout_s: float) -> None:
        """Start waiting for the next request."""
        self._cancel_deadline()
        self._deadline = self.loop.call_later(timeout_s, self._on_deadline)
        self._mark_active()

    def _mark_active(self) -> None:
        # An unauthenticated connection must not evict a client.
        if self._caller is None or not self._caller.is_stranger:
            self._limiter.enter(self)

    def _on_authenticated(self) -> None:
        if self._caller is not None and self._caller.is_stranger:
            self._caller.release()
            self._limiter.enter(self)

    def _cancel_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None

    def _on_deadline(self) -> None:
        if self.is_handled:
            self._deadline = self.loop.call_later(self._timeouts.stall_s, self._on_deadline)
        else:
            self.transport.abort()
