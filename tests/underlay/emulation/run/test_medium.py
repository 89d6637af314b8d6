"""Link faults, applied to a fake link emulator."""

from __future__ import annotations

from random import Random

import pytest

from tests.underlay.emulation.lab import WIRE, channel, line
from tests.underlay.emulation.run.fake_medium import medium_of
from underlay.emulation.run.medium import hop_counts
from underlay.errors import InputError
from underlay.faults import AnyFault, Crash, Degrade, Heal, LinkDown, LinkUp, OneWayCut, Partition, Restart
from underlay.links.link import LinkSpec
from underlay.network import Device, Link, Network
from underlay.paths.routes import path, shortest_paths

pytestmark = pytest.mark.linux

BOTH = {("a", "b"), ("b", "a")}


@pytest.mark.parametrize(
    ("faults", "closed"),
    [
        ([LinkDown("a", "b")], BOTH),
        ([LinkDown("a", "b"), LinkUp("b", "a")], set()),
        ([OneWayCut("a", "b")], {("a", "b")}),
        ([OneWayCut("a", "b"), LinkDown("a", "b"), LinkUp("a", "b")], set()),
        ([Partition((("a",),))], BOTH),
        ([Partition((("a",),)), Partition((("a", "b"),))], BOTH | {("b", "c"), ("c", "b")}),
        ([Partition((("a",),)), LinkDown("b", "c"), Heal()], set()),
    ],
    ids=[
        "a link down passes nothing either way",
        "up again, named from the other end",
        "one way",
        "up undoes everything on the link",
        "a group against the rest",
        "two partitions add up",
        "heal undoes everything",
    ],
)
def test_what_faults_leave_closed(faults: list[AnyFault], closed: set[tuple[str, str]]) -> None:
    apply, notes = medium_of(line("abc"))
    for fault in faults:
        assert apply(fault)
    assert notes.closed == closed


def test_a_crash_keeps_links_cut_until_the_restart() -> None:
    apply, notes = medium_of(line("abc"))
    apply(LinkDown("a", "b"))
    apply(Crash("b"))
    assert notes.closed == BOTH | {("b", "c"), ("c", "b")}
    apply(Heal())
    assert notes.closed == BOTH | {("b", "c"), ("c", "b")}
    apply(Restart("b"))
    assert notes.closed == set()


def test_a_degraded_link_changes_both_ways_and_comes_back() -> None:
    apply, notes = medium_of(line("ab"))
    assert not apply(Degrade("a", "b", {"loss_ratio": 0.5}))
    assert {spec.loss_ratio for spec in notes.specs.values()} == {0.5}
    assert set(notes.specs) == {("a-b", "a", "b"), ("a-b", "b", "a")}
    apply(Degrade("b", "a", {}))
    assert set(notes.specs.values()) == {WIRE}


def test_a_pair_on_a_channel_degrades_without_the_others() -> None:
    apply, notes = medium_of(channel("abc"))
    apply(Degrade("a", "c", {"loss_ratio": 0.5}))
    assert set(notes.specs) == {("air", "a", "c"), ("air", "c", "a")}


@pytest.mark.parametrize(
    ("fault", "problem"),
    [
        (Crash("cc"), "there is no device 'cc' (choose one of a, b, c)"),
        (LinkDown("a", "c"), "a and c are not neighbours"),
        (Partition((("a", "x"),)), "there is no device 'x' (choose one of a, b, c)"),
        (Degrade("a", "b", {"loss_ratio": 7.0}), "changes: loss_ratio = 7.0 is outside 0.0..1.0"),
    ],
)
def test_faults_by_hand_are_checked_before_anything_happens(fault: AnyFault, problem: str) -> None:
    apply, notes = medium_of(line("abc"))
    with pytest.raises(InputError) as caught:
        apply(fault)
    assert str(caught.value) == problem
    assert notes.closed == set()


@pytest.mark.sweep(20)
def test_hops_are_those_of_the_paths_that_routes_take(seed: int) -> None:
    rng = Random(seed)
    names = [f"n{i}" for i in range(12)]
    pairs = sorted({tuple(sorted(rng.sample(names, 2))) for _ in range(18)})
    specs = [LinkSpec(delay_ms=rng.choice([1, 2, 5])) for _ in pairs]
    links = tuple(Link(a, b, spec, spec) for (a, b), spec in zip(pairs, specs, strict=True))
    routes = shortest_paths(Network(tuple(map(Device, names)), links), down=names[:1])
    counts = hop_counts(routes)
    for source in routes:
        for destination in names:
            way = path(routes, source, destination)
            if source != destination:
                assert counts[source].get(destination) == (len(way) - 1 if way else None)
