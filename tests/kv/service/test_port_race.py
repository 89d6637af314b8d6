"""Two stores that start at the same time never share a range of ports."""

import subprocess
import sys

import pytest

from tests.ports import free_port

pytestmark = pytest.mark.integration

SERVE_WHILE_THE_PORT_IS_TAKEN = """
import socket, sys
from kv.service.serving import _Supervisor
from birdhouse.cli import main

def run(self, original=_Supervisor.run):
    with socket.create_server(("127.0.0.1", int(sys.argv[-1]))):
        original(self)

_Supervisor.run = run
main()
"""


def test_a_port_taken_after_the_check_ends_a_store_that_respawns(tmp_path):
    port = str(free_port())
    arguments = ["kv", "serve", "--kind", "paxos", "--respawn", "--dir", tmp_path / "kv", "--port", port]
    command = [sys.executable, "-c", SERVE_WHILE_THE_PORT_IS_TAKEN, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert f"port {port} for store1 is already in use" in done.stderr
