"""Writes a pcapng capture for each link and channel, including the frames that were lost.

Each frame is written once, with the experiment's time of day at which the ether read it. A lost frame has the
reason as its comment (`frame.comment` in Wireshark). Each sender is an interface, named like `cam1 -> hub`.
In an experiment, the comment of a frame from before t = 0 begins with `BEFORE_THE_CLOCK`.

Source: IETF draft-ietf-opsawg-pcapng (section, interface description and enhanced packet blocks).
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from pathlib import Path
from typing import BinaryIO

from underlay.emulation.ether.hops import Media, Outcome, Tap
from underlay.kernel.dilation import monotonic, unix_s
from underlay.links.link import ASLEEP, BARRED, COLLIDED, CUT, LOST, QUEUE_FULL
from underlay.run_files import BEFORE_THE_CLOCK, capture_files

FLUSH_BYTES = 1 << 18
"""Buffer size, large so that the ether rarely waits for the disk."""


class PcapngWriter:
    """A buffered pcapng writer. `frame` refers to the names in `interfaces` by index."""

    def __init__(self, file: BinaryIO, interfaces: Sequence[str]) -> None:
        self._file = file
        section = struct.pack("<IHHq", _BYTE_ORDER_MAGIC, *_VERSION, _UNKNOWN_LENGTH)
        self._buffer = bytearray(_block(_SECTION, section))
        for name in interfaces:
            options = _option(_IF_NAME, name.encode()) + _option(_IF_TSRESOL, _NANOSECONDS) + _END_OF_OPTIONS
            self._buffer += _block(_INTERFACE, struct.pack("<HHI", _LINKTYPE_ETHERNET, 0, 0) + options)

    def frame(self, interface: int, at_ns: int, frame: bytes, comment: str | None = None) -> None:
        """One frame at `at_ns` since the epoch."""
        size = len(frame)
        body = _PACKET_HEAD.pack(interface, at_ns >> 32, at_ns & 0xFFFF_FFFF, size, size) + frame
        # Pad to a multiple of four bytes.
        body += bytes(-size % 4)
        if comment is not None:
            body += _option(_COMMENT, comment.encode()) + _END_OF_OPTIONS
        self._buffer += _block(_PACKET, body)
        if len(self._buffer) >= FLUSH_BYTES:
            self.flush()

    def flush(self) -> None:
        self._file.write(self._buffer)
        self._file.flush()
        self._buffer.clear()


class FrameCapture:
    """Writes one capture file per medium, such as `cam1-hub.pcapng`. Raises OSError if it cannot.

    Unless it is `buffered`, a frame is in the file before it arrives, so a test can read it at once.
    """

    def __init__(self, folder: Path, media: Media, buffered: bool) -> None:
        self._buffered = buffered
        folder.mkdir(parents=True, exist_ok=True)
        # Clock adjustments slew both clocks equally, so their offset is read only once.
        self._epoch_ns = round((unix_s() - monotonic()) * 1e9)
        self._files: list[BinaryIO] = []
        self._writers: list[PcapngWriter] = []
        self._outputs_by_fd: dict[int, tuple[PcapngWriter, int]] = {}
        taps: dict[str, list[Tap]] = {}
        for tap in media.taps:
            taps.setdefault(tap.port.medium, []).append(tap)
        files = capture_files(taps)
        for medium, senders in taps.items():
            file = (folder / files[medium]).open("wb")
            writer = PcapngWriter(file, [_interface_name(tap) for tap in senders])
            self._files.append(file)
            self._writers.append(writer)
            for interface, tap in enumerate(senders):
                self._outputs_by_fd[tap.fd] = (writer, interface)
        self.flush()

    def frame(
        self, tap: Tap, frame: bytes, read_s: float, outcomes: Sequence[Outcome], is_early: bool
    ) -> None:
        """Record a frame with its read time and outcomes."""
        writer, interface = self._outputs_by_fd[tap.fd]
        comment = _comment(outcomes)
        if is_early:
            comment = f"{BEFORE_THE_CLOCK}; {comment}" if comment else BEFORE_THE_CLOCK
        writer.frame(interface, self._epoch_ns + int(read_s * 1e9), frame, comment)
        if not self._buffered:
            writer.flush()

    def flush(self) -> None:
        for writer in self._writers:
            writer.flush()

    def close(self) -> None:
        self.flush()
        for file in self._files:
            file.close()


def _interface_name(tap: Tap) -> str:
    target = tap.hop.target if tap.hop else "*"  # a channel has several receivers
    return f"{tap.port.device} -> {target}"


def _comment(outcomes: Sequence[Outcome]) -> str | None:
    """Return the comment for a frame that missed a receiver, or None."""
    missed: dict[str, list[str]] = {}
    for hop, outcome in outcomes:
        if outcome < 0.0:
            missed.setdefault(_REASONS[outcome], []).append(hop.target)
    if len(outcomes) == 1:
        return next(iter(missed), None)
    parts = [f"{reason} for {', '.join(targets)}" for reason, targets in missed.items()]
    if _REASONS[CUT] in missed and any(outcome not in (CUT, QUEUE_FULL) for _, outcome in outcomes):
        parts.insert(0, "sent")  # The first words say whether it was on the air.
    return "; ".join(parts) or None


def _block(kind: int, body: bytes) -> bytes:
    length = struct.pack("<I", len(body) + _BLOCK_FRAMING_BYTES)
    return struct.pack("<I", kind) + length + body + length


def _option(code: int, value: bytes) -> bytes:
    padding = bytes(-len(value) % 4)
    return struct.pack("<HH", code, len(value)) + value + padding


_REASONS = {
    LOST: "lost on the air",
    COLLIDED: "collided",
    QUEUE_FULL: "queue full",
    CUT: "cut by a fault",
    ASLEEP: "asleep",
    BARRED: "no duty cycle left for the receive window",
}

# Block types.
_SECTION = 0x0A0D_0D0A
_INTERFACE = 1
_PACKET = 6
# Option codes.
_COMMENT = 1
_IF_NAME = 2
_IF_TSRESOL = 9

_BLOCK_FRAMING_BYTES = 12
"""A block's type, and its length at both ends."""
_VERSION = (1, 0)
_UNKNOWN_LENGTH = -1
_BYTE_ORDER_MAGIC = 0x1A2B_3C4D
_LINKTYPE_ETHERNET = 1
_NANOSECONDS = bytes([9])
"""The resolution of timestamps, as a negative power of ten."""
_END_OF_OPTIONS = bytes(4)
_PACKET_HEAD = struct.Struct("<IIIII")
