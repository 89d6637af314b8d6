"""Maelstrom's `lin-kv` protocol, and the form of its messages in the simulation.

Source: `doc/protocol.md` and `doc/services.md` of github.com/jepsen-io/maelstrom.
"""

from __future__ import annotations

import re
from collections import OrderedDict
from itertools import islice
from typing import Any

import msgspec

from topologies.store_testing.results import CallResult, Problem, StageFailed, StoreCall
from underlay.messages import Message, Protocol
from underlay.tracing.message_log import Contents

NODE = "kv"
INIT_CLIENT = "c0"
SERVICES = ("lin-kv", "seq-kv", "lww-kv", "lin-tso")
KEY_DOES_NOT_EXIST = 20
PRECONDITION_FAILED = 22
DEFINITE_CODES = (1, 10, 11, 12, 14, 20, 21, 22, 30)
"""Error codes that mean that the call did not and will not take effect. All others are indefinite."""

LINE_BYTES_MAX = 16 << 20
_KEPT_BYTES_MAX = 4 * LINE_BYTES_MAX
_LOGGED_FIELDS_MAX = 32
_LOGGED_BYTES_MAX = 2000
"""A longer message, such as a snapshot, is abridged. Each of its fields keeps `_LOGGED_FIELD_BYTES_MIN`."""
_LOGGED_FIELD_BYTES_MIN = 60
_KEY = re.compile(rb'"key"\s*:\s*"?(-?\d{1,19})')
_REPLY_LENGTH_MAX = 200
_QUOTED_BYTES_MAX = 160


class Envelope(msgspec.Struct, frozen=True):
    """A message. The values of its body stay encoded, so they arrive exactly as they were sent."""

    src: str
    """Not always the sender: a node may forward a request under its client's name."""
    dest: str
    body: dict[str, msgspec.Raw]


class Reply(msgspec.Struct, frozen=True):
    """The body of a message to a client."""

    type: str
    in_reply_to: float
    value: Any = msgspec.UNSET
    code: float | None = None
    """The error code. None counts as 0, because JSON encoders in Go often omit a zero."""
    text: Any = ""


class Line(Message, frozen=True, array_like=True, tag=1):
    """Stands for a message in the simulation. Its text is in `Lines`."""

    serial: int
    size_bytes: int
    contents: Contents
    lost: bool = False
    """Set by the `switch`. The network drops such a message after it was logged as sent."""

    def wire_size(self) -> int:
        return self.size_bytes


PROTOCOL = Protocol(NODE, Line)


class Lines:
    """The texts of the latest messages.

    The simulation keeps thousands of messages in queues and caches, and a store may send megabytes in each.
    So the texts wait here, within one limit. A message whose text was evicted is lost, as in a full queue.
    """

    def __init__(self) -> None:
        self._texts: OrderedDict[int, bytes] = OrderedDict()
        self._size_bytes = 0
        self._serial = 0

    def add(self, envelope: Envelope) -> Line:
        self._serial += 1
        text = encode(envelope, self._serial)
        self._texts[self._serial] = text
        self._size_bytes += len(text)
        while self._size_bytes > _KEPT_BYTES_MAX:
            _, oldest = self._texts.popitem(last=False)
            self._size_bytes -= len(oldest)
        return Line(self._serial, len(text), _contents(envelope))

    def text_of(self, message: Message) -> bytes | None:
        assert isinstance(message, Line)
        return self._texts.get(message.serial)


def describe(message: Message) -> Contents:
    assert isinstance(message, Line)
    return message.contents


def encode(envelope: Envelope, serial: int) -> bytes:
    """Encode a message as a line of JSON.

    Maelstrom adds an undocumented `id` to each message, so a node's parser may require one.
    """
    return msgspec.json.encode({"id": serial, **msgspec.structs.asdict(envelope)}) + b"\n"


def init_request(node: str, nodes: tuple[str, ...]) -> Envelope:
    return _envelope(INIT_CLIENT, node, {"type": "init", "msg_id": 1, "node_id": node, "node_ids": nodes})


def request(call: StoreCall) -> Envelope:
    body: dict[str, object] = {"type": call.kind, "msg_id": call.number, "key": call.key}
    if call.kind == "write":
        body["value"] = call.value
    elif call.kind == "cas":
        body |= {"from": call.expected, "to": call.value}
    return _envelope(call.sender, call.node, body)


def parse(node: str, text: bytes) -> Envelope:
    """Parse a line of a node's output. Raises StageFailed if it is no message."""
    try:
        return msgspec.json.decode(text.decode("utf-8-sig"), type=Envelope)
    except (ValueError, msgspec.DecodeError, RecursionError) as error:
        message = f"{node} printed a line that is not a message: {quoted(text)} ({error})"
        hint = "print one JSON object with src, dest and body on each line, and log to standard error"
        raise StageFailed(Problem("not-a-message", message, hint, node)) from error


def parse_reply(node: str, envelope: Envelope) -> Reply:
    """Parse a message to a client. Raises StageFailed if it is no reply."""
    body = msgspec.json.encode(envelope.body)
    try:
        return msgspec.json.decode(body, type=Reply)
    except (ValueError, msgspec.DecodeError, RecursionError) as error:
        message = f"{node} sent {envelope.dest} an invalid reply: {quoted(body)} ({error})"
        hint = "a reply has a type, and the request's msg_id as in_reply_to"
        raise StageFailed(Problem("invalid-reply", message, hint, node)) from error


def record_reply(call: StoreCall, reply: Reply, node: str) -> None:
    """Set the call's result. Raises StageFailed if the reply does not fit the request."""
    if reply.type == "error":
        call.error_code = int(reply.code or 0)
        call.error_text = str(reply.text or "")[:_REPLY_LENGTH_MAX]
        call.result = _result_of_error(call)
    elif reply.type != f"{call.kind}_ok":
        message = f"{node} answered a {call.kind} with the type {quoted(reply.type.encode())}"
        raise StageFailed(Problem("invalid-reply", message, f"reply with {call.kind}_ok or error", node))
    elif call.kind != "read":
        call.result = "ok"
    elif reply.value is msgspec.UNSET:
        hint = f"if the key does not exist, reply with error {KEY_DOES_NOT_EXIST}"
        raise StageFailed(Problem("invalid-reply", f"{node} sent a read_ok without a value", hint, node))
    elif reply.value is None:
        call.result = "missing"
    else:
        call.result = "ok"
        # Some languages read every JSON number as a float, and print 7 as 7.0.
        call.read_json = _abridged(msgspec.json.encode(reply.value), _REPLY_LENGTH_MAX).removesuffix(".0")
    call.replied_by = node


def quoted(text: bytes) -> str:
    """The start of a program's output, with control characters escaped."""
    return repr(_abridged(text, _QUOTED_BYTES_MAX))


def _result_of_error(call: StoreCall) -> CallResult:
    if call.error_code == KEY_DOES_NOT_EXIST and call.kind != "write":
        return "missing"
    if call.error_code == PRECONDITION_FAILED and call.kind == "cas":
        return "mismatch"
    if call.error_code in DEFINITE_CODES:
        return "refused"
    return "unknown"


def _envelope(source: str, destination: str, body: dict[str, object]) -> Envelope:
    encoded = {name: msgspec.Raw(msgspec.json.encode(value)) for name, value in body.items()}
    return Envelope(source, destination, encoded)


def _contents(envelope: Envelope) -> Contents:
    """A log entry or a forwarded request has its key further down, so keys count at any depth."""
    fields = {}
    keys: list[bytes] = []
    room_bytes = _LOGGED_BYTES_MAX
    for name in dict.fromkeys(("type", *islice(envelope.body, _LOGGED_FIELDS_MAX))):
        if name in envelope.body:
            value = bytes(envelope.body[name]).strip(b'"')
            shown_name = name[:_LOGGED_FIELD_BYTES_MIN]
            fields[shown_name] = _abridged(value, max(room_bytes, _LOGGED_FIELD_BYTES_MIN))
            room_bytes -= len(value)
            keys += [value[:_LOGGED_FIELD_BYTES_MIN]] if name == "key" else _KEY.findall(value)
    distinct_keys = islice(dict.fromkeys(keys), _LOGGED_BYTES_MAX)
    return Contents(fields, keys=tuple(key.decode(errors="replace") for key in distinct_keys))


def _abridged(text: bytes, bytes_max: int) -> str:
    if len(text) > bytes_max:
        text = text[:bytes_max] + b"..."
    return text.decode(errors="replace")
