"""The driver for webhooks, and their messages. The `@webhooks` binding (`webhook_binding`) posts them."""

from __future__ import annotations

from typing import Any

import msgspec

from edge.observation import Observation, ObservationId
from gateway.delivery.device_queue import Entry
from gateway.delivery.reading_values import main_value
from gateway.delivery.writer import RETRY_S, Driver, Failed, Finish, Outcome, Write
from gateway.observations.readings import document
from underlay.messages import Message
from underlay.node import Address, Context, Timer

ENDPOINT = "@webhooks"
SPOOL_SUFFIX = ".webhook"
"""Ends the name of a webhook's spool. If the webhook is removed, its messages must not go to the store."""
RETRY_S_MAX = 60.0
PAYLOAD_BYTES_MAX = 4096
"""A larger payload, such as a photograph, is announced without its content."""
_NOTICES = {"$silent": "has gone silent", "$back": "is back"}
"""By kind. No device can send these kinds."""


class Post(Message, frozen=True, array_like=True, tag=1):
    """Post JSON to the webhook of this name. The reply is `Posted`."""

    transport = "local"
    token: int
    destination: str
    body: bytes


class Posted(Message, frozen=True, array_like=True, tag=2):
    """The result of one attempt. `problem` has no part of the URL."""

    transport = "local"
    token: int
    outcome: Outcome
    problem: str = ""


class _Pending(msgspec.Struct):
    post: Post
    finish: Finish
    failed: Failed
    retry_s: float = RETRY_S


class Webhooks(Driver):
    """Tracks the messages in flight. The delay between attempts doubles, to spare a public service."""

    def __init__(self) -> None:
        self._number = 0
        self._pending: dict[int, _Pending] = {}

    def write_to(self, name: str, failed: Failed) -> Write:
        """Return the write function for the named webhook. A batch has one observation."""

        def write(ctx: Context, batch: tuple[Entry, ...], data: list[bytes], finish: Finish) -> None:
            self._number += 1
            observation = Observation.decode(data[0])
            body = {"id": batch[0].fingerprint.hex(), **_message(observation)}
            post = Post(self._number, name, msgspec.json.encode(body))
            self._pending[post.token] = _Pending(post, finish, failed)
            ctx.send(ENDPOINT, post)

        return write

    def on_message(self, ctx: Context, sender: Address, message: Message) -> bool:
        if not isinstance(message, Posted):
            return False
        pending = self._pending[message.token]
        if message.outcome == "again":
            pending.failed(message.problem)
            ctx.set_timer((ENDPOINT, message.token), pending.retry_s)
            pending.retry_s = min(2 * pending.retry_s, RETRY_S_MAX)
        else:
            del self._pending[message.token]
            pending.finish(ctx, message.outcome, message.problem)
        return True

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        if not (isinstance(timer, tuple) and timer[0] == ENDPOINT):
            return False
        _, token = timer
        ctx.send(ENDPOINT, self._pending[token].post)
        return True


def notice(device: str, change: str, unix_s: float) -> Observation:
    """Wrap the news that a device is `silent` or `back` in an observation, so that it can be spooled."""
    return Observation(ObservationId(device, 0), f"${change}", t_event=unix_s, t_gen=unix_s, payload=b"")


def _message(observation: Observation) -> dict[str, Any]:
    device, kind = observation.id.device, observation.kind
    if kind in _NOTICES:
        text = f"{device} {_NOTICES[kind]}"
        change = kind.removeprefix("$")
        return {"event": change, "text": text, "device": device, "t_event": observation.t_event}
    if len(observation.payload) > PAYLOAD_BYTES_MAX:
        observation = msgspec.structs.replace(observation, payload=msgspec.msgpack.encode(None))
    value, unit, _ = main_value(kind, observation.payload)
    text = f"{device}: {kind}"
    if value is not None:
        text = f"{text} {value} {unit}".rstrip()
    return {"event": "reading", "text": text, **document(observation)}
