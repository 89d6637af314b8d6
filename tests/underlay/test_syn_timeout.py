"""The kernel accepts the BPF program and uses its timeout.

Recent kernels accept more programs than Linux 6.1. The mark `netem` runs this test on Debian's kernel.
"""

import os
import subprocess
import sys

import pytest

from underlay.kernel.cgroups import ROOT
from underlay.kernel.namespace import Namespace
from underlay.kernel.syn_timeout import set_syn_timeout

READ_TIMEOUT = """
import socket, struct, sys

with open(sys.argv[1], "w") as members:
    members.write("0")
client = socket.socket()
client.setblocking(False)
client.connect_ex(("127.0.0.1", 9))  # Refused, so no round trip is measured and the first timeout stays.
print(*struct.unpack_from("8xI", client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 12)))
"""


@pytest.fixture
def group():
    top = ROOT if (ROOT / "cgroup.controllers").exists() else ROOT / "unified"
    cgroup = top / f"syn-timeout-test-{os.getpid()}"
    cgroup.mkdir()
    yield cgroup
    cgroup.rmdir()


@pytest.mark.netem
def test_sockets_of_the_group_get_the_timeout(group):
    set_syn_timeout(group, 40.0)
    with Namespace.open().enter():
        timeout_us = subprocess.check_output([sys.executable, "-Sc", READ_TIMEOUT, group / "cgroup.procs"])
    assert int(timeout_us) == 40_000_000
