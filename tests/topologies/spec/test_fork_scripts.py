"""A script for each fork of Mininet is read without that fork. `test_sites` has the details."""

import pytest

from topologies.network.topology import build_topology
from topologies.spec.reader import parse_spec

pytestmark = pytest.mark.smoke

CONTAINERNET = """
from containernet.link import TCLink
from containernet.net import Containernet
net = Containernet()
net.addLink(net.addDocker("db", dimage="redis"), net.addDocker("web", dimage="nginx"), cls=TCLink, bw=2)
"""
WIFI = """
from mn_wifi.net import Mininet_wifi
net = Mininet_wifi()
net.addAccessPoint("mast", position=[0, 0, 0], range=70)
net.addStation("near", position="60,0,0")
net.addStation("far", position="500,0,0")
net.configureNodes()
"""


def network_of(script, folder):
    (folder / "script.py").write_text(script)
    return build_topology(parse_spec('network = { shape = "file", file = "script.py" }'), folder).network


def test_containers_become_linked_hosts(tmp_path):
    link = network_of(CONTAINERNET, tmp_path).links[0]
    assert ({link.a, link.b}, link.forward.rate_kbps) == ({"db", "web"}, 2000)


def test_only_a_station_in_range_joins_the_access_point(tmp_path):
    (channel,) = network_of(WIFI, tmp_path).channels
    assert {frozenset(pair) for pair in channel.pairs} == {frozenset(("mast", "near"))}
