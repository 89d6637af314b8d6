"""Duplicated, reordered and corrupted frames, as their receivers see them on both fabrics."""

from collections import Counter
from math import inf

import msgspec
import pytest

from tests.underlay.emulation.lab import EVERYBODY, Answer, Caller, channel, line, plan
from tests.underlay.emulation.run.live import both_fabrics, emulated, simulated
from tests.underlay.simulation.actors import Actor, Letter, Note, actor, heard, says
from underlay.emulation.netem.emulator import check_supported
from underlay.errors import InputError
from underlay.faults import CorruptFrames, Crash, DuplicateFrames, ReorderFrames, Restart, inverse_of
from underlay.simulation import World
from underlay.simulation.scenario import plan_of

KINDS = (DuplicateFrames, ReorderFrames, CorruptFrames)


class SecondStart(Caller):
    """Calls b only after a restart, so that the test can set faults before the first frame."""

    def __init__(self):
        super().__init__("b/echo", period_s=0.02)

    def on_start(self, ctx):
        if ctx.store.get(b"started"):
            super().on_start(ctx)
        ctx.store.put(b"started", b"1")
        ctx.when_durable(Answer(0))


@both_fabrics
def test_each_kind_happens_on_a_link_and_a_channel_and_is_undone(fabric, tmp_path):
    """a reaches b by a link, and c and d by a channel. No fault concerns d."""
    network = msgspec.structs.replace(line("abcd"), links=line("ab").links, channels=channel("acd").channels)
    with fabric(plan(network, {"a": lambda: Caller(EVERYBODY, period_s=0.02)}, inf), tmp_path) as live:
        expected = {}
        for kind, copies in ((DuplicateFrames, 2), (CorruptFrames, 0)):
            for ratio, count in ((1.0, copies), (0.0, 1)):
                for target in "bc":
                    live.apply(kind("a", target, ratio))
                expected |= dict.fromkeys(live.next_delivered("a", "d"), count)
                live.next_delivered("a", "d")  # The ether has read the link's copies too.
        for target in "bc":
            fault = ReorderFrames("a", target, 0.5, 200.0)
            live.apply(fault)
            live.until(lambda at=target: (numbers := live.numbers("Datagram", at)) != sorted(numbers))
            live.apply(inverse_of(fault))
            after = live.next_delivered("a", target)
            numbers = live.numbers("Datagram", target)
            assert [n for n in numbers if n in after] == sorted(after)
            assert {n: numbers.count(n) for n in expected} == expected
        spared = live.numbers("Datagram", "d")
        assert spared == list(range(1, len(spared) + 1))


@pytest.mark.emulation
def test_a_seed_hits_the_same_frames_on_both_fabrics(tmp_path):
    arrivals = []
    for fabric in (simulated, emulated):
        with fabric(plan(line("ab"), {"a": SecondStart}, inf), tmp_path) as live:
            live.wait(what="Answer", device="a")
            for verb in (
                Crash("a"),
                DuplicateFrames("a", "b", 0.3),
                CorruptFrames("a", "b", 0.3),
                Restart("a"),
            ):
                live.apply(verb)
            live.until(lambda: max(live.numbers("Datagram", "b"), default=0) > 30)
            arrivals.append([n for n in live.numbers("Datagram", "b") if n <= 30])
    assert arrivals[0] == arrivals[1]
    assert {arrivals[0].count(n) for n in range(1, 31)} == {0, 1, 2}


def routed(script, *faults):
    devices = {"a": {"x": lambda: Actor(script)}, "b": {"x": Actor}, "c": {"x": Actor}}
    world = World(plan_of(devices, [("a", "b"), ("b", "c")], faults=[(0.0, fault) for fault in faults]))
    world.run_until(300.0)
    return world


@pytest.mark.parametrize("peer", ["b/x", "c/x"])
def test_a_fragmented_datagram_arrives_once_and_needs_all_fragments(peer):
    script = {1 + n / 10: says(peer, Note(f"{n:4000}")) for n in range(1000)}
    world = routed(script, DuplicateFrames("a", "b", 1.0), CorruptFrames("a", "b", 0.2))
    copies = Counter(heard(world, peer))
    assert set(copies.values()) == {1}
    assert len(copies) == pytest.approx(1000 * 0.8**3, abs=50)


def test_a_stream_hides_all_three():
    script = {1 + n / 10: says("c/x", Letter(n, bytes(3000))) for n in range(200)}
    world = routed(script, *(kind("b", "c", 0.1) for kind in KINDS))
    assert [letter.number for *_, letter in actor(world, "c/x").heard] == list(range(200))


def test_netem_refuses_them():
    with pytest.raises(InputError, match="only the ether"):
        check_supported(plan(line("ab"), {}, 1.0, faults=((0.0, CorruptFrames("a", "b", 0.1)),)))
