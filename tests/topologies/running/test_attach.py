"""What a board behind a device can reach. Each test is on a machine of its own, with only veth pairs."""

import json
import re
import socket
import sys

import pytest

import birdhouse
from tests.topologies.running.boards import Board, interfaces, own_machine, run
from tests.waiting import PATIENCE_S, until

pytestmark = [
    pytest.mark.emulation,
    pytest.mark.patient,
    pytest.mark.needs("dnsmasq"),
    pytest.mark.needs("nft"),
    pytest.mark.needs("udhcpc"),
    pytest.mark.needs("busybox"),
    pytest.mark.needs("mosquitto_pub"),
]

STAR = {
    "architectures": ["star"],
    "network": {"shape": "star", "birdhouses": 2},
    "links": {"radio": {"delay_ms": 50, "jitter_ms": 0, "loss_ratio": 0, "rate_kbps": 1000}},
    "storage": {"kind": "paxos", "hosts": 3},
    "sensor": [{"kind": "temperature", "period_s": 10}],
}
PLAIN = {"network": {"shape": "plain", "hosts": ["a", "b"]}, "ipv6": True}
FIXED_IP = "198.51.100.7"
"""An address in the firmware, which no device has."""
ODD_NAME = '-e";{$x},*#'
CONNECT = """
import socket, sys
for address in sys.argv[1:]:
    ip, port = address.split(":")
    socket.create_connection((ip, port), 30).close()
"""


@pytest.fixture(autouse=True)
def machine():
    with own_machine():
        yield


def ping(board, host, count=1, wait_s=1):
    """The round-trip times of the answered pings, in ms."""
    done = board.run("busybox", "ping", "-c", count, "-i", 0.02, "-W", wait_s, host, check=False)
    return [float(time_ms) for time_ms in re.findall(r"time=([\d.]+)", done.stdout)]


def addresses_of(net):
    return {name: device["ip"] for name, device in net.status()["devices"].items()}


def listening_ports(net, device):
    lines = net.exec(device, ["ss", "-Hltn"], check=True).stdout.splitlines()
    return {int(line.split()[3].rpartition(":")[2]) for line in lines}


def post_by_coap(board, ip, device):
    reading = {"device": device, "sequence": 1, "kind": "temperature", "payload": 3.5}
    # A confirmable POST to /observations, with the content format of JSON (RFC 7252, section 3).
    request = b"\x40\x02\0\1\xbcobservations\x11\x32\xff" + json.dumps(reading).encode()
    with board.socket(socket.SOCK_DGRAM) as client:
        client.connect((ip, 5683))
        client.send(request)
        client.recv(1000)


def test_a_board_shares_the_links_and_faults_of_its_device(tmp_path):
    board = Board("eth1", tmp_path)
    with birdhouse.live(STAR, attach=["cam1=eth1"]) as net:
        board.lease()
        ips = addresses_of(net)
        assert board.resolve("hub") == board.resolve("hub.birdhouse.test") == ips["hub"]
        for name, host in {"by-role": "hub", "by-name": "mqtt.example.com", "by-ip": FIXED_IP}.items():
            assert board.publish(host, name)
            assert [reading.payload for reading in net.wait_for(lambda n=name: net.observations(n))] == [21.5]
        post_by_coap(board, FIXED_IP, "by-coap")
        net.wait_for(lambda: net.observations("by-coap"))

        # A busy machine can only lengthen a round trip. The router answers without the link's delay.
        assert min(ping(board, "192.168.77.1", 20)) < 100 <= min(ping(board, "hub", 20))
        net.fault("degrade", between=["cam1", "hub"], changes={"loss_ratio": 0.3})
        assert 25 <= len(ping(board, "hub", 100, wait_s=2)) <= 75  # 49, within five standard deviations
        net.fault("degrade", between=["cam1", "hub"])

        for fault, repair, keys in (
            ("link-down", "link-up", {"between": ["cam1", "hub"]}),
            ("crash", "restart", {"device": "cam1"}),
        ):
            net.fault(fault, **keys)
            assert not ping(board, FIXED_IP)
            assert not board.answered([(FIXED_IP, 1883)])
            net.fault(repair, **keys)
            board.lease()
            until(lambda: ping(board, FIXED_IP))
            assert board.publish("mqtt.example.com", repair)
            net.wait_for(lambda name=repair: net.observations(name))
    assert interfaces() == {"lo": True, "eth1": False}


def test_a_board_is_a_stranger_on_any_device(tmp_path):
    boards = {device: Board(f"to-{device}", tmp_path) for device in ("cam1", "sink", "hub")}
    run("ip", "address", "add", f"{FIXED_IP}/32", "dev", "lo")
    with (
        socket.create_server(("", 0)) as on_this_machine,
        birdhouse.live(STAR, attach=[f"{device}=to-{device}" for device in boards]) as net,
    ):
        ips = addresses_of(net)
        servers = {(ips[device], port) for device in ips for port in listening_ports(net, device)}
        # These are the ports that matter, and a device does reach them.
        private = [address for address in servers if address[1] in (6379, 8080) or 7000 <= address[1] < 7300]
        assert {6379, 8080} < {port for _, port in private}
        net.exec("cam1", [sys.executable, "-c", CONNECT, *(f"{ip}:{p}" for ip, p in private)], check=True)
        own_port = on_this_machine.getsockname()[1]
        closed = [address for address in servers if address[1] not in (53, 1883)]
        closed += [(ip, port) for ip in (FIXED_IP, "192.168.77.1") for port in (own_port, 6379, 8080, 11883)]

        for device, board in boards.items():
            board.lease()
            assert board.answered(closed) == []
            assert board.publish("hub", f"behind-{device}", "-i", "firmware")
            assert not board.publish("hub", "thief", "-i", "sink")
            net.wait_for(lambda name=f"behind-{device}": net.observations(name))
            # A forged source opens nothing, not even the broker's port.
            for forged in (ips["cam2"], "169.254.1.1"):
                board.run("ip", "address", "add", f"{forged}/32", "dev", "eth0")
                assert board.answered([(ips["hub"], 1883), *private], source=forged) == []
        assert net.logs("hub").count("Client sink connected from") == 1

        net.fault("crash", device="hub")
        assert boards["hub"].answered([(ips["hub"], 1883)]) == []  # The kernel sends no reset.
        net.fault("restart", device="hub")
        until(lambda: boards["hub"].publish("hub", "again"))


def test_a_fixed_address_leads_to_the_users_broker_although_the_star_has_one(tmp_path):
    board = Board("eth1", tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as broker:
        broker.settimeout(PATIENCE_S)
        outward = [f"sink:1883=127.0.0.1:{broker.getsockname()[1]}"]
        with birdhouse.live(STAR, attach=["cam1=eth1"], outward=outward):
            board.lease()
            with board.socket() as client:
                client.connect((FIXED_IP, 1883))
                with broker.accept()[0] as connection:
                    connection.send(b"hello")
                    assert client.recv(9) == b"hello"


def test_only_outward_ports_and_only_ipv4_pass_in_a_plain_network(tmp_path):
    board = Board(ODD_NAME, tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(tcp.getsockname())
        for server in (tcp, udp):
            server.settimeout(PATIENCE_S)
        ports = ("a:80", "a:80/udp", "b:81", "b:81/udp")
        outward = [f"{port}=127.0.0.1:{tcp.getsockname()[1]}" for port in ports]
        with birdhouse.live(PLAIN, attach=[f"a={ODD_NAME}"], outward=outward) as net:
            board.lease()
            ips = addresses_of(net)
            for address in ((ips["a"], 80), (ips["b"], 81), (FIXED_IP, 80), (FIXED_IP, 81)):
                with board.socket() as client:
                    client.connect(address)
                    with tcp.accept()[0] as connection:
                        connection.send(b"hello")
                        assert client.recv(9) == b"hello"
                with board.socket(socket.SOCK_DGRAM) as client:
                    client.sendto(b"ping", address)
                    data, sender = udp.recvfrom(9)
                    udp.sendto(data.upper(), sender)
                    assert client.recvfrom(9) == (b"PING", address)
            assert board.answered([(ip, port) for ip in ips.values() for port in (1883, 8883, 82)]) == []

            # Count what arrives in the device, because a packet can do harm without an answer.
            rules = """table inet count { chain arrival { type filter hook prerouting priority raw
                iifname "attach0" meta nfproto ipv6 counter
                iifname "attach0" udp dport { 82, 5683 } counter
                iifname "attach0" udp length 14 counter
            }; }"""
            net.exec("a", ["nft", rules], check=True)
            router_mac = board.run("ip", "neighbour", "show", "192.168.77.1").stdout.split()[4]
            for words in (
                f"neighbour add fe80::1 lladdr {router_mac} dev eth0",
                "address add fd00::2/64 dev eth0 nodad",
                "-6 route add default via fe80::1 dev eth0",
                f"address add {ips['b']}/32 dev eth0",
            ):
                board.run("ip", *words.split())
            assert not ping(board, "ff02::1%eth0", 3)[3:]  # Only the board itself answers.
            with board.socket(socket.SOCK_DGRAM, socket.AF_INET6) as client:
                client.sendto(b"v6", ("fd00:1::1", 80))
            with board.socket(socket.SOCK_DGRAM) as forger, board.socket(socket.SOCK_DGRAM) as client:
                forger.bind((ips["b"], 0))
                forger.sendto(b"forged", (ips["a"], 80))
                for port in (82, 5683):
                    client.sendto(b"closed port", (ips["a"], port))
                client.sendto(b"honest", (ips["a"], 80))
            assert udp.recv(9) == b"honest"
            counts = re.findall(r"packets (\d+)", net.exec("a", ["nft", "list table inet count"]).stdout)
            assert counts == ["0", "0", "1"]
    assert interfaces() == {"lo": True, ODD_NAME: False}
