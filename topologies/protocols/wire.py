"""The messages of a user's protocol on the network.

Every device has its own copy of the user's classes, but a fabric needs one set. So each class has a *twin*
with the same name and fields, and a tag. A message is encoded and decoded on its way into the twin and out
of it. That also checks its types at the sender, and leaves no list shared between two devices.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import msgspec
from msgspec import inspect
from msgspec.structs import astuple

from edge.observation import Observation, observations_in
from underlay.messages import FRAME_BYTES_MAX, Message, Protocol

DATAGRAM_BYTES_MAX = 65_507
"""The most that UDP over IPv4 carries."""

_TCP, _UDP = 6, 17
_IP_AND_UDP_HEADER_BYTES = 28
_encode = msgspec.msgpack.Encoder().encode


class Kind(NamedTuple):
    """A message class's twin, and what its fields can hold according to their types."""

    twin: type[Message]
    observations: bool
    """Whether it can hold an `Observation`."""
    opaque: bool
    """Whether it can hold bytes, which may be a part of an observation."""
    untyped: bool


class Wire:
    """The twins of a protocol's messages. Raises TypeError for a class that cannot be sent."""

    def __init__(self, name: str, messages: Sequence[type[Message]]) -> None:
        self.kinds = [_kind(tag, message) for tag, message in enumerate(messages, 1)]
        self.protocol = Protocol(name, *(kind.twin for kind in self.kinds))
        self.opaque = any(kind.opaque for kind in self.kinds)


class Codec:
    """Converts between one device's classes and the twins."""

    def __init__(self, wire: Wire, messages: Sequence[type[Message]]) -> None:
        self._outgoing = {
            device_class: (kind, _decoder(kind.twin, tagged=True))
            for device_class, kind in zip(messages, wire.kinds, strict=True)
        }
        self._incoming = {
            kind.twin: (kind, device_class, _decoder(device_class))
            for device_class, kind in zip(messages, wire.kinds, strict=True)
        }

    def outgoing(self, message: Message) -> tuple[Message, list[Observation]]:
        """The twin, and the observations in it. Raises TypeError or ValueError."""
        name = type(message).__name__
        if type(message) not in self._outgoing:
            raise TypeError(
                f"cannot send a {name}; send a subclass of Message from the top level of the file"
            )
        kind, decoder = self._outgoing[type(message)]
        data = _encode((kind.twin.__struct_config__.tag, *astuple(message)))
        if kind.twin.transport == "datagram" and len(data) > DATAGRAM_BYTES_MAX:
            raise ValueError(
                f"this {name} has {len(data):,} bytes, and a datagram holds {DATAGRAM_BYTES_MAX:,}; "
                'send it in parts, or set transport = "stream" in its class'
            )
        if len(data) > FRAME_BYTES_MAX:
            raise ValueError(f"this {name} has {len(data):,} bytes; the limit is {FRAME_BYTES_MAX:,}")
        try:
            twin = decoder.decode(data)
        except msgspec.ValidationError as error:
            # The error ends with a position such as `$[2]`. Position 0 is the tag, and the fields follow.
            problem, _, path = str(error).partition(" - at `$[")
            position, _, _ = path.partition("]")
            field = message.__struct_fields__[int(position) - 1]
            raise TypeError(f"{name}.{field} does not have its declared type: {problem}") from None
        if kind.untyped:
            received, _ = self.incoming(twin)
            _check_unchanged(message, received)
        observations = list(observations_in(twin)) if kind.observations else []
        return twin, observations

    def is_opaque(self, message: Message) -> bool:
        kind, _ = self._outgoing[type(message)]
        return kind.opaque

    def incoming(self, twin: Message) -> tuple[Message, list[Observation]]:
        """The message in the device's own class, and the observations in it."""
        kind, device_class, decoder = self._incoming[type(twin)]
        values = decoder.decode(_encode(astuple(twin)))
        message = device_class(**dict(zip(device_class.__struct_fields__, values, strict=True)))
        observations = list(observations_in(twin)) if kind.observations else []
        return message, observations


def carries_payload(packet: memoryview, port: int, datagrams: bytes, streamed: bytes) -> bool:
    """Whether a real IPv4 packet has a message to or from `port` with one of these tags (RFC 791, 768, 9293).

    A later fragment or TCP segment has no tag. It counts, because only observations are that large.
    """
    if len(packet) < _IP_AND_UDP_HEADER_BYTES:
        return False
    ip_version = packet[0] >> 4
    transport = packet[9]
    if ip_version != 4 or transport not in (_TCP, _UDP):
        return False
    fragment_offset = int.from_bytes(packet[6:8], "big") & 0x1FFF
    if fragment_offset > 0:
        return True

    # The IP and TCP headers give their lengths in words of 4 bytes.
    ip_header_bytes = (packet[0] & 0x0F) * 4
    segment = packet[ip_header_bytes:]
    source_port = bytes(segment[:2])
    destination_port = bytes(segment[2:4])
    if port.to_bytes(2, "big") not in (source_port, destination_port):
        return False
    if transport == _UDP:
        return _tag(segment[8:]) in datagrams
    tcp_header_bytes = (segment[12] >> 4) * 4
    data = segment[tcp_header_bytes:]
    begins_frame = len(data) > 5 and data[0] == 0 and data[4] >> 4 == 0x9  # a length, then an array
    if begins_frame:
        return _tag(data[4:]) in streamed
    return bool(streamed and data)


def _tag(data: memoryview) -> int:
    """The first element of a msgpack array, or 0."""
    # An array of 16 or more elements has a header of 3 bytes, which begins with 0xdc.
    header_bytes = 3 if bytes(data[:1]) == b"\xdc" else 1
    return data[header_bytes] if len(data) > header_bytes else 0


def _kind(tag: int, message: type[Message]) -> Kind:
    if message.transport not in ("datagram", "stream"):
        raise TypeError(f'{message.__name__}.transport must be "datagram" or "stream"')
    if tag > 127:
        raise TypeError("a protocol has at most 127 message classes")
    leaves = list(_leaves(inspect.type_info(message), set()))
    for leaf in leaves:
        if isinstance(leaf, inspect.CustomType):
            raise TypeError(
                f"{message.__name__} cannot carry a {leaf.cls.__name__}; use numbers, text, bytes, "
                "observations, dataclasses, and tuples, lists or dicts of them"
            )
    observations = any(isinstance(leaf, inspect.StructType) for leaf in leaves)
    untyped = any(isinstance(leaf, inspect.AnyType) for leaf in leaves)
    binary = any(isinstance(leaf, inspect.BytesType | inspect.ByteArrayType) for leaf in leaves)
    # Unless the user's class sets `carries_payload`, the types of its fields decide.
    is_declared = any("carries_payload" in vars(base) for base in message.__mro__ if base is not Message)
    payload = observations or binary
    if is_declared:
        payload = bool(message.carries_payload)
    namespace = {"transport": message.transport, "carries_payload": payload, "bytes_max": FRAME_BYTES_MAX}
    fields = [(field.name, field.type) for field in msgspec.structs.fields(message)]
    twin: Any = msgspec.defstruct(
        message.__name__, fields, bases=(Message,), tag=tag, tag_field="<tag>", namespace=namespace
    )
    has_other_payload = payload and not observations
    return Kind(twin, observations, opaque=binary or untyped or has_other_payload, untyped=untyped)


def _leaves(kind: inspect.Type, seen: set[type]) -> Iterator[inspect.Type]:
    """Yield the elementary types inside a nested type. `Observation` counts as elementary."""
    if isinstance(kind, inspect.StructType) and kind.cls is Observation:
        yield kind
        return
    fields = getattr(kind, "fields", None)
    if fields is not None:
        # This is a class with fields. `seen` ends the recursion if it contains itself.
        cls = astuple(kind)[0]
        if cls not in seen:
            seen.add(cls)
            for field in fields:
                yield from _leaves(field.type, seen)
    else:
        parts = _inner_types(kind)
        for part in parts:
            yield from _leaves(part, seen)
        if not parts:
            yield kind


def _inner_types(kind: inspect.Type) -> list[inspect.Type]:
    """The types in a container or union, which has them as attributes, either singly or in a tuple."""
    attributes: list[object] = []
    for value in astuple(kind):
        if isinstance(value, tuple):
            attributes.extend(value)
        else:
            attributes.append(value)
    return [attribute for attribute in attributes if isinstance(attribute, inspect.Type)]


def _decoder(message: type[Message], *, tagged: bool = False) -> msgspec.msgpack.Decoder[Any]:
    types = tuple(field.type for field in msgspec.structs.fields(message))
    return msgspec.msgpack.Decoder(message if tagged else tuple[types])  # type: ignore[valid-type]


def _check_unchanged(sent: Message, received: Message) -> None:
    """Check that encoding keeps a message as it is.

    Without a type, an observation or a tuple would arrive as a list.
    """
    for field, before, after in zip(sent.__struct_fields__, astuple(sent), astuple(received), strict=True):
        # NaN differs from itself, so the texts are compared too.
        if before != after and repr(before) != repr(after):
            raise TypeError(
                f"{type(sent).__name__}.{field} would arrive changed; "
                "declare its whole type, such as list[Observation]"
            )
