"""The state of a sender on a channel with collisions, and of its packets."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator
from dataclasses import dataclass, field

import msgspec

from underlay.links.duty_cycle import DutyCycle
from underlay.links.spec import LinkSpec
from underlay.radio.receive_windows import Window

Decided = Callable[[dict[str, float]], None]
"""Called with each addressee's arrival time, or a negative fate such as `LOST`."""
Process = Generator[float, None, None]


class Packet(msgspec.Struct):
    number: int
    target: str | None
    size_bytes: int
    data: bool
    """Whether it carries observations."""
    decided: Decided | None
    """The callback for the packet's fate; None once it has been called."""
    spec: LinkSpec
    factor: int | None
    """LoRa's spreading factor."""
    fragments: int
    rest_bytes: int
    """The payload of the fragments that have not been sent."""
    retries: int
    """How often each frame may be repeated."""
    hearers: list[str]
    missed: dict[str, float]
    """The addressees that cannot get the packet any more, with the reason."""
    airtime_s: float = 0.0
    fragments_sent: int = 0
    wakeup: int = 0
    """The class A target's count of wake-ups at the time when the packet was queued."""
    window: Window | None = None
    """The receive window of its class A target in which its current frame is sent."""
    barred: bool = False
    """Whether its sender's duty cycle has kept its next frame out of a receive window."""


@dataclass(slots=True)
class Station:
    name: str
    neighbours: list[str]
    reach: frozenset[str]
    """The neighbours that no fault cuts off."""
    bystanders: frozenset[str] = frozenset()
    """The other devices at which its frames are on the air. See `Channel.bystanders`."""
    queue: deque[Packet] = field(default_factory=deque)
    queued_bytes: int = 0
    peak_bytes: int = 0
    packets: int = 0
    ready_s: float = 0.0
    """When the pause after its latest frame ends."""
    silence_s: float = 0.0
    """The length of the pause that the duty cycle requires after its latest frame."""
    duty: DutyCycle = field(default_factory=DutyCycle)
    """The airtime budget. It is unused if the duty cycle is a pause after each frame."""
    began_s: float = 0.0
    """When `sending` last became true."""
    process: Process | None = None
    sending: bool = False
    """True from the start of a frame's back-off until its acknowledgement."""
    held: dict[str, deque[Packet]] = field(default_factory=dict)
    """By class A device: the packets that wait for one of its receive windows."""
    rx2_duty: DutyCycle = field(default_factory=DutyCycle)
    """A gateway's duty cycle for RX2, in regions where RX2 has its own band."""
    answered: bool = False
    """Whether a class A device has heard a downlink begin since its latest uplink."""
    drowned_at: tuple[str, ...] = ()
    """The gateways that were cut off from its latest uplink, but where that would have collided anyway."""
