"""The model's CoAP packets. `wire_size` is the exact size of the real encoding (RFC 7252 §3.1).

Only the options that nodes use are modelled. Both fabrics count packets under these class names.
"""

from collections.abc import Iterable, Iterator
from typing import Literal

import msgspec

from edge.coap.messages import CONTENT, Representation
from underlay.messages import Message, Protocol

Type = Literal["CON", "NON", "ACK", "RST"]

BLOCK_BYTES = 1024
"""The block size of both endpoints, and the largest that RFC 7959 allows over UDP."""
WHOLE_BYTES_MAX = 1124
"""The largest payload sent without blocks, as in aiocoap."""

_HEADER_BYTES = 4
_PAYLOAD_MARKER_BYTES = 1

# Option numbers
_ETAG = 4
_OBSERVE = 6
_URI_PATH = 11
_CONTENT_FORMAT = 12
_MAX_AGE = 14
_BLOCK2 = 23
_BLOCK1 = 27
_SIZE1 = 60

Option = tuple[int, int]
"""Option number and value length in bytes."""


class Block(msgspec.Struct, frozen=True, array_like=True):
    """A Block1 or Block2 option: which block of `BLOCK_BYTES`, and whether more follow."""

    number: int
    more: bool = False


class Packet(Message, frozen=True, array_like=True):
    """Base: header and token."""

    transport = "datagram"
    mtype: Type
    mid: int
    """Message id. An ACK or RST repeats the id of the message that it answers."""
    token: int = 0
    """A counter, as in aiocoap."""

    def wire_size(self) -> int:
        return _HEADER_BYTES + number_size(self.token)


class RequestPacket(Packet, frozen=True, array_like=True, tag=1):
    """A GET."""

    path: tuple[str, ...] = ()
    etag: bytes | None = None
    observe: bool = False
    block: Block | None = None

    def wire_size(self) -> int:
        options: list[Option] = [(_URI_PATH, len(segment.encode())) for segment in self.path]
        if self.etag is not None:
            options.append((_ETAG, len(self.etag)))
        if self.observe:
            options.append((_OBSERVE, 0))
        options += _block_option(_BLOCK2, self.block)
        return Packet.wire_size(self) + options_size(options)


class PostPacket(Packet, frozen=True, array_like=True, tag=5):
    """A POST, or a block of one."""

    carries_payload = True
    path: tuple[str, ...] = ()
    payload: bytes = b""
    content_format: int | None = None
    block1: Block | None = None
    size1: int | None = None
    """Total body size, sent with the first block."""

    def wire_size(self) -> int:
        options: list[Option] = [(_URI_PATH, len(segment.encode())) for segment in self.path]
        if self.content_format is not None:
            options.append((_CONTENT_FORMAT, number_size(self.content_format)))
        options += _block_option(_BLOCK1, self.block1)
        options += _size_option(self.size1)
        payload_bytes = _PAYLOAD_MARKER_BYTES + len(self.payload) if self.payload else 0
        return Packet.wire_size(self) + options_size(options) + payload_bytes


class ResponsePacket(Packet, frozen=True, array_like=True, tag=2):
    """A response without content (2.03, 2.04, 2.31, 4.xx, 5.xx). It may have a diagnostic payload."""

    representation: Representation = Representation(0)
    observe: int | None = None
    """Sequence number of a notification."""
    block: Block | None = None
    block1: Block | None = None
    """Echoes the request's Block1 option."""
    size1: int | None = None
    """The largest body that the server accepts."""

    def wire_size(self) -> int:
        response = self.representation
        options = [*_block_option(_BLOCK2, self.block), *_block_option(_BLOCK1, self.block1)]
        options += _size_option(self.size1)
        if response.etag is not None:
            options.append((_ETAG, len(response.etag)))
        if self.observe is not None:
            options.append((_OBSERVE, number_size(self.observe)))
        if response.content_format is not None:
            options.append((_CONTENT_FORMAT, number_size(response.content_format)))
        if response.max_age_s is not None:
            options.append((_MAX_AGE, number_size(response.max_age_s)))
        payload_bytes = _PAYLOAD_MARKER_BYTES + len(response.payload) if response.payload else 0
        return Packet.wire_size(self) + options_size(options) + payload_bytes


class ContentPacket(ResponsePacket, frozen=True, array_like=True, tag=3):
    """A response with a representation, or a block of one."""

    carries_payload = True


class EmptyPacket(Packet, frozen=True, array_like=True, tag=4):
    """An empty acknowledgement, or a reset."""


COAP = Protocol("coap", RequestPacket, PostPacket, ResponsePacket, ContentPacket, EmptyPacket)


def response_packet(
    mtype: Type,
    mid: int,
    token: int,
    representation: Representation,
    observe: int | None = None,
    block: Block | None = None,
    block1: Block | None = None,
    size1: int | None = None,
) -> ResponsePacket:
    """Build a `ContentPacket` for a 2.05 with a payload, otherwise a `ResponsePacket`."""
    has_content = representation.payload and representation.code == CONTENT
    packet_class = ContentPacket if has_content else ResponsePacket
    return packet_class(mtype, mid, token, representation, observe, block, block1, size1)


def number_size(number: int) -> int:
    """Bytes of an unsigned integer without leading zeros; 0 takes none."""
    return (number.bit_length() + 7) // 8


def options_size(options: Iterable[Option]) -> int:
    """Bytes of options, in order of their numbers.

    >>> options_size([(11, 4), (11, 3), (6, 0)])
    10
    """
    size = 0
    previous_number = 0
    for number, value_bytes in sorted(options):
        # One byte holds the difference from the previous option's number and the value's length. Either takes
        # extra bytes if it is large.
        size += 1 + _extended_bytes(number - previous_number) + _extended_bytes(value_bytes) + value_bytes
        previous_number = number
    return size


def _extended_bytes(value: int) -> int:
    if value < 13:
        return 0
    return 1 if value < 269 else 2


def _block_option(option: int, block: Block | None) -> Iterator[Option]:
    if block is not None:
        # The value packs the block number, the more flag and size exponent 6, so it takes at least one byte.
        yield option, number_size(block.number << 4 | block.more << 3 | 6)


def _size_option(size_bytes: int | None) -> Iterator[Option]:
    if size_bytes is not None:
        yield _SIZE1, number_size(size_bytes)
