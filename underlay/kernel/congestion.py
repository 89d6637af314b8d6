"""The congestion control of Birdhouse's own TCP sockets, whatever a program has made its device's default."""

from __future__ import annotations

import socket
from contextlib import suppress

CUBIC = "cubic"
"""The algorithm that the simulation models."""

_insists = False


def insist_on_cubic() -> None:
    """Make `configure` take effect in this process and its future children. Real services do not call it."""
    global _insists  # noqa: PLW0603 (it belongs to the process, like the dilation)
    _insists = True


def configure(tcp: socket.socket) -> None:
    if _insists:
        with suppress(PermissionError):  # The machine restricts CUBIC, and this process has given up root.
            tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, CUBIC.encode())
