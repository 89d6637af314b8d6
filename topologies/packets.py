"""Reads captures.

This is the only module that imports scapy (GPL-2.0-only, see `docs/reference/dependencies.md`).
"""

from __future__ import annotations

import io
import logging
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from underlay.support.packages import require

_BLOCK_BYTES_MIN = 12


class Frame(NamedTuple):
    """One captured frame."""

    source: str
    comment: str
    data: bytes
    """From the Ethernet header on."""


def frames(file: Path) -> Iterator[Frame]:
    """The frames of one capture, in the order the ether decided their fate."""
    logging.getLogger("scapy").setLevel(logging.ERROR)
    from scapy.utils import RawPcapNgReader  # slow to import and GPL, so loaded only on demand

    with RawPcapNgReader(str(file)) as reader:
        for data, metadata in reader:
            yield Frame(_source(metadata), _comment(metadata), data)


def read_packets(files: Iterable[Path]) -> Any:
    """The frames of captures that may still grow, as one scapy `PacketList` in the order of time."""
    logging.getLogger("scapy").setLevel(logging.ERROR)
    require("scapy.layers.inet", "scapy.layers.inet6")  # scapy dissects only the layers that it has loaded
    from scapy.plist import PacketList
    from scapy.utils import rdpcap

    packets: list[Any] = []
    for file in files:
        capture = _whole_blocks(file.read_bytes())
        packets.extend(rdpcap(io.BytesIO(capture)))
    return PacketList(sorted(packets, key=lambda packet: packet.time))


def _whole_blocks(capture: bytes) -> bytes:
    """Leave out a last block that is still being written."""
    end = 0
    while True:
        # A pcapng block starts with its type and its total length, four bytes each.
        length = int.from_bytes(capture[end + 4 : end + 8], "little")
        if not _BLOCK_BYTES_MIN <= length <= len(capture) - end:
            return capture[:end]
        end += length


def _source(metadata: Any) -> str:
    """The sender, from the interface's name `cam1 -> hub`."""
    name = metadata.ifname
    text = name.decode() if isinstance(name, bytes) else str(name)
    sender, _, _ = text.partition(" -> ")
    return sender


def _comment(metadata: Any) -> str:
    comments = getattr(metadata, "comments", None)
    if not comments:
        single_comment = getattr(metadata, "comment", None) or b""
        comments = [single_comment]
    return b"; ".join(comments).decode()
