"""Makes CUBIC the default of devices on which the user may choose another congestion control.

Other devices have CUBIC on their routes, which overrides the sysctl and `TCP_CONGESTION`.

Setting the device's sysctl is usually enough. But a namespace may only use the algorithms in the machine's
`tcp_allowed_congestion_control`, and a kernel that was built with another default does not list CUBIC there.
A BPF program then switches each new socket to CUBIC, until the user sets the device's sysctl.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from underlay.kernel import bpf, congestion
from underlay.kernel.cgroups import RunGroups
from underlay.kernel.congestion import CUBIC
from underlay.kernel.inotify import Rewrites
from underlay.kernel.reactor import Reactor

_SYSCTL = "ipv4/tcp_congestion_control"
_SYSCTL_FILE = Path("/proc/sys/net", _SYSCTL)
_PINNED = (
    "this machine keeps your programs on CUBIC, unless they choose after connecting; "
    "add cubic to its net.ipv4.tcp_allowed_congestion_control"
)
_SO_NETNS_COOKIE = 71
_TYPE_CGROUP_SOCK, _HOOK_SOCK_CREATE = 9, 2
_MAP_LOOKUP, _SETSOCKOPT, _GETSOCKOPT, _GET_NETNS_COOKIE = 1, 49, 57, 122


def allow_choice(hosts: Sequence[Any], groups: RunGroups, reactor: Reactor, findings: list[str]) -> bool:
    """Call this before the hosts get routes. If the machine forbids both ways, the routes keep CUBIC, and
    `findings` says so.

    Returns whether the default applies only to the processes in the run's control group.
    """
    if not hosts:
        return False
    needs_group = False
    try:
        for host in hosts:
            host.namespace.configure({_SYSCTL: CUBIC})
    except OSError:
        try:
            _switch_new_sockets(hosts, groups, reactor)
        except OSError:
            findings.append(_PINNED)
            return False
        needs_group = True
    for host in hosts:
        host.route_congestion_control = None
    congestion.insist_on_cubic()
    return needs_group


def _switch_new_sockets(hosts: Sequence[Any], groups: RunGroups, reactor: Reactor) -> None:
    # The BPF program sees that a sysctl has changed, but not that it was set to the value it already had.
    # So a namespace is also removed from the program's set when its sysctl is written.
    rewrites = Rewrites()
    cookies: dict[int, bytes] = {}
    for host in hosts:
        with host.namespace.inside(), socket.socket() as probe:
            os.open(_SYSCTL_FILE, os.O_RDONLY)  # The watch needs the kernel to keep this inode.
            cookies[rewrites.watch(_SYSCTL_FILE)] = probe.getsockopt(socket.SOL_SOCKET, _SO_NETNS_COOKIE, 8)
    unchosen = bpf.KeySet(list(cookies.values()))
    program = _program(unchosen, inherited=_SYSCTL_FILE.read_text().strip())
    groups.enter_with(
        partial(bpf.attach, program_type=_TYPE_CGROUP_SOCK, hook=_HOOK_SOCK_CREATE, instructions=program)
    )

    def on_writes() -> None:
        for watch in rewrites.read():
            with suppress(FileNotFoundError):  # It was written before.
                unchosen.remove(cookies[watch])

    reactor.watch(rewrites.fd, on_writes)


def _program(namespaces: bpf.KeySet, inherited: str) -> list[bpf.Instruction]:
    """Switches a new socket to CUBIC if it is in one of the namespaces and has the inherited algorithm."""

    def word(name: str) -> int:
        return int.from_bytes(name.encode()[:4], "little")

    def call_with_buffer(helper: int) -> list[bpf.Instruction]:
        return [
            (0xBF, 1 | 6 << 4, 0, 0),  # r1 = socket
            (0xB7, 2, 0, socket.IPPROTO_TCP),
            (0xB7, 3, 0, socket.TCP_CONGESTION),
            (0xBF, 4 | 7 << 4, 0, 0),  # r4 = buffer
            (0xB7, 5, 0, 8),  # r5 = its size
            (0x85, 0, 0, helper),
        ]

    return [
        (0xBF, 6 | 1 << 4, 0, 0),  # r6 = socket
        (0xBF, 7 | 10 << 4, 0, 0),
        (0x07, 7, 0, -8),  # r7 = a buffer on the stack
        (0x85, 0, 0, _GET_NETNS_COOKIE),
        (0x7B, 7, 0, 0),  # buffer = r0
        (0x18, 1 | 1 << 4, 0, namespaces.fd),  # r1 = namespaces, in two instructions
        (0, 0, 0, 0),
        (0xBF, 2 | 7 << 4, 0, 0),  # r2 = buffer
        (0x85, 0, 0, _MAP_LOOKUP),
        (0x15, 0, 16, 0),  # if it is not there, go to the end
        *call_with_buffer(_GETSOCKOPT),
        (0x61, 0 | 7 << 4, 0, 0),  # r0 = the first four letters
        (0x55, 0, 8, word(inherited)),  # if they differ, go to the end
        (0x62, 7, 0, word(CUBIC)),  # buffer = CUBIC
        (0x62, 7, 4, word(CUBIC[4:])),
        *call_with_buffer(_SETSOCKOPT),
        (0xB7, 0, 0, 1),  # allow the socket
        (0x95, 0, 0, 0),
    ]
