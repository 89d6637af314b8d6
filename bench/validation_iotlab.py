"""Requests and responses over two hops of 802.15.4, beside measurements on the IoT-LAB testbed.

The measured figures are computed from the logs and captures of Lenders et al., CoNEXT 2023
(github.com/anr-bmbf-pivot/Artifacts-CoNEXT23-DoC, CC BY 4.0). docs/design/validation.md describes the
experiment.

The channel is that of a spec with the profile and the three links. No architecture sends such requests, so
this drives the channel directly.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache
from random import Random
from typing import NamedTuple

from topologies.network.topology import build_topology
from topologies.spec.profiles import link_profile
from topologies.spec.reader import parse_spec
from underlay.access.contention import ContendedChannel
from underlay.event_queue import EventQueue
from underlay.network import Channel, hearer_rng

CLIENTS, FORWARDER, ROUTER = ("cam1", "cam2"), "cam3", "hub"
SPEC = """
network = { shape = "custom", birdhouses = 3, relays = 0, sink_at = ["hub"] }
link = [{ between = ["cam1", "cam3"] }, { between = ["cam2", "cam3"] }, { between = ["cam3", "hub"] }]
[links.radio]
profile = "802.15.4"
"""
TESTBED_STACK = "deaf_backoff = true\nsends_all_fragments = true"
QUERIES = 50
INTERVAL_S, INTERVAL_DEVIATION_S = 0.2, 0.014
"""The testbed draws each interval in milliseconds from a Poisson distribution."""
RESOLVER_S = 0.02
"""The serial line and the resolver behind the router: the pause in the captures of "CoAP GET, A"."""
TIMEOUT_RANGE_S, RETRANSMISSIONS = (2.0, 3.0), 4
"""RFC 7252, section 4.8."""
ON_TIME_S = 1.0
RUN_S = 12.0
"""Later answers cannot be on time."""
PHY_BYTES = 6
PROFILE = link_profile("802.15.4")


class Case(NamedTuple):
    name: str
    request_bytes: tuple[int, ...]
    """The size of each frame in the captures."""
    response_bytes: tuple[int, ...]
    measured_ratio: float
    """The share of about 1,000 queries that were answered within `ON_TIME_S`."""


STUDIED = (
    Case("UDP, A", (107,), (123,), 0.845),
    Case("UDP, AAAA", (107,), (125, 42), 0.713),
    Case("CoAP FETCH, A", (124,), (125, 40), 0.661),
    Case("CoAP FETCH, AAAA", (124,), (125, 52), 0.663),
    Case("CoAP POST, A", (124,), (125, 40), 0.667),
    Case("CoAP POST, AAAA", (124,), (125, 52), 0.709),
    Case("CoAP GET, A", (125, 47), (125, 40), 0.416),
    Case("CoAP GET, AAAA", (125, 47), (125, 52), 0.456),
)
"""Their results were known while the model was developed."""
HELD_OUT = (
    Case("CoAPS FETCH, A", (125, 60), (125, 69), 0.423),
    Case("CoAPS FETCH, AAAA", (125, 60), (125, 81), 0.389),
    Case("CoAPS GET, A", (125, 76), (125, 69), 0.485),
    Case("CoAPS GET, AAAA", (125, 76), (125, 81), 0.429),
    Case("CoAPS POST, A", (125, 60), (125, 69), 0.458),
    Case("CoAPS POST, AAAA", (125, 60), (125, 81), 0.363),
    Case("DTLS, A", (125, 43), (125, 59), 0.434),
    Case("DTLS, AAAA", (125, 43), (125, 71), 0.453),
    Case("OSCORE FETCH, A", (125, 45), (125, 51), 0.424),
    Case("OSCORE FETCH, AAAA", (125, 45), (125, 63), 0.381),
    Case("OSCORE POST, A", (125, 45), (125, 51), 0.457),
    Case("OSCORE POST, AAAA", (125, 45), (125, 63), 0.453),
)
"""Their results were first read after the two keys of `TESTBED_STACK` were chosen."""


@dataclass
class _Query:
    client: str
    asked_s: float
    timeout_s: float
    answered: bool = False


class _Hop(NamedTuple):
    sender: str
    receiver: str
    size_bytes: int
    pause_s: float = 0.0
    """Until the receiver sends the next packet."""


class _Testbed:
    """One run, in which both clients start together."""

    def __init__(self, case: Case, seed: int, *, testbed_stack: bool) -> None:
        self._request_bytes = _packet_bytes(case.request_bytes)
        self._response_bytes = _packet_bytes(case.response_bytes)
        self._random = Random(seed)
        self._events = EventQueue()
        self._on_time = 0
        channel = _channel(testbed_stack=testbed_stack)
        self._channel = ContendedChannel(channel, self._events, key=str(seed))
        for a, b in channel.pairs:
            self._channel.add_hearer(a, b, hearer_rng(seed, channel, a, b))
            self._channel.add_hearer(b, a, hearer_rng(seed, channel, b, a))

    def run(self) -> float:
        """Returns the share of the queries that are answered on time."""
        for client in CLIENTS:
            time_s = 0.0
            for _ in range(QUERIES):
                time_s += self._random.gauss(INTERVAL_S, INTERVAL_DEVIATION_S)
                query = _Query(client, asked_s=time_s, timeout_s=self._random.uniform(*TIMEOUT_RANGE_S))
                self._events.at(time_s, self._ask, query, 0)
        self._events.run_until(RUN_S)
        return self._on_time / (QUERIES * len(CLIENTS))

    def _ask(self, query: _Query, attempt: int) -> None:
        if query.answered or attempt > RETRANSMISSIONS:
            return
        self._events.at(self._events.now + query.timeout_s * 2**attempt, self._ask, query, attempt + 1)
        route = [
            _Hop(query.client, FORWARDER, self._request_bytes),
            _Hop(FORWARDER, ROUTER, self._request_bytes, pause_s=RESOLVER_S),
            _Hop(ROUTER, FORWARDER, self._response_bytes),
            _Hop(FORWARDER, query.client, self._response_bytes),
        ]
        self._forward(query, route)

    def _forward(self, query: _Query, route: list[_Hop]) -> None:
        if not route:
            query.answered = True
            if self._events.now - query.asked_s < ON_TIME_S:
                self._on_time += 1
            return
        hop, *rest = route

        def on_decided(fates: dict[str, float]) -> None:
            arrival_s = fates[hop.receiver]
            if arrival_s >= 0:
                self._events.at(arrival_s + hop.pause_s, self._forward, query, rest)

        self._channel.send(hop.sender, hop.receiver, hop.size_bytes, data=True, decided=on_decided)


@cache
def _channel(*, testbed_stack: bool) -> Channel:
    text = SPEC + TESTBED_STACK if testbed_stack else SPEC
    (channel,) = build_topology(parse_spec(text)).network.channels
    return channel


def _packet_bytes(frames_bytes: tuple[int, ...]) -> int:
    """The packet for which the profile sends as many frames, with the same airtime."""
    return sum(size + PHY_BYTES - PROFILE.overhead_bytes for size in frames_bytes)


def on_time_ratio(case: Case, *, testbed_stack: bool, runs: int = 50) -> float:
    return sum(_Testbed(case, seed, testbed_stack=testbed_stack).run() for seed in range(runs)) / runs


def row(case: Case) -> str:
    """The case's line in docs/design/validation.md."""
    frames = f"{len(case.request_bytes)} + {len(case.response_bytes)}"
    cells = [case.name, frames, f"{100 * case.measured_ratio:.1f}"]
    for testbed_stack in (False, True):
        ratio = on_time_ratio(case, testbed_stack=testbed_stack)
        error = 100 * (ratio - case.measured_ratio)
        cell = f"{100 * ratio:.1f} ({error:+.1f})"
        cells.append(f"**{cell}**" if abs(error) > 10 else cell)
    return f"| {' | '.join(cells)} |"


def main() -> None:
    print("| Case | Frames | Measured, % | Default | With both keys |\n|---|---|---|---|---|")
    for case in (*STUDIED, *HELD_OUT):
        print(row(case), flush=True)


if __name__ == "__main__":
    main()
