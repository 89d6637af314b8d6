"""Link verification passes correct links, fails faulty ones, and reports what it cannot measure."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from itertools import combinations, pairwise
from math import inf
from pathlib import Path

import msgspec
import pytest

from tests.underlay.emulation.ether.ether_rig import rig
from tests.underlay.emulation.ether.running import line, radio, running
from tests.underlay.emulation.verify.samples import LAG, LEDGER, decided, observed, one_stream
from underlay.emulation.ether import loop
from underlay.emulation.ether.hops import PortTotals
from underlay.emulation.ether.lag import LagSummary
from underlay.emulation.ether.messages import FrameOutcome, Totals
from underlay.emulation.verify import probes, verification
from underlay.emulation.verify.probe_checks import (
    RATE_WINDOW_S,
    DirectionCheck,
    check_probes,
)
from underlay.emulation.verify.probes import FRAMES_FOR_DELAY, Observations, key, plan_streams
from underlay.emulation.verify.verification import LinkVerification, verify_links, verify_run
from underlay.kernel.rtnetlink import LinkState
from underlay.links.link import LOST, QUEUE_FULL, LinkModel, LinkSpec
from underlay.network import Channel, Device, Network, link_rng

pytestmark = pytest.mark.linux

LORA = LinkSpec(rate_kbps=0.293, delay_ms=10.0, loss_ratio=0.07, mtu_bytes=51, overhead_bytes=13)
LTE = LinkSpec(rate_kbps=10_000.0, delay_ms=25.0, jitter_ms=10.0, loss_ratio=0.002)
RADIO = LinkSpec(
    rate_kbps=120.0, delay_ms=6.0, jitter_ms=2.0, loss_ratio=0.01, mtu_bytes=127, overhead_bytes=25
)

# ----------------------------------------------------------------------------------------------- on real TAPs


@pytest.fixture
def steady(monkeypatch: pytest.MonkeyPatch) -> Callable[[], bool]:
    """Says whether the last probing kept its schedule. A stalled prober cannot measure a rate."""
    results = []

    def probe(points, streams, *more):
        seen = probes.probe(points, streams, *more)
        on_schedule = all(
            len(sent_s) == stream.frames
            and sent_s[-1] - sent_s[0] > probes.WINDOW_S - 0.1
            and max(b - a for a, b in pairwise(sent_s)) < stream.interval_s + 0.05
            for stream, sent_s in zip(streams, seen.sent_s, strict=True)
        )
        results.append(on_schedule and abs(seen.clock_step_s) < 100e-6)
        return seen

    monkeypatch.setattr(verification, "probe", probe)
    monkeypatch.setattr(probes, "_DRAIN_TIMEOUT_S", 60.0)
    return lambda: results[-1]


@pytest.mark.emulation
def test_correct_links_are_valid_and_probing_does_not_affect_the_run(tmp_path: Path, steady) -> None:
    """Slow, fast, lossy and unlimited links and a channel are probed together."""
    network = line(LORA, LTE, LinkSpec(delay_ms=10.0), LinkSpec(opportunities_ms=(5.0, 20.0, 50.0)))
    air = Channel("air", RADIO, (("a", "b"), ("a", "c")))
    network = msgspec.structs.replace(network, channels=(air,))
    with running(network, tmp_path) as run:
        verdict = verify_links(run.ether, run.rig.network, run.rig.points())
        run.start()
        run.sent = sum(port.read for port in run.ether.totals().ports)  # the probes
        for number in range(200):
            run.send("b", "c", number.to_bytes(1))
        seen = {payload[0] for payload in run.received("c")}
        after = verify_run(run.ether.stop(), run.rig.kernels())
    assert verdict.delay_error_ms_p99 is not None
    undisturbed = steady() and not verdict.late
    assert (verdict.validity, verdict.reason) == ("valid", "") or not undisturbed
    for check in verdict.directions:
        assert check.lost_observed == check.lost_decided, check
    assert {(check.source, check.target) for check in verdict.directions if check.medium == "air"} == {
        ("a", "b"),
        ("b", "a"),
        ("a", "c"),
        ("c", "a"),
    }
    slow, fast, unlimited = (only(verdict, medium, medium[0]) for medium in ("a-b", "b-c", "c-d"))
    assert slow.time_scale > 10.0
    assert slow.lost_observed > 0
    assert fast.rate_scale < 1.0 == fast.time_scale
    assert unlimited.rate_kbps_asked is None
    if undisturbed:
        assert slow.rate_kbps_achieved == pytest.approx(0.293, rel=0.05)
        assert fast.rate_kbps_achieved == pytest.approx(10_000.0, rel=0.05)
    assert {count.status for count in after.directions} == {"ok"}
    assert after.validity == "valid" or after.late
    link = network.links[1]
    model = LinkModel(link.forward, link_rng(5, link, "b"))
    passed = {number for number in range(200) if model.arrival_of(float(number), 29) != LOST}
    assert seen == passed
    assert sum(record["frames"] for record in run.records("link-usage")) == 200


@pytest.mark.emulation
@pytest.mark.parametrize(
    ("lie", "accusation"),
    [
        pytest.param("late", "delay error", id="a link that adds 5 ms"),
        pytest.param("sometimes late", "delay error", id="a link that adds 5 ms to one frame in 25"),
        pytest.param("drops", "are missing", id="a link that drops one frame in 100 by itself"),
        pytest.param("slow", "rate ", id="a link that carries 10 percent less than asked"),
    ],
)
@pytest.mark.slow
def test_a_faulty_link_is_invalid(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lie: str, accusation: str, steady
) -> None:
    """The direction either departs from its model's decisions, or has a model that differs from the spec."""
    network = line(LinkSpec(rate_kbps=500.0, delay_ms=5.0), LinkSpec(delay_ms=5.0))
    with rig(network) as built:
        victim = built.port("a-b", "b")[0].fd
    monkeypatch.setattr(loop, "write", lying_write(victim, lie))
    if lie == "slow":
        honest_rate = LinkModel._use

        def use(model: LinkModel, spec: LinkSpec, rng: object) -> None:
            slower = msgspec.structs.replace(spec, rate_kbps=spec.rate_kbps * 0.9)
            honest_rate(model, slower, rng)  # type: ignore[arg-type]

        monkeypatch.setattr(LinkModel, "_use", use)
    with running(network, tmp_path) as run:
        assert run.rig.port("a-b", "b")[0].fd == victim
        verdict = verify_links(run.ether, network, run.rig.points())
    accused = only(verdict, "a-b", "a")
    assert verdict.validity != "valid"
    if steady():
        assert verdict.validity == accused.status == "invalid"
        assert accusation in accused.reason


def lying_write(victim: int, lie: str) -> Callable[[int, bytes], int]:
    """Replaces `os.write`, and sometimes mishandles a frame for one TAP. Other TAPs wait only briefly."""
    held: list[tuple[float, bytes]] = []
    frames = 0

    def write(fd: int, frame: bytes) -> int:
        nonlocal frames
        while held and held[0][0] <= time.monotonic():
            os.write(victim, held.pop(0)[1])
        if fd != victim:
            return os.write(fd, frame)
        frames += 1
        if lie == "late" or (lie == "sometimes late" and frames % 25 == 0):
            held.append((time.monotonic() + 0.005, frame))
        elif lie != "drops" or frames % 100:
            os.write(fd, frame)
        return len(frame)

    return write


@pytest.mark.emulation
def test_frames_that_the_kernel_counted_otherwise_make_a_run_invalid(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An ether that loses frames without saying so is found out by the kernels' counters."""
    written = 0

    def forgetful(fd: int, frame: bytes) -> int:
        nonlocal written
        written += 1
        return os.write(fd, frame) if written % 50 else len(frame)

    monkeypatch.setattr(loop, "write", forgetful)
    with running(line(LinkSpec()), tmp_path) as run:
        run.start()
        for _ in range(200):
            run.send("a", "b", b"x")
        run.received("b")
        verdict = verify_run(run.ether.stop(), run.rig.kernels())
    assert verdict.validity == "invalid"
    assert "b received 196 frames, the ether wrote 200" in verdict.reason


# --------------------------------------------------------------------------------------- plans and judgements


@pytest.mark.parametrize(
    "spec",
    [
        pytest.param(LinkSpec(), id="unlimited"),
        pytest.param(LORA, id="LoRa SF12"),
        pytest.param(LTE, id="LTE"),
        pytest.param(LinkSpec(rate_kbps=1e6), id="a gigabit"),
        pytest.param(LinkSpec(rate_kbps=26.0, delay_ms=800.0, jitter_ms=500.0), id="NB-IoT"),
        pytest.param(LinkSpec(delay_ms=60_000.0), id="a minute's delay"),
        pytest.param(LinkSpec(rate_kbps=5_000.0, delay_ms=60_000.0), id="a minute's delay at 5 Mbit/s"),
        pytest.param(LinkSpec(rate_kbps=50.0, loss_ratio=0.2), id="a fifth lost"),
    ],
)
@pytest.mark.parametrize("links", [1, 100, 300])
def test_probes_suffice_for_a_measurement_and_fit_the_budget(spec: LinkSpec, links: int) -> None:
    """For any spec, each direction sends enough probes in under 15 s, and their total rate is bounded."""
    names = ["hub", *(f"c{number}" for number in range(links))]
    edges = line(spec).links[0]
    network = Network(
        tuple(Device(name) for name in names),
        tuple(msgspec.structs.replace(edges, a="hub", b=name) for name in names[1:]),
    )
    streams = plan_streams(network)
    assert len(streams) == 2 * links
    assert sum(1.0 / stream.interval_s for stream in streams) < 11_000
    for stream in streams:
        assert stream.frames * (1.0 - spec.loss_ratio) >= FRAMES_FOR_DELAY
        assert stream.frames * stream.interval_s > RATE_WINDOW_S
        assert stream.longest_s < 13.5
        assert stream.time_scale >= 1.0 >= stream.rate_scale
        if spec.rate_kbps < inf:
            assert 0.9 < stream.probe_spec.airtime_s(stream.size_bytes) / stream.interval_s < 1.1


@pytest.mark.parametrize(
    ("outcomes", "seen", "status", "reason"),
    [
        pytest.param(decided(200), observed(200), "ok", "", id="as decided"),
        pytest.param(decided(200, 9), observed(200, missing=9), "ok", "", id="losses as decided"),
        pytest.param(
            decided(200, 9, QUEUE_FULL),
            observed(200, missing=9),
            "ok",
            "",
            id="drops of a full queue as decided",
        ),
        pytest.param(
            decided(200),
            observed(200, missing=1),
            "invalid",
            "1 frames are missing",
            id="one frame more is missing",
        ),
        pytest.param(
            decided(200, 1), observed(200), "invalid", "1 frames arrived that", id="a dropped frame arrives"
        ),
        pytest.param(
            decided(150),
            observed(200),
            "invalid",
            "50 probes never reached",
            id="the ether did not see them all",
        ),
        pytest.param(decided(200), observed(200, late_s=0.0011), "invalid", "p99 1.1 ms", id="1.1 ms late"),
        pytest.param(decided(200), observed(200, late_s=-0.002), "invalid", "p99 2.0 ms", id="2 ms early"),
        pytest.param(decided(200), observed(200, late_s=0.0009), "ok", "", id="0.9 ms late"),
        pytest.param(decided(99), observed(99), "not verified", "99 frames are too few", id="99 frames"),
        pytest.param(
            decided(99, 1), observed(99), "invalid", "arrived that", id="few frames suffice to find a lie"
        ),
        pytest.param(
            decided(200),
            observed(200, clock_step_s=0.5),
            "not verified",
            "clock",
            id="the clock was set meanwhile",
        ),
        pytest.param(
            decided(200),
            observed(200, missing=1, drops=1),
            "not verified",
            "prober itself missed 1",
            id="the prober lost a frame itself",
        ),
    ],
)
def test_a_direction_is_judged_frame_by_frame(
    outcomes: list[FrameOutcome], seen: Observations, status: str, reason: str
) -> None:
    """What the kernel saw against what the model decided."""
    (check,), _ = check_probes([one_stream(len(seen.sent_s[0]))], outcomes, seen)
    assert check.status == status
    assert reason in check.reason
    assert bool(check.reason) == (status != "ok")


@pytest.mark.parametrize(
    ("late", "accused"),
    [
        pytest.param("abc", [], id="all three: the ether stood still"),
        pytest.param("a", ["a"], id="one alone"),
        pytest.param("ab", ["a", "b"], id="two, while the third was in time"),
    ],
)
def test_a_link_is_not_blamed_for_a_stall_of_the_ether(late: str, accused: list[str]) -> None:
    """Three links, 200 probes each; five probes of some of them come 5 ms late, all at one moment."""
    names = "abc"
    network = Network(
        tuple(Device(name) for name in ("hub", *names)),
        tuple(msgspec.structs.replace(line(LinkSpec()).links[0], a=name, b="hub") for name in names),
    )
    streams = [stream for stream in plan_streams(network) if stream.source in names]
    outcomes, sent_s, received_s = [], [], []
    for place, stream in enumerate(streams):
        due_s = [number * 0.001 + place * 0.0002 for number in range(200)]
        stood_still = stream.source in late
        outcomes += [
            FrameOutcome(stream.medium, stream.source, "hub", key(place, number), 46, at_s, at_s)
            for number, at_s in enumerate(due_s)
        ]
        sent_s.append(due_s)
        received_s.append(
            {
                (number, "hub"): max(at_s, 0.1055) if stood_still and 0.1 <= at_s < 0.1055 else at_s
                for number, at_s in enumerate(due_s)
            }
        )
    checks, error_ms = check_probes(streams, outcomes, Observations(sent_s, received_s, 0.0, 0))
    assert [check.source for check in checks if check.status == "invalid"] == accused
    assert error_ms is not None
    assert (error_ms > 1.0) == (len(late) > 1)  # five late probes of 600 are less than one in a hundred


def kernel(sent: int, received: int, queue_dropped: int = 0) -> LinkState:
    return LinkState(1, "e0", True, "", received, sent, queue_dropped)


@pytest.mark.parametrize(
    ("a", "b", "lag", "validity", "reason"),
    [
        pytest.param(kernel(120, 0), kernel(0, 109), LAG, "valid", "", id="all accounted for"),
        pytest.param(
            kernel(121, 0),
            kernel(0, 109),
            LAG,
            "invalid",
            "a sent 121 frames, the ether read 120",
            id="one not read",
        ),
        pytest.param(
            kernel(120, 0),
            kernel(0, 108),
            LAG,
            "invalid",
            "b received 108 frames",
            id="one written for nobody",
        ),
        pytest.param(
            kernel(120, 0, 2), kernel(0, 109), LAG, "invalid", "queue full", id="two dropped before the ether"
        ),
        pytest.param(
            kernel(120, 0),
            kernel(0, 109),
            msgspec.structs.replace(LAG, p99_ms=1.2),
            "invalid",
            "lag p99 1.20 ms",
            id="an ether that is late",
        ),
        pytest.param(
            kernel(120, 0),
            kernel(0, 109),
            msgspec.structs.replace(LAG, frames=50),
            "not verified",
            "50 frames are too few",
            id="too few frames",
        ),
    ],
)
def test_a_run_is_judged_by_the_kernels_own_counters(
    a: LinkState, b: LinkState, lag: LagSummary, validity: str, reason: str
) -> None:
    """The ether's ledger against what the kernels counted."""
    ports = [PortTotals("a-b", "a", read=120, written=0), PortTotals("a-b", "b", read=0, written=109)]
    verdict = verify_run(Totals([LEDGER], ports, lag, 0.1), {("a-b", "a"): a, ("a-b", "b"): b})
    assert verdict.validity == validity
    assert reason in verdict.reason


def test_a_channel_is_probed_by_its_members_together() -> None:
    """Together they saturate it. Each pair of sender and hearer is a direction."""
    streams = plan_streams(radio(RADIO))
    assert [(stream.source, stream.targets) for stream in streams] == [
        ("a", ("b",)),
        ("b", ("a", "c")),
        ("c", ("b",)),
    ]
    load = sum(stream.probe_spec.airtime_s(stream.size_bytes) / stream.interval_s for stream in streams)
    assert 1.0 < load < 1.05


def only(found: LinkVerification, medium: str, source: str) -> DirectionCheck:
    (check,) = (
        direction
        for direction in found.directions
        if (direction.medium, direction.source) == (medium, source)
    )
    return check


def test_the_probe_budget_counts_every_hearer_of_a_channel() -> None:
    names = [f"d{n}" for n in range(50)]
    channel = Channel("air", LTE, tuple(combinations(names, 2)))
    streams = plan_streams(Network(tuple(map(Device, names)), channels=(channel,)))
    assert sum(len(stream.targets) / stream.interval_s for stream in streams) < 11_500
