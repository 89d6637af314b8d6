"""Describes a message of any class for the message log: its fields as text, its observations and its keys."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import fields, is_dataclass
from enum import Enum

import msgspec

from edge.gossip.messages import ItemId
from edge.observation import Observation, ObservationId
from kv.machine.commands import keys_of, malformed
from kv.operations import Operation
from kv.paxos.messages import Ballot, PaxosEntry
from kv.primary_backup.messages import PrimaryEntry
from topologies.encoded_observations import observations_in
from underlay.messages import Message
from underlay.tracing.message_log import Contents

FIELD_CHARACTERS_MAX = 300
_TEXT_BYTES_MAX = 1024
"""Longer bytes are shown only by their size."""

_ID = re.compile(r"[^\s:]+:\d+")
_STORAGE_KEY = re.compile(r"obs:\{(.+?)\}:[^:]*:[^:]*:(\d{10,20})(?::|$)")
_FLOAT_MARKER = b"\xcb"
_ENTRY_DECODERS = (msgspec.msgpack.Decoder(PaxosEntry), msgspec.msgpack.Decoder(PrimaryEntry))


def describe(message: Message) -> Contents:
    """
    >>> class Flood(Message, frozen=True, array_like=True, tag=1):
    ...     copies: list[bytes]
    ...     seen: ObservationId
    >>> made = Observation(ObservationId("cam3", 17), "temperature", 0.0, 0.0, b"")
    >>> contents = describe(Flood([made.encode()], ObservationId("cam1", 2)))
    >>> contents.fields, contents.carried, contents.named
    ({'copies': '[<40 B with cam3:17>]', 'seen': 'cam1:2'}, ('cam3:17',), ('cam1:2',))
    """
    finder = _Finder()
    texts = {name: _abridged(finder.text(getattr(message, name))) for name in message.__struct_fields__}
    named = tuple(observation_id for observation_id in finder.named if observation_id not in finder.carried)
    return Contents(texts, tuple(finder.carried), named, tuple(finder.keys), tuple(finder.items))


def observation_of_key(key: str) -> str | None:
    """
    >>> observation_of_key("obs:{cam2}:temperature:0001357027500.000:0000000026")
    'cam2:26'
    """
    match = _STORAGE_KEY.match(key)
    if not match:
        return None
    device, number = match.groups()
    return f"{device}:{int(number)}"


class _Finder:
    """Formats values as text, and collects the ids and keys in them. The dicts serve as ordered sets."""

    def __init__(self) -> None:
        self.carried: dict[str, None] = {}
        """The observations whose data is in the message."""
        self.named: dict[str, None] = {}
        """The observations that it mentions by id or by storage key."""
        self.keys: dict[str, None] = {}
        self.items: dict[str, None] = {}
        """The ids of gossip's items."""

    def text(self, value: object) -> str:
        match value:
            case Enum():
                return value.name
            case int() | None:
                return str(value)
            case float():
                return str(round(value, 6))
            case str():
                if _ID.fullmatch(value):
                    self.named[value] = None
                return value or '""'
            case bytes() | bytearray() | memoryview():
                return self._bytes(bytes(value))
            case Observation():
                self.carried[str(value.id)] = None
                return f"<{value.kind} {value.id}>"
            case ObservationId() | Ballot():
                return self.text(str(value))
            case ItemId(stream, number):
                self.items[f"{stream.device}.{stream.epoch}#{number}"] = None
                return f"{stream.device}#{number}"
            case Operation(command):
                keys = () if malformed(command) else keys_of(command)
                for encoded_key in keys:
                    key = encoded_key.decode(errors="backslashreplace")
                    self.keys[key] = None
                    observation_id = observation_of_key(key)
                    if observation_id:
                        self.named[observation_id] = None
                return " ".join(map(self.text, command))
        return self._container(value)

    def _container(self, value: object) -> str:
        names: Iterable[str] | None = getattr(value, "__struct_fields__", getattr(value, "_fields", None))
        if is_dataclass(value):
            names = [field.name for field in fields(value)]
        if names is not None:
            texts = [f"{name}={self.text(getattr(value, name))}" for name in names]
            return "(" + " ".join(texts) + ")"
        if isinstance(value, Mapping):
            texts = [f"{self.text(key)}: {self.text(item)}" for key, item in value.items()]
            return "{" + ", ".join(texts) + "}"
        if isinstance(value, set | frozenset):
            return "{" + ", ".join(sorted(map(self.text, value))) + "}"
        if isinstance(value, tuple | list):
            return f"[{', '.join(map(self.text, value))}]"
        return str(value)

    def _bytes(self, data: bytes) -> str:
        if 0 < len(data) <= _TEXT_BYTES_MAX:
            with suppress(UnicodeDecodeError):
                text = data.decode()
                if text.isprintable():
                    return self.text(text)
        if data[1:2] == _FLOAT_MARKER:  # A log entry is an array that begins with its time.
            for decoder in _ENTRY_DECODERS:
                with suppress(msgspec.DecodeError, UnicodeDecodeError):
                    operations = decoder.decode(data).operations
                    if operations:
                        return "; ".join(map(self.text, operations))
        ids = observations_in(data)
        self.carried.update(dict.fromkeys(ids))
        if ids:
            return f"<{len(data):,} B with {', '.join(ids)}>"
        return f"<{len(data):,} B>"


def _abridged(text: str) -> str:
    if len(text) <= FIELD_CHARACTERS_MAX:
        return text
    return f"{text[: FIELD_CHARACTERS_MAX - 1]}…"
