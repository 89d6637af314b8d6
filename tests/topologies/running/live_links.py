"""Checks of a live network that must pass on a channel and on private links alike."""

from __future__ import annotations

import os
import re
import select
import socket
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import count

import birdhouse
from tests.waiting import until
from underlay.emulation.run import control
from underlay.kernel.namespace import Namespace

GROUP = "224.0.1.187"
ANY = "0.0.0.0"
_ports = count(7100)


def check_multicast(net: birdhouse.LiveNetwork, sender: str, neighbours: Sequence[str]) -> None:
    """Each neighbour gets one copy, whether or not the sockets name their device's address."""
    addresses = {name: device["ip"] for name, device in net.status()["devices"].items()}
    for destination in (GROUP, "224.0.0.1", "255.255.255.255"):
        for local in (dict.fromkeys(addresses, ANY), addresses):
            port = next(_ports)
            with ExitStack() as stack:
                source = stack.enter_context(_socket_on(net, sender))
                source.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
                source.bind((local[sender], 0))
                numbers = count()
                for name in neighbours:
                    receiver = stack.enter_context(_socket_on(net, name))
                    receiver.bind((ANY, port))
                    membership = socket.inet_aton(GROUP) + socket.inet_aton(local[name])
                    receiver.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
                    heard = []
                    while len(heard) < 2:  # A radio may lose some.
                        number = next(numbers)
                        assert number < 500, f"{name} does not hear {destination} from {sender}"
                        source.sendto(b"%d" % number, (destination, port))
                        if select.select([receiver], [], [], 0.05)[0]:
                            payload, (address, _) = receiver.recvfrom(100)
                            assert address == addresses[sender]
                            assert payload not in heard
                            heard.append(payload)


def check_degrade(net: birdhouse.LiveNetwork, a: str, b: str) -> None:
    """Faults are accepted, delay real packets, and end."""

    def round_trip_ms() -> float:
        ping = ["ping", "-c1", "-W2", b]
        return float(net.wait_for(lambda: re.search(r"time=(\S+)", net.exec(a, ping).stdout))[1])

    net.fault("degrade", between=[a, b], changes={"overhead_bytes": 10_000, "rate_kbps": 2000})
    assert round_trip_ms() > 80
    net.fault("degrade", between=[a, b], changes={})
    for changes in ({"jitter_ms": 1}, {"duty_cycle_ratio": 0.1}, {"rate_kbps": 1}):
        net.fault("degrade", between=[a, b], changes=changes)
        net.fault("degrade", between=[a, b], changes={})
    until(lambda: round_trip_ms() < 80)


def _socket_on(net: birdhouse.LiveNetwork, device: str) -> socket.socket:
    _, (mounts, network, processes) = control._ask(control.Request("enter", device), net.id)
    os.close(mounts)
    os.close(processes)
    return Namespace(network).socket()
