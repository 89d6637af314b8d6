"""Reads the first TCP timeout that the sockets of a control group get."""

import subprocess
import sys

from underlay.kernel.namespace import Namespace

_READ_TIMEOUT = """
import socket, struct, sys

with open(sys.argv[1], "w") as members:
    members.write("0")
client = socket.socket()
client.setblocking(False)
client.connect_ex(("127.0.0.1", 9))  # Refused, so no round trip is measured and the first timeout stays.
print(*struct.unpack_from("8xI", client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 12)))
"""


def syn_timeout_s(group):
    with Namespace.open().enter():
        timeout_us = subprocess.check_output([sys.executable, "-Sc", _READ_TIMEOUT, group / "cgroup.procs"])
    return int(timeout_us) / 1e6
