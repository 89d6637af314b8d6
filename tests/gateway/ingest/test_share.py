"""Load sharing and failover between gateways that all receive every observation."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

import pytest

from edge.observation import Observation, ObservationId, Observed
from edge.sink import UNREADABLE, Busy, Kept, Unreadable
from gateway.ingest.precedence import FailureDetector, preference, shard_of
from gateway.ingest.share import GAPS_MAX, NODE, KeptBy, Share, ShareConfig, split_report
from gateway.messages import NODE as GATEWAY
from underlay.faults import AnyFault, Crash, LinkDown, LinkUp, Restart
from underlay.links.link import LinkSpec
from underlay.messages import MESSAGE_BYTES_MAX, Message, Protocol
from underlay.node import Address, Context, Node, Timer, address
from underlay.simulation.scenario import plan_of
from underlay.simulation.world import World

SINKS = ("sink", "sink2")
CONFIG = ShareConfig(SINKS, shards=2, beat_s=0.5, timeout_s=2.0, hold_s=5.0)
WIRE = LinkSpec(rate_kbps=100_000.0, delay_ms=1.0)
CAM = next(f"cam{n}" for n in range(9) if preference(shard_of(f"cam{n}", 2), SINKS)[0] == "sink")
"""A device whose shard belongs to the gateway `sink` while both gateways are up."""
END_S = 40.0

Fed = dict[float, Iterable[int]]
"""When a dissemination brings which numbers of CAM."""


class Dissemination(Node):
    """Brings observations to a gateway, and remembers when each was said to be kept."""

    protocol = Protocol("dissemination")

    def __init__(self, fed: Fed, payload: bytes = b"") -> None:
        self._fed = fed
        self._payload = payload
        self.kept: dict[int, float] = {}
        self.unreadable = 0

    def on_start(self, ctx: Context) -> None:
        for at_s in self._fed:
            if at_s >= ctx.now:
                ctx.set_timer(at_s, at_s - ctx.now)
        keeper = address(ctx.device, NODE)
        for name in ("#1", ""):  # the second expects no answer
            ctx.send(keeper, Unreadable("dissemination", "somebody", "it is no observation", b"?", name))

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if isinstance(timer, float):
            numbers = self._fed[timer]
        else:
            assert isinstance(timer, tuple)
            numbers = timer[1:]
        for number in numbers:
            id_ = ObservationId(CAM, number)
            seen = Observation(id_, "temperature", float(number), 0.0, self._payload)
            ctx.send(address(ctx.device, NODE), Observed(seen))

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Kept(id) if id.startswith(UNREADABLE):
                self.unreadable += 1
            case Kept(id):
                self.kept.setdefault(ObservationId.parse(id).sequence, ctx.now)
            case Busy(id, retry_after_s):
                ctx.set_timer(("again", ObservationId.parse(id).sequence), retry_after_s)


class Gateway(Node):
    """Keeps what it is handed, or is too full to until some time."""

    protocol = Protocol("gateway")

    def __init__(self, full_until_s: float = 0.0) -> None:
        self._full_until_s = full_until_s
        self.kept: dict[int, float] = {}

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Unreadable(id=id):
                ctx.send(sender, Kept(id))
            case Observed(observation) if ctx.now < self._full_until_s:
                ctx.send(sender, Busy(str(observation.id), 0.5))
            case Observed(observation):
                self.kept.setdefault(observation.id.sequence, ctx.now)
                ctx.send(sender, Kept(str(observation.id)))


class Run:
    """Two gateways, and what came to each when."""

    def __init__(
        self,
        first: Fed,
        second: Fed,
        *faults: tuple[float, AnyFault],
        config: ShareConfig = CONFIG,
        full_until_s: float = 0.0,
        payload: bytes = b"",
        lie: KeptBy | None = None,
    ) -> None:
        nodes: dict[str, dict[str, Callable[[], Node]]] = {}
        for sink, fed in zip(SINKS, (first, second), strict=True):
            nodes[sink] = {
                NODE: partial(Share, config),
                GATEWAY: partial(Gateway, full_until_s if sink == "sink" else 0.0),
                "dissemination": partial(Dissemination, fed, payload),
            }
        self.world = World(plan_of(nodes, [(*SINKS, WIRE)], faults=faults, route_convergence_s=None))
        if lie is not None:
            self.world.run_until(2.0)
            for stranger in ("caller:1", "cam1/share"):
                self.world.inject(f"sink2/{NODE}", lie, stranger)
        self.world.run_until(END_S)
        self.world.finish()

    def kept_at(self, sink: str) -> dict[int, float]:
        node = self.world.node(f"{sink}/{GATEWAY}")
        assert isinstance(node, Gateway)
        return node.kept

    def told_at(self, sink: str) -> dict[int, float]:
        node = self.world.node(f"{sink}/dissemination")
        assert isinstance(node, Dissemination)
        return node.kept


def test_the_owner_keeps_an_observation_and_reports_it() -> None:
    numbers = range(50)
    run = Run({1.0: numbers}, {1.0: numbers})
    assert list(run.kept_at("sink")) == list(numbers)
    assert run.kept_at("sink2") == {}
    assert list(run.told_at("sink2")) == list(numbers)
    assert max(run.told_at("sink2").values()) <= 1.0 + 2 * CONFIG.beat_s


def test_what_was_kept_before_it_came_is_acknowledged_at_once() -> None:
    run = Run({1.0: [1]}, {4.0: [1]})
    assert run.kept_at("sink2") == {}
    assert run.told_at("sink2")[1] == pytest.approx(4.0)


def test_what_does_not_reach_the_other_is_kept_after_a_while_and_nothing_else() -> None:
    """The other goes on telling of what did reach it."""
    run = Run({1.0: [1], 3.0: [3]}, {1.0: [1, 2, 3]})
    assert list(run.kept_at("sink")) == [1, 3]
    assert list(run.kept_at("sink2")) == [2]
    assert 1.0 + CONFIG.hold_s <= run.kept_at("sink2")[2] <= 1.0 + CONFIG.hold_s + CONFIG.beat_s


def test_reports_from_non_peers_are_ignored() -> None:
    assert list(Run({}, {1.0: [1]}, lie=KeptBy({CAM: (0, 9)})).kept_at("sink2")) == [1]


def test_a_briefly_full_gateway_gets_a_retry() -> None:
    run = Run({1.0: [1, 2]}, {1.0: [1, 2]}, full_until_s=3.0)
    assert list(run.kept_at("sink")) == [1, 2]
    assert run.kept_at("sink2") == {}
    assert set(run.told_at("sink")) == set(run.told_at("sink2")) == {1, 2}


def test_a_peer_takes_over_from_a_gateway_that_stays_full() -> None:
    run = Run({1.0: [1, 2]}, {1.0: [1, 2]}, full_until_s=END_S)
    assert run.kept_at("sink") == {}
    assert list(run.kept_at("sink2")) == [1, 2]
    assert set(run.told_at("sink")) == {1, 2}


def test_unreadable_input_is_forwarded_and_acknowledged() -> None:
    for sink in SINKS:
        node = Run({}, {}).world.node(f"{sink}/dissemination")
        assert isinstance(node, Dissemination)
        assert node.unreadable == 1


def test_second_gateway_takes_over_in_order_within_the_timeout() -> None:
    """`sink` crashes at 5.1 s. `sink2` keeps each later reading within the timeout and two heartbeats."""
    fed: Fed = {1.0 + 0.25 * n: [n] for n in range(40)}
    run = Run(fed, fed, (5.1, Crash("sink")))
    kept = run.kept_at("sink2")
    delays_s = [kept[n] - (1.0 + 0.25 * n) for n in range(18, 40)]
    assert list(kept) == sorted(kept)
    assert max(delays_s) <= CONFIG.timeout_s + 2 * CONFIG.beat_s < CONFIG.hold_s
    assert set(run.told_at("sink2")) == set(range(40))


def test_a_lost_report_only_causes_a_duplicate() -> None:
    """It keeps, dies before it can say so, and is back before anybody misses it."""
    run = Run({1.1: [1]}, {1.1: [1]}, (1.2, Crash("sink")), (1.6, Restart("sink")))
    assert list(run.kept_at("sink2")) == [1]
    assert list(run.told_at("sink2")) == [1]


def test_one_that_starts_again_is_told_what_was_kept_meanwhile() -> None:
    run = Run({20.0: range(10)}, {6.0: range(10)}, (2.0, Crash("sink")), (15.0, Restart("sink")))
    assert list(run.kept_at("sink2")) == list(range(10))
    assert run.kept_at("sink") == {}
    assert max(run.told_at("sink").values()) == pytest.approx(20.0)


def test_partitioned_gateways_both_keep_observations() -> None:
    fed: Fed = {10.0: range(5)}
    run = Run(fed, fed, (5.0, LinkDown(*SINKS)), (15.0, LinkUp(*SINKS)))
    assert list(run.kept_at("sink")) == list(run.kept_at("sink2")) == list(range(5))


def test_memory_is_bounded_and_the_oldest_is_kept_here_instead() -> None:
    config = ShareConfig(SINKS, shards=2, memory_bytes=20_000, hold_s=1000.0)
    run = Run({}, {1.0: range(10)}, config=config, payload=bytes(3000))
    assert list(run.kept_at("sink2")) == [0, 1, 2, 3, 4]


def test_what_is_forgotten_beyond_so_many_gaps_is_kept_again_and_never_taken_as_kept() -> None:
    """Of a device whose every second number comes late."""
    early, late = range(0, 2 * (GAPS_MAX + 50), 2), range(1, 2 * (GAPS_MAX + 50), 2)
    run = Run({1.0: early}, {1.0: early, 3.0: late})
    forgotten = [number for number in early if number < 2 * 49]
    assert list(run.kept_at("sink2")) == [*forgotten, *late]


def test_large_reports_are_split() -> None:
    kept = {f"{'x' * 50}cam{n}": tuple(10**9 + m for m in range(2 * (n % GAPS_MAX))) for n in range(3000)}
    parts = list(split_report(kept))
    assert len(parts) > 1
    assert {device: bounds for part in parts for device, bounds in part.items()} == kept
    assert max(Share.protocol.size(KeptBy(part)) for part in parts) <= MESSAGE_BYTES_MAX


def test_the_failure_detector_times_out() -> None:
    heard = FailureDetector(timeout_s=2.0)
    assert heard.silent((), 0.0)
    assert heard.silent(("a",), 0.0), "of whom nothing is known"
    heard.reset(("a", "b"), 0.0)
    heard.heartbeat("b", 1.0)
    assert [heard.silent(("a", "b"), now) for now in (1.9, 2.0, 2.9, 3.0)] == [False, False, False, True]
    assert heard.silent(("a",), 2.0)
