"""Checks NetworkState and both fabrics against a reference model, under random overlapping faults."""

from random import Random

import msgspec
import pytest

from tests.underlay.emulation.run.fake_medium import medium_of
from underlay.faults import (
    AnyFault,
    Crash,
    Degrade,
    FailDisk,
    Heal,
    LinkDown,
    LinkUp,
    OneWayCut,
    Partition,
    Pause,
    Restart,
    Resume,
    SlowDisk,
    TimedFault,
    inverse_of,
)
from underlay.faults.state import NetworkState
from underlay.links.link import LinkSpec
from underlay.network import Channel
from underlay.node import Node
from underlay.simulation import World, plan_of

pytestmark = pytest.mark.linux

WIRE = LinkSpec(delay_ms=10.0)
DEVICES = "abcd"
PLAN = plan_of(
    {name: {"x": Node} for name in DEVICES},
    [("a", "b"), ("b", "c")],
    link=WIRE,
    channels=[Channel("air", WIRE, (("c", "d"), ("a", "d")))],
)
HOPS = [hop for a, b in PLAN.network.edges() for hop in ((a, b), (b, a))]


class Model:
    """Answers each question from the whole history of verbs. A fault's number is its place, from 1."""

    def __init__(self):
        self.history = []

    def holding(self, causes, cleared_by):
        active = {}
        for number, (fault, ends) in enumerate(self.history, 1):
            if ends:
                active.pop(ends, None)
            elif fault in cleared_by:
                active = {}
            elif causes(fault):
                active[number] = fault
        return list(active.values())

    def device(self, name):
        slow = self.holding(lambda f: isinstance(f, SlowDisk) and f.device == name, [SlowDisk(name)])
        return {
            "up": not self.holding(lambda f: f == Crash(name), [Restart(name)]),
            "paused": bool(self.holding(lambda f: f == Pause(name), [Resume(name), Crash(name)])),
            "failing": bool(self.holding(lambda f: f == FailDisk(name), [Restart(name)])),
            "slow_s": slow[-1].commit_ms * 1e-3 if slow else None,
        }

    def cut(self, a, b):
        def cuts(fault):
            if isinstance(fault, Partition):
                return (a in fault.groups[0]) != (b in fault.groups[0])
            return fault in (LinkDown(a, b), LinkDown(b, a), OneWayCut(a, b))

        return bool(self.holding(cuts, [Heal(), LinkUp(a, b), LinkUp(b, a)]))

    def spec(self, a, b):
        spec, restoring = WIRE, [Degrade(a, b), Degrade(b, a)]
        for fault in self.holding(lambda f: isinstance(f, Degrade) and {f.a, f.b} == {a, b}, restoring):
            spec = msgspec.structs.replace(spec, **fault.changes)
        return spec

    def everything(self):
        return {d: self.device(d) for d in DEVICES}, {hop: (self.cut(*hop), self.spec(*hop)) for hop in HOPS}


def random_verb(rng, lasting):
    a, b = rng.choice(HOPS)
    if not lasting:
        return rng.choice([Restart(a), Resume(a), LinkUp(a, b), Heal(), Degrade(a, b), SlowDisk(a)])
    degrade = Degrade(a, b, {rng.choice(["loss_ratio", "delay_ms"]): rng.random()})
    partition = Partition((tuple(rng.sample(DEVICES, rng.randint(1, 3))),))
    slow = SlowDisk(a, commit_ms=rng.uniform(2, 99))
    return rng.choice(
        [Crash(a), Pause(a), FailDisk(a), LinkDown(a, b), OneWayCut(a, b), degrade, partition, slow]
    )


@pytest.mark.sweep(30)
def test_overlapping_faults_agree_with_the_model(seed):
    rng, model, world = Random(seed), Model(), World(PLAN)
    emulate, enforcer = medium_of(PLAN.network)
    pending, before = {}, model.everything()
    for number in range(1, 100):
        step = rng.choices(["begin", "end", "explicit"], [10, len(pending), 3])[0]
        ends = rng.choice(list(pending)) if step == "end" else None
        fault = inverse_of(pending.pop(ends)) if ends else random_verb(rng, step == "begin")
        if step == "begin":
            pending[number] = fault
        void = isinstance(fault, Pause) and not model.device(fault.device)["up"]
        model.history.append((None if void else fault, ends))
        change = world.apply(fault, number=number, ends=ends)
        emulate(fault, number, ends)

        devices, hops = after = model.everything()
        assert bool(change.warning) == (void or (step == "explicit" and after == before))
        before = after
        for name, host in world.hosts.items():
            assert [host.running, host.paused, host.disk.failing, host.disk.slow_s] == [
                *devices[name].values()
            ]
        enforced = {key[1:]: spec for key, spec in enforcer.specs.items()}
        for (a, b), (cut, spec) in hops.items():
            (hop,) = world.carrier.media.between(a, b)
            assert ((a, b) in world.state.cut) == cut
            passes = devices[a]["up"] and devices[b]["up"] and not cut
            assert hop.open == ((a, b) not in enforcer.closed) == passes
            assert hop.spec == enforced.get((a, b), WIRE) == spec

    replayed = NetworkState(PLAN.network)
    for record in world.records():
        if record["event"] == "fault-applied":
            replayed.apply(
                msgspec.convert(record["fault"], AnyFault), record.get("number"), record.get("ends")
            )
    assert replayed.holds == world.state.holds


def test_a_live_fault_does_not_take_the_number_of_a_planned_one():
    assert NetworkState(planned=[TimedFault(9.0, Crash("a"), 7)]).apply(Crash("a")).number == 8


def test_the_jitter_of_one_degrade_is_capped_at_the_delay_of_another():
    state = NetworkState()
    state.apply(Degrade("a", "b", {"jitter_ms": 8.0}))
    state.apply(Degrade("a", "b", {"delay_ms": 2.0}))
    assert state.degraded("b", "a", WIRE) == LinkSpec(delay_ms=2.0, jitter_ms=2.0)


def test_the_end_of_the_last_fail_disk_revives_only_the_nodes():
    state = NetworkState()
    for program in ("nodes", "broker"):
        state.apply(FailDisk("a"))
        state.process_died("a", program)
    revived = [state.apply(Restart("a"), ends=ends).revived for ends in (1, 2, None, None)]
    assert revived == [(), ("nodes",), ("broker",), ()]
