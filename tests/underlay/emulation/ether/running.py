"""An ether on real TAPs, with a UDP socket on each device, and small networks for it."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from tests.underlay.emulation.ether.ether_rig import Rig, bare_plan, rig
from tests.waiting import until
from underlay.emulation.ether.emulator import Ether
from underlay.links.link import LinkSpec
from underlay.network import Channel, Device, Link, Network
from underlay.tracing.trace import Record, read_trace

SEED = 5


class Running:
    """A rig, its ether, and a UDP socket on each device."""

    def __init__(self, rig: Rig, ether: Ether, trace: Path) -> None:
        self.rig = rig
        self.ether = ether
        self.trace = trace
        self.sockets: dict[str, socket.socket] = {}
        self.sent = 0
        for device, namespace in rig.namespaces.items():
            end = namespace.socket()
            end.bind(("", 7000))
            self.sockets[device] = end

    def start(self) -> None:
        """Begin the run; what is sent after this belongs to it."""
        t0_s = time.monotonic() + 0.02
        self.ether.start(t0_s)
        until(lambda: time.monotonic() > t0_s)

    def send(self, source: str, target: str, payload: bytes) -> None:
        self.sockets[source].sendto(payload, (self.rig.ip[target], 7000))
        self.sent += 1

    def broadcast(self, source: str, payload: bytes) -> None:
        """Send a UDP broadcast out of the device's one interface."""
        end = self.sockets[source]
        end.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        _, interface = self.rig.port("air", source)
        end.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
        end.sendto(payload, ("255.255.255.255", 7000))
        self.sent += 1
        assert end.recv(2048) == payload  # a kernel hears its own broadcasts

    def under_way(self) -> int:
        """Frames in the ether, once it has read all that were sent."""
        until(lambda: sum(port.read for port in self.ether.totals().ports) >= self.sent)
        return sum(hop.under_way for hop in self.ether.totals().hops)

    def received(self, device: str) -> list[bytes]:
        """Payloads that have arrived, once nothing is under way any more."""
        until(lambda: self.under_way() == 0)
        datagrams = []
        with suppress(BlockingIOError):
            while True:
                datagrams.append(self.sockets[device].recv(2048, socket.MSG_DONTWAIT))
        return datagrams

    def records(self, event: str) -> list[Record]:
        """What the ether wrote: all of it after `ether.stop`."""
        return [record for record in read_trace(self.trace) if record["event"] == event]


@contextmanager
def running(network: Network, tmp_path: Path, **options: Any) -> Iterator[Running]:
    trace = tmp_path / "ether.jsonl"
    with rig(network) as built:
        ether = Ether.fork(bare_plan(network, SEED, **options), built.ports, trace)
        run = Running(built, ether, trace)
        try:
            yield run
        finally:
            ether.kill()
            for end in run.sockets.values():
                end.close()


def line(*specs: LinkSpec) -> Network:
    """Devices a, b, c, ... one link apart, the same spec both ways."""
    names = "abcdefgh"[: len(specs) + 1]
    links = (Link(a, b, spec, spec) for a, b, spec in zip(names, names[1:], specs, strict=False))
    return Network(tuple(Device(name) for name in names), tuple(links))


def radio(spec: LinkSpec, duty_cycle_ratio: float = 1.0) -> Network:
    """On a channel b hears a and c, which do not hear each other."""
    channel = Channel("air", spec, (("a", "b"), ("b", "c")), duty_cycle_ratio)
    return Network(tuple(Device(name) for name in "abc"), (), (channel,))
