"""The table `[[traffic]]` (docs/compare/traffic.md)."""

from collections.abc import Sequence
from typing import Annotated, Literal

import msgspec

from topologies.spec.values import Kbps, Seconds, Table
from underlay.errors import ErrorList, InputError

FLOWS_MAX = 10_000
"""The number of flows is limited, because each TCP flow needs a port."""
_PACKET_BYTES = 500


class TrafficSettings(Table, frozen=True, kw_only=True):
    """A flow between two devices: UDP datagrams at a constant rate, or a bulk transfer over TCP."""

    source: str
    """The device that sends."""
    target: str
    """The device that receives."""
    rate_kbps: Kbps | None = None
    """The rate of the datagrams' payload, without headers. Required for UDP."""
    packet_bytes: Annotated[int, msgspec.Meta(ge=16, le=1472)] = _PACKET_BYTES
    """The UDP payload of each datagram. The largest fills an IP packet of 1,500 bytes."""
    start_s: Seconds = 0.0
    """When the flow begins."""
    stop_s: Seconds | None = None
    """Default: the end of the run."""
    protocol: Literal["udp", "tcp"] = "udp"
    """`tcp` sends as fast as congestion control allows, on a connection of its own."""


def check_traffic(flows: Sequence[TrafficSettings]) -> None:
    """Raise InputError for keys that do not fit a flow's protocol."""
    if len(flows) > FLOWS_MAX:
        raise InputError(f"has {len(flows):,} flows, but the limit is {FLOWS_MAX:,}", key="traffic")
    errors = ErrorList()
    for n, flow in enumerate(flows):
        errors.check(check_flow, flow, f"traffic[{n}]")
    errors.raise_if_any()


def check_flow(flow: TrafficSettings, key: str) -> None:
    if flow.protocol == "udp" and flow.rate_kbps is None:
        hint = 'give a rate, or set protocol = "tcp" for a bulk transfer'
        raise InputError("is required for a UDP flow", key=f"{key}.rate_kbps", hint=hint)
    if flow.protocol == "tcp" and (flow.rate_kbps or flow.packet_bytes != _PACKET_BYTES):
        name = "rate_kbps" if flow.rate_kbps else "packet_bytes"
        hint = "remove it: TCP chooses its own rate and packet size"
        raise InputError("applies only to UDP flows", key=f"{key}.{name}", hint=hint)
