"""A node applies its `NodeAccess` to datagrams. `tests/kv/service/test_access.py` covers connections."""

import os
import socket

import pytest

from tests.underlay.hosting.device_bench import HERE, THERE, Scripted, Word
from underlay.security.node_access import NodeAccess

pytestmark = pytest.mark.linux

OWN = "127.0.0.3"


@pytest.mark.root
def test_a_datagram_of_another_user_at_a_peers_address_is_dropped(start, tmp_path):
    node = Scripted()
    bench = start(
        {"node": node}, access=NodeAccess(tmp_path), addresses={"here": HERE, "far": THERE, "own": OWN}
    )
    bench.run(lambda: True)
    target = (HERE, bench.ports["node"])
    os.fchown(bench.far.fileno(), 4322, -1)
    bench.far.sendto(Scripted.protocol.encode(Word("forged")), target)
    with socket.socket(type=socket.SOCK_DGRAM) as own:
        own.bind((OWN, bench.ports["peer"]))
        own.sendto(Scripted.protocol.encode(Word("genuine")), target)
        bench.run(lambda: node.happened)
    assert node.happened == [("own/peer", Word("genuine"))]
