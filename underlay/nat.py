"""NAT as a filter: a packet passes inwards only on a flow on which the inside has recently sent.

Both fabrics ask one `NatFilter` before they send a packet over a hop. No address is translated, and only
outgoing packets keep a flow open. A UDP flow that has timed out works again once the inside sends on it. A
TCP connection stays broken, because a real NAT would drop its segments or give them another port.

Source: RFC 4787, section 5 ("address and port-dependent filtering") and REQ-6 (outbound refresh).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable
from math import inf
from typing import NamedTuple

from underlay.network import Nat
from underlay.tracing.trace import Event

RECORD_INTERVAL_S = 1.0
_FLOWS_BEFORE_PURGE_MIN = 1024
_BROKEN_FLOWS_MAX = 8
"""How many timed-out connections of one device are remembered. It has long given up the older ones."""


class NatDropped(Event, frozen=True, tag="nat-dropped"):
    """The NAT between the record's device and `peer` dropped a packet, because no flow was open for it.

    Further such packets between the same devices are not recorded for a second.
    """

    peer: str
    """The device at the inner end of the link."""
    sender: str
    """The device that sent the packet. Empty if its address is not a device's."""
    to: str
    """The device for which it was meant. Empty for a broadcast."""
    tcp: bool
    """Whether it was a TCP segment."""


class Flow(NamedTuple):
    """One direction of an exchange. An endpoint is whatever identifies a socket, such as address and port."""

    sender: str
    to: str
    """The devices, as in `NatDropped`."""
    source: Hashable
    target: Hashable
    is_tcp: bool = False
    keeps_alive: bool = False
    """Whether it stands for a connection whose keepalives the simulation leaves out. It never breaks."""

    def reversed(self) -> Flow:
        return Flow(self.to, self.sender, self.target, self.source, self.is_tcp, self.keeps_alive)


class NatFilter:
    """The open flows of all NATs of a network. `write` takes a record's time, event and device."""

    def __init__(self, nats: Iterable[Nat], write: Callable[[float, Event, str], object]) -> None:
        self.hops: dict[tuple[str, str, str], Nat] = {}
        """Both directions of each NAT's link, with its medium."""
        for nat in nats:
            self.hops[nat.inside, nat.outside, nat.medium] = nat
            self.hops[nat.outside, nat.inside, nat.medium] = nat
        self._write = write
        self._open_until_s: dict[tuple[Nat, Flow], float] = {}
        """By the flow inwards."""
        self._purge_at = _FLOWS_BEFORE_PURGE_MIN
        self._recorded_s: dict[tuple[Nat, str, str], float] = {}

    def on(self, source: str, target: str, medium: str) -> Nat | None:
        return self.hops.get((source, target, medium)) or self.hops.get((source, target, ""))

    def leads_inwards(self, source: str, target: str, medium: str) -> bool:
        nat = self.on(source, target, medium)
        return nat is not None and nat.inside == target

    def passes(
        self,
        source: str,
        target: str,
        flow: Flow,
        now_s: float,
        *,
        medium: str = "",
        opens: bool = True,
        is_syn: bool = False,
    ) -> bool:
        """Whether a packet may cross the hop from `source` to `target`. A drop is recorded.

        Without `opens`, an outgoing packet neither opens its flow nor keeps it open. With `is_syn`, it
        begins a new connection, which may have the ports of a broken one.
        """
        nat = self.on(source, target, medium)
        if nat is None or not nat.applies_to(flow.sender, flow.to):
            return True
        if source != nat.inside:
            if now_s <= self._open_until_s.get((nat, flow), -inf):
                return True
        elif not opens:
            return True
        elif is_syn or not self._is_broken(nat, flow, now_s):
            timeout_s = nat.tcp_timeout_s if flow.is_tcp else nat.udp_timeout_s
            self._open_until_s[nat, flow.reversed()] = now_s + timeout_s
            if len(self._open_until_s) > self._purge_at:
                self._purge(now_s)
            return True
        if now_s >= self._recorded_s.get((nat, flow.sender, flow.to), -inf) + RECORD_INTERVAL_S:
            self._recorded_s[nat, flow.sender, flow.to] = now_s
            self._write(now_s, NatDropped(nat.inside, flow.sender, flow.to, flow.is_tcp), nat.outside)
        return False

    def _is_broken(self, nat: Nat, flow: Flow, now_s: float) -> bool:
        """Whether an outgoing flow is a TCP connection that the NAT has forgotten."""
        if not flow.is_tcp or flow.keeps_alive:
            return False
        return self._open_until_s.get((nat, flow.reversed()), inf) < now_s

    def _purge(self, now_s: float) -> None:
        """Forget the flows that have timed out. A sleeper opens a new connection at every wake-up."""
        broken = Counter[tuple[Nat, str]]()
        for (nat, flow), end_s in sorted(self._open_until_s.items(), key=lambda entry: -entry[1]):
            if end_s >= now_s:
                continue
            if flow.is_tcp and broken[nat, flow.to] < _BROKEN_FLOWS_MAX:
                broken[nat, flow.to] += 1
            else:
                del self._open_until_s[nat, flow]
        self._purge_at = max(_FLOWS_BEFORE_PURGE_MIN, 2 * len(self._open_until_s))
