"""Runs the star's node and the paho binding for one connection, without a fabric.

The folder or the queue of readings is the durable queue, so the publisher needs no disk. It gets only what is
to be sent now, which keeps memory independent of the backlog.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Sequence
from secrets import token_hex
from typing import cast

from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.reasoncodes import ReasonCode

from edge.events import Copied, Discarded
from edge.mqtt.messages import CLIENT, QUOTA_EXCEEDED, REFUSED, Disconnected, Failed, Published
from edge.mqtt.remote import RemoteBinding
from edge.mqtt.remote_broker import RemoteBroker
from edge.mqtt.session import SessionConfig
from edge.observation import Observation, Observed
from edge.star.config import PublishConfig, StarConfig
from edge.star.node import Star
from underlay.event import Event
from underlay.messages import Message
from underlay.node import Address, Context, Timer
from underlay.plan import BindingHost

_PUBLISH = PublishConfig(retain=False, require_subscriber=False, queue_bytes=sys.maxsize)
_SESSION = SessionConfig(clean_start=True, session_expiry_s=0, keepalive_s=60, connect_timeout_s=30.0)


class StarConnection:
    """A blocking publisher. It also provides what a publisher uses of `Context` and `BindingHost`.

    `explain` takes a reason for waiting.
    """

    store = None

    def __init__(self, device: str, broker: RemoteBroker, explain: Callable[[str], None]) -> None:
        self.url = broker.url
        self.device = f"{device}-{token_hex(4)}"
        """The client id. It is unique, because a device may send pictures and readings at once."""
        self.failure = ""
        """Why the connection has ended, or an empty string."""
        self._explain = explain
        self._unacknowledged = 0
        self._finished = asyncio.Event()
        self._timers: dict[Timer, asyncio.TimerHandle] = {}
        self._loop = asyncio.new_event_loop()
        self._ctx = cast("Context", self)
        self._star = Star(StarConfig((broker.url,), _PUBLISH, session=_SESSION))
        self._binding = RemoteBinding(broker)
        self._loop.run_until_complete(self._binding.start(cast("BindingHost", self)))
        self._star.on_start(self._ctx)

    def publish(self, observations: Sequence[Observation]) -> None:
        """Begin to publish. `wait` continues it."""
        self._unacknowledged = len(observations)
        self._finished.clear()
        for observation in observations:
            self._star.on_message(self._ctx, self.device, Observed(observation))

    def wait(self, timeout_s: float) -> bool:
        """Return True when all are acknowledged or `failure` is set, or False after the timeout."""
        if self._unacknowledged and not self.failure:
            timeout = self._loop.call_later(timeout_s, self._finished.set)
            self._loop.run_until_complete(self._finished.wait())
            timeout.cancel()
            self._finished.clear()
        return not self._unacknowledged or bool(self.failure)

    def idle(self, duration_s: float) -> None:
        """Wait, and keep the connection alive meanwhile."""
        self._loop.run_until_complete(asyncio.sleep(duration_s))

    def close(self) -> None:
        for task in asyncio.all_tasks(self._loop):
            task.cancel()
        self._loop.run_until_complete(self._binding.close())
        self.idle(0)  # lets paho write DISCONNECT and close its socket
        self._loop.close()

    # -- for the node

    @property
    def now(self) -> float:
        return self._loop.time()

    def send(self, peer: Address, message: Message) -> None:
        self._loop.call_soon(self._binding.send, "star", message)

    def set_timer(self, key: Timer, delay_s: float) -> None:
        self.cancel_timer(key)
        self._timers[key] = self._loop.call_later(delay_s, self._star.on_timer, self._ctx, key)

    def cancel_timer(self, key: Timer) -> None:
        if key in self._timers:
            self._timers.pop(key).cancel()

    def emit(self, event: Event) -> None:
        if isinstance(event, Discarded):
            self._fail(event.reason)
        elif isinstance(event, Copied):
            self._unacknowledged -= 1
            if not self._unacknowledged:
                self._finished.set()

    # -- for the binding

    def deliver(self, node: str, message: Message) -> None:
        match message:
            case Failed(problem=problem) if problem:
                # The advice in parentheses is about the options of `birdhouse serve`.
                self._fail(problem.partition(" (")[0])
                return
            case Disconnected(reason=reason):
                self._fail(reason)
                return
            case Published(reason_code=code) if code == QUOTA_EXCEEDED:  # The publisher repeats it.
                self._explain("the broker's quota is exceeded; waiting")
            case Published(reason_code=code) if code >= REFUSED:
                self._fail(f"the broker refused a message: {ReasonCode(PacketTypes.PUBACK, identifier=code)}")
        self._star.on_message(self._ctx, CLIENT, message)

    def sent(self, message: str, size_bytes: int, *, payload: bool, to: str) -> None:
        """Only experiments count packets."""

    def _fail(self, reason: str) -> None:
        self.failure = self.failure or reason
        self._finished.set()
