"""Commands to the ether's process and their answers, framed as a 4-byte length and msgpack."""

from __future__ import annotations

import socket
import struct

import msgspec

from underlay.emulation.ether.hops import HopTotals, PortTotals
from underlay.emulation.ether.lag import LagSummary
from underlay.faults import AnyFrameFault
from underlay.link import LinkSpec


class Command(msgspec.Struct, frozen=True, tag=True):
    """Base class of commands."""


class Start(Command, frozen=True, tag=True):
    """Reset the models and start the trace at monotonic time `t0_s`."""

    t0_s: float


class Cut(Command, frozen=True, tag=True):
    """Cut or restore each `(source, target)` pair."""

    pairs: list[tuple[str, str]]
    cut: bool


class Reconfigure(Command, frozen=True, tag=True):
    """Give the direction of `medium` from `source` to `target` another spec."""

    medium: str
    source: str
    target: str
    spec: LinkSpec
    nth: int


class Disturb(Command, frozen=True, tag=True):
    """Set the frame faults between two neighbours."""

    a: str
    b: str
    faults: tuple[AnyFrameFault, ...]


class UseProbeSpecs(Command, frozen=True, tag=True):
    """Use another spec for directions `(medium, source)` until the run starts."""

    specs: list[tuple[str, str, LinkSpec]]


class Count(Command, frozen=True, tag=True):
    """Return the totals."""


class LogProbes(Command, frozen=True, tag=True):
    """Start logging the outcome of every frame, or stop and return the log."""

    on: bool


class Capture(Command, frozen=True, tag=True):
    """Write every frame to a file for each medium in `folder`, until the end."""

    folder: str


class Stop(Command, frozen=True, tag=True):
    """Return the totals and exit."""


class Answer(msgspec.Struct, frozen=True, tag=True):
    """Base class of answers."""


class Done(Answer, frozen=True, tag=True):
    """The command succeeded."""


class Failed(Answer, frozen=True, tag=True):
    """The command failed, and the run cannot continue."""

    reason: str


class Totals(Answer, frozen=True, tag=True):
    """The ether's counters."""

    hops: list[HopTotals]
    ports: list[PortTotals]
    lag: LagSummary
    """Since the run's start."""
    cpu_ratio: float
    """Share of one core, since the run's start."""


class FrameOutcome(msgspec.Struct, frozen=True, array_like=True):
    """What the model decided about one frame for one hop."""

    medium: str
    source: str
    target: str
    key: bytes
    """The probe's identifier, or empty for any other frame."""
    size_bytes: int
    """Size as an IP packet."""
    offered_s: float
    """When the ether read it, on the monotonic clock."""
    due_s: float
    """When the receiver should have it, or `LOST`, `QUEUE_FULL` or `CUT`."""


class ProbeLog(Answer, frozen=True, tag=True):
    """The logged outcomes."""

    outcomes: list[FrameOutcome]


AnyCommand = Start | Cut | Reconfigure | Disturb | UseProbeSpecs | Count | LogProbes | Capture | Stop
AnyAnswer = Done | Failed | Totals | ProbeLog

_commands: msgspec.msgpack.Decoder[AnyCommand] = msgspec.msgpack.Decoder(AnyCommand)
_answers: msgspec.msgpack.Decoder[AnyAnswer] = msgspec.msgpack.Decoder(AnyAnswer)


def send(to: socket.socket, message: Command | Answer) -> None:
    """Send one framed message."""
    body = msgspec.msgpack.encode(message)
    to.sendall(struct.pack("<I", len(body)) + body)


def receive_command(source: socket.socket) -> AnyCommand:
    """The next command; EOFError if the runner is gone."""
    return _commands.decode(_receive(source))


def receive_answer(source: socket.socket) -> AnyAnswer:
    """The next answer; EOFError if the ether is gone."""
    return _answers.decode(_receive(source))


def _receive(source: socket.socket) -> bytes:
    (length,) = struct.unpack("<I", _exactly(source, 4))
    return _exactly(source, length)


def _exactly(source: socket.socket, size: int) -> bytes:
    parts = bytearray()
    while len(parts) < size:
        part = source.recv(min(size - len(parts), 1 << 20))
        if not part:
            raise EOFError
        parts += part
    return bytes(parts)
