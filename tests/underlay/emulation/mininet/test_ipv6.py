"""With `ipv6 = true`, programs get over IPv6 what they get over IPv4."""

import sys

import pytest
from scapy.layers.inet import UDP
from scapy.layers.inet6 import IPv6

import birdhouse
from tests.docs.manual import blocks
from topologies.captures import analyse
from underlay.ipv6 import link_local_of

pytestmark = [pytest.mark.emulation, pytest.mark.patient]

PYTHON = [sys.executable, "-u", "-c"]
ECHO = """
import socket
udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
udp.bind(("::", 9000))
group = socket.inet_pton(socket.AF_INET6, "ff02::fd")
udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, group + bytes(4))
listener = socket.create_server(("::", 9001), family=socket.AF_INET6)
while True:
    udp.sendto(b"%s", udp.recvfrom(99)[1])
"""
ASK = """
import socket, sys
udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
udp.settimeout(1.5)
udp.sendto(b"?", socket.getaddrinfo(sys.argv[1], 9000, socket.AF_INET6)[0][4])
while True:
    print(udp.recv(99).decode())
"""
SEGMENT = """
import socket
print(socket.create_connection(("fd77::3", 9001)).getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG))
"""


def echo_on(devices, answer="{device}"):
    return {"name": "echo", "devices": devices, "argv": [*PYTHON, ECHO % answer], "ready": {"port": 9001}}


def answers(net, device, target):
    return sorted(net.exec(device, [*PYTHON, ASK, target]).stdout.split())


def test_names_multicast_and_limits_of_tcp_in_a_plain_network():
    links = [{"between": ["b", end], "profile": "802.15.4-6lowpan", "loss_ratio": 0} for end in "ac"]
    links[0]["between"].reverse()
    spec = {"ipv6": True, "network": {"shape": "plain"}, "link": links, "program": [echo_on("*")]}
    with birdhouse.live(spec) as net:
        resolved = net.exec("a", ["getent", "ahosts", "c"]).stdout.split()
        assert {"fd77::3", "10.77.0.3"} <= set(resolved)
        assert answers(net, "a", "c") == ["c"]
        assert answers(net, "a", "ff02::fd") == ["b"]  # No device forwards it.
        assert answers(net, "b", "ff02::fd") == answers(net, "b", "ff02::1") == ["a", "c"]
        assert 64 < int(net.exec("a", [*PYTHON, SEGMENT]).stdout) < 500
        net.fault("crash", device="b")
        assert answers(net, "a", "c") == []
        net.fault("restart", device="b")
        assert answers(net, "a", "c") == ["c"]


def test_stations_reach_each_other_through_one_access_point():
    spec = {
        "ipv6": True,
        "network": {"shape": "custom", "hub": "ap", "relays": ["porch"]},
        "channel": [
            {"name": "air", "profile": "wifi-good", "loss_ratio": 0, "members": ["ap", "porch", *"abc"]}
        ],
        "sensor": [{"kind": "temperature", "period_s": 1}],
        "program": [echo_on("b", answer="b"), echo_on("c", answer="c") | {"name": "other"}],
    }
    with birdhouse.live(spec) as net:
        link_local = link_local_of(net.status()["devices"]["b"]["ip"]) + "%a-eth0"
        assert answers(net, "a", "b") == answers(net, "a", link_local) == ["b"]
        assert answers(net, "a", "ff02::fd") == ["b", "c"]
        net.fault("crash", device="ap")
        assert answers(net, "a", link_local) == ["b"]
        net.fault("crash", device="porch")
        assert answers(net, "a", link_local) == []


SEND_ONCE = """
import socket, sys
sys.stdin.readline()
udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
udp.sendto(bytes(50), ("hub", 9000))
sys.stdin.read()
"""


def test_an_experiment_charges_and_captures_compressed_headers(tmp_path):
    spec = {
        "ipv6": True,
        "pcap": True,
        "duration_s": 4,
        "warmup_s": 1,
        "deadline_s": 1,
        "architectures": ["mine"],
        "sensor": [{"kind": "temperature", "period_s": 1}],
        "network": {"shape": "star", "birdhouses": 1, "relays": 0},
        "links": {"radio": {"profile": "802.15.4-6lowpan", "loss_ratio": 0, "shared": False}},
        "variant": {
            "mine": {"of": "program", "options": {"source": [*PYTHON, SEND_ONCE], "sink": ["sleep", "99"]}}
        },
        "program": [echo_on("hub", answer="hub")],
    }
    run = birdhouse.run(spec, fabric="mininet", out=tmp_path, report=False)
    sent = [
        record for record in run.trace() if record["event"] == "link-usage" and record["source"] == "cam1"
    ]
    # RFC 6282 leaves 11 bytes of IPv6 and UDP, so this is one frame. Its 48 bytes in full would need two.
    radio = run.manifest.links[0] if "cam1" in run.manifest.links[0].name else run.manifest.links[1]
    assert [(record["frames"], record["bytes_on_air"]) for record in sent] == [
        (1, 50 + 11 + radio.overhead_bytes)
    ]
    captures = analyse(run.folder)
    assert captures.by_protocol["udp payload"] == 50 + len("hub")
    assert all(direction.bytes_captured == direction.bytes_counted for direction in captures.directions)


@pytest.mark.needs("coap-client-notls")
def test_the_manuals_example(birdhouse_live):
    (example,) = (block for block in blocks("docs/failures/testing.md") if block.file == "test_ipv6.py")
    names = {}
    exec(example.text, names)
    networks = []

    def start(*arguments):
        networks.append(birdhouse_live(*arguments, pcap=True))
        return networks[-1]

    names["test_coap_over_ipv6_follows_a_cut"](start)
    assert {packet[IPv6].dst for packet in networks[0].packets("cam3", "hub")[UDP] if IPv6 in packet}
