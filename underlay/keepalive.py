"""How the model of a client describes its pings, so that the simulation can count them."""

from __future__ import annotations

from typing import NamedTuple

from underlay.messages import Message
from underlay.node import Timer


class KeepAlive(NamedTuple):
    """A client sends `ping` in every period, and its server only answers `pong`."""

    ping: Message
    pong: Message
    period_s: float
    silence_s: float
    """How long the server waits for a sign of life. This is between one and two periods."""
    silence_timer: Timer
    """The server's timer for that wait."""
