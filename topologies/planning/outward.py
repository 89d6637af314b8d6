"""Reads `--outward`. It is no key of the spec, so that someone else's spec cannot name a destination."""

from __future__ import annotations

import re
import socket
from collections.abc import Sequence

from underlay.emulation.run.outward import OutwardPort
from underlay.errors import InputError, unknown
from underlay.hosting.local_ports import PortRequest
from underlay.plan import DevicePlan, Plan
from underlay.program_service import PORT_MAX, Transport

_KEY = "--outward"
_FORMAT = re.compile(r"([^:=]+):(\d+)(?:/(tcp|udp))?=([^:=]+):(\d+)")


def outward_ports(texts: Sequence[str], plan: Plan, forwarded: Sequence[PortRequest]) -> list[OutwardPort]:
    """Parse each `DEVICE:PORT[/udp]=HOST:PORT`, and look up its host. Raises InputError."""
    if isinstance(texts, str):
        texts = [texts]
    taken = {(port.device, port.port, transport) for port in forwarded for transport in port.transports}
    ports = [_parse(str(text), plan) for text in texts]
    for port in ports:
        listener = (port.device, port.port, port.transport)
        software = plan.devices.get(port.device, DevicePlan())
        if port.transport == "tcp" and any(p.ready and p.ready.port == port.port for p in software.programs):
            raise port.in_use()  # The relay would pass the readiness check of a program that cannot start.
        if listener in taken or any(node.port == port.port for node in software.nodes):
            raise port.in_use()
        taken.add(listener)
    return ports


def _parse(text: str, plan: Plan) -> OutwardPort:
    match = _FORMAT.fullmatch(text)
    if match is None:
        hint = "such as sink:1883=localhost:1883 or sink:9000/udp=localhost:9000"
        raise InputError(f"expected DEVICE:PORT=HOST:PORT, got {text!r}", key=_KEY, hint=hint)
    name, port, suffix, host, host_port = match.groups()
    devices = {**plan.aliases, **{device.name: device.name for device in plan.network.devices}}
    if name not in devices:
        raise unknown("device", name, devices, _KEY)
    for number in (port, host_port):
        if not 1 <= int(number) <= PORT_MAX:
            raise InputError(f"port {number} is out of range (1 to {PORT_MAX})", key=_KEY)
    try:
        ip = socket.gethostbyname(host)
    except (OSError, UnicodeError):
        raise InputError(f"cannot find an IPv4 address for {host!r}", key=_KEY) from None
    transport: Transport = "udp" if suffix == "udp" else "tcp"
    return OutwardPort(devices[name], int(port), transport, (ip, int(host_port)))
