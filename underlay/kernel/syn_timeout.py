"""Sets TCP's first timeout, which is one second and has no sysctl, for the processes of a control group.

Before the kernel sends a SYN or a SYN-ACK, it asks the group's `sock_ops` program for that timeout. The
program here is six BPF instructions that give a constant answer. It ends with the group.

Source: bpf(2), and `BPF_SOCK_OPS_TIMEOUT_INIT` in Linux's include/uapi/linux/bpf.h.
"""

from __future__ import annotations

import time
from pathlib import Path

from underlay.kernel import bpf

TIMEOUT_S_MAX = 120.0
"""The kernel's longest retransmission timeout."""

_TYPE_SOCK_OPS, _ATTACH_SOCK_OPS = 13, 3
_TIMEOUT_INIT = 1
_CLOCK_MONOTONIC_COARSE = 6
"""This clock's resolution is one kernel tick, the unit in which the BPF program gives the timeout."""


def set_syn_timeout(cgroup: Path, timeout_s: float) -> None:
    """Set the first timeout of the sockets that are opened later in a control group.

    The group must be of version 2. Groups below it are included. Raises OSError.
    """
    ticks = round(min(timeout_s, TIMEOUT_S_MAX) / time.clock_getres(_CLOCK_MONOTONIC_COARSE))
    instructions = (
        (0x61, 2 | 1 << 4, 0, 0),  # r2 = context.op
        (0x55, 2, 2, _TIMEOUT_INIT),  # if r2 != TIMEOUT_INIT, skip the next two
        # Linux 6.1 rejects storing an immediate in the context, so the value goes through a register.
        (0xB7, 2, 0, ticks),  # r2 = ticks
        (0x63, 1 | 2 << 4, 4, 0),  # context.reply = r2
        (0xB7, 0, 0, 1),  # r0 = 1
        (0x95, 0, 0, 0),  # return r0
    )
    bpf.attach(cgroup, _TYPE_SOCK_OPS, _ATTACH_SOCK_OPS, instructions)
