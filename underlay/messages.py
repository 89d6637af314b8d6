"""Messages and their wire format.

A message is encoded as a msgpack array that starts with an integer tag, so the header is only a few bytes.
"""

from typing import Any, ClassVar, Literal, Union, cast

import msgspec

Transport = Literal["datagram", "stream", "local"]

MESSAGE_BYTES_MAX = 64 * 1024
"""Send larger state in acknowledged chunks, so that other handlers can run in between."""
FRAME_BYTES_MAX = 3 * 1024 * 1024
"""The highest limit that a protocol can set for its stream messages. A store's transaction is one message."""


class MalformedMessage(ValueError):
    """Received bytes are not a message of the protocol. They are dropped and counted."""


class Message(msgspec.Struct, frozen=True, array_like=True):
    """Base class of messages. A subclass passes `frozen=True, array_like=True, tag=N` and sets `transport`:

    - `datagram`: one UDP datagram, which may be lost, duplicated or reordered.
    - `stream`: ordered and retransmitted. `Node.on_peer_down` reports a reset of the stream.
    - `local`: stays on the device, for example between a node and a binding.
    """

    transport: ClassVar[Transport] = "datagram"
    carries_payload: ClassVar[bool] = False
    """Whether the message carries observations. All other messages count as control traffic."""
    counted_as: ClassVar[str] = ""
    """Its name in a summary's traffic, if that differs from the class's."""
    opens_stream: ClassVar[bool] = False
    """Whether the simulation resets the stream to the peer and opens a new one, as for MQTT's CONNECT."""
    closes_stream: ClassVar[bool] = False
    """Whether its segment also has TCP's FIN, which the simulated receiver acknowledges without delay."""
    service_time_ratio: ClassVar[float] = 1.0
    """The share of a device's service time that the simulation charges for receiving it on a stream."""
    bytes_max: ClassVar[int] = MESSAGE_BYTES_MAX
    """Limit of the encoding, at most `FRAME_BYTES_MAX`. The highest one applies to a whole protocol."""

    def wire_size(self) -> int | None:
        """Size in bytes of the MQTT or CoAP packet that this message models; None for other messages."""
        return None


class Protocol:
    """The closed set of messages of one kind of node, and their codec.

    >>> class Ping(Message, frozen=True, array_like=True, tag=1):
    ...     round: int
    >>> protocol = Protocol("ping", Ping)
    >>> protocol.encode(Ping(7)).hex()
    '920107'
    >>> protocol.decode(bytes.fromhex("920107"))
    Ping(round=7)
    """

    def __init__(self, name: str, *types: type[Message]) -> None:
        tags = [message_type.__struct_config__.tag for message_type in types]
        has_duplicates = len(set(tags)) != len(tags)
        if has_duplicates or not all(isinstance(tag, int) for tag in tags):
            raise TypeError(f"protocol {name}: every message needs a unique integer tag, got {tags}")
        self.name = name
        self.types = types
        self.bytes_max = max((message_type.bytes_max for message_type in types), default=MESSAGE_BYTES_MAX)
        self._encoder = msgspec.msgpack.Encoder()
        union = cast("Any", Union[types] if types else Message)  # noqa: UP007 - from a tuple
        self._decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(union)

    def __repr__(self) -> str:
        return f"Protocol({self.name!r}, {len(self.types)} messages)"

    def encode(self, message: Message) -> bytes:
        """Serialise a message. Raises ValueError if the result exceeds the limit (`Message.bytes_max`)."""
        data = self._encoder.encode(message)
        if len(data) > self.bytes_max:
            raise ValueError(f"{type(message).__name__} has {len(data)} bytes; the limit is {self.bytes_max}")
        return data

    def decode(self, data: bytes | bytearray | memoryview) -> Message:
        """Parse a message. Raises MalformedMessage if `data` is not a message of this protocol."""
        try:
            return self._decoder.decode(data)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise MalformedMessage(f"{self.name}: {error}") from error

    def size(self, message: Message) -> int:
        """Size in bytes without transport headers: `wire_size`, or else the length of the encoding."""
        size = message.wire_size()
        return len(self.encode(message)) if size is None else size
