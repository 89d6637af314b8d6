"""Creates TAP interfaces, the ends of the ether's links.

Opening `/dev/net/tun` inside the namespace saves the 16 ms of moving the interface there. A persistent
interface is removed with its namespace, which saves another 16 ms when the descriptor is closed.

Source: Linux Documentation/networking/tuntap.rst; `linux/if_tun.h`.
"""

from __future__ import annotations

import errno
import fcntl
import os
import struct
from contextlib import suppress

from underlay.errors import Unavailable
from underlay.kernel.namespace import Namespace

DEVICE = "/dev/net/tun"


def open_tap(namespace: Namespace, name: str) -> int:
    """Create an unconfigured TAP and return its non-blocking descriptor.

    Each read or write is one Ethernet frame. Raises Unavailable if TUN/TAP is missing or forbidden.
    """
    with namespace.inside():
        try:
            fd = os.open(DEVICE, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError as problem:
            reason = problem.strerror
            if problem.errno == errno.EACCES:
                with suppress(OSError):
                    reason = f"{reason}; its mode is {os.stat(DEVICE).st_mode & 0o777:04o}"
            hint = "`birdhouse doctor` says what is missing"
            raise Unavailable(f"cannot open {DEVICE}: {reason}", hint=hint) from problem
    try:
        fcntl.ioctl(fd, _TUNSETIFINDEX, struct.pack("I", namespace.number(name)))
        fcntl.ioctl(fd, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TAP | _IFF_NO_PI))
        fcntl.ioctl(fd, _TUNSETPERSIST, 1)
    except OSError:
        with suppress(OSError):
            os.close(fd)
        raise
    return fd


_TUNSETIFF = 0x4004_54CA
_TUNSETPERSIST = 0x4004_54CB
_TUNSETIFINDEX = 0x4004_54DA
_IFF_TAP = 0x0002
_IFF_NO_PI = 0x1000
