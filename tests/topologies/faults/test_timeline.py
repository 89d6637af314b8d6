"""From a spec's faults to numbered verbs, errors and warnings."""

from __future__ import annotations

from typing import Any, get_args, get_type_hints

import hypothesis.strategies as st
import pytest
from hypothesis import given, settings

from tests.topologies.planning.plans import changed
from topologies.faults.timeline import timeline, timeline_diagnostics
from topologies.network.topology import build_topology
from topologies.spec.model import (
    FaultSettings,
    RandomFault,
)
from underlay.errors import InputError
from underlay.faults import (
    KINDS,
    Crash,
    Degrade,
    FailDisk,
    Heal,
    LinkDown,
    LinkUp,
    OneWayCut,
    Partition,
    Restart,
    SlowDisk,
    TimedFault,
)
from underlay.faults.state import NetworkState


def faults_of(*faults: FaultSettings) -> tuple[TimedFault, ...]:
    spec = changed(fault=faults)
    return timeline(spec, build_topology(spec))


def fault(kind: Any, at_s: float = 5.0, **arguments: Any) -> FaultSettings:
    return FaultSettings(at_s=at_s, kind=kind, **arguments)


def test_roles_mean_the_same_machine_in_every_architecture() -> None:
    """The hub is the broker, a cache, a peer; the cache is the first relay."""
    assert faults_of(fault("crash", device="hub"), fault("crash", device="cache")) == (
        TimedFault(5, Crash("hub"), 1),
        TimedFault(5, Crash("relay1"), 2),
    )


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        (fault("crash", device="cam1", for_s=2), (Crash("cam1"), Restart("cam1"))),
        (
            fault("link-down", between=("cam1", "relay1"), for_s=2),
            (LinkDown("cam1", "relay1"), LinkUp("cam1", "relay1")),
        ),
        (
            fault("one-way-cut", between=("relay1", "cam1"), for_s=2),
            (OneWayCut("relay1", "cam1"), LinkUp("relay1", "cam1")),
        ),
        (
            fault("degrade", between=("cam1", "relay1"), changes={"loss_ratio": 0.5}, for_s=2),
            (Degrade("cam1", "relay1", {"loss_ratio": 0.5}), Degrade("cam1", "relay1")),
        ),
        (
            fault("partition", groups=(("cam1", "cam2", "relay*"),), for_s=2),
            (Partition((("relay1", "relay2", "cam1", "cam2"),)), Heal()),
        ),
        (
            fault("slow-disk", device="hub", factor=20.0, for_s=2),
            (SlowDisk("hub", 20.0), SlowDisk("hub", 1.0)),
        ),
        (fault("fail-disk", device="hub", for_s=2), (FailDisk("hub"), Restart("hub"))),
    ],
    ids=["crash", "link-down", "one-way-cut", "degrade", "partition", "slow-disk", "fail-disk"],
)  # fmt: skip
def test_a_fault_is_undone_after_its_time(settings: FaultSettings, expected: tuple[Any, Any]) -> None:
    """`for_s` is the verb that undoes it, that much later."""
    assert faults_of(settings) == (TimedFault(5, expected[0], 1), TimedFault(7, expected[1], ends=1))


def test_a_fault_that_outlasts_the_run_is_not_undone() -> None:
    """There is nobody to see it, but the ledger must know that it is not permanent."""
    assert faults_of(fault("crash", device="hub", at_s=15, for_s=100)) == (
        TimedFault(15, Crash("hub"), 1, until_s=115),
    )


BAD_FAULTS: dict[str, tuple[FaultSettings, str]] = {
    "a device that is not there": (
        fault("crash", device="cma4"),
        "fault[0].device: there is no device 'cma4' (did you mean 'cam4'?)",
    ),
    "no device": (fault("crash"), "fault[0].device: `device` is required for crash"),
    "an argument of another verb": (
        fault("crash", device="hub", between=("cam1", "hub")),
        "fault[0].between: crash does not take `between` (it takes device, for_s)",
    ),
    "two that do not hear each other": (
        fault("link-down", between=("cam1", "sink")),
        "fault[0].between: cam1 and sink are not neighbours (cam1 hears relay1)",
    ),
    "a change that is no link's": (
        fault("degrade", between=("cam1", "relay1"), changes={"los_ratio": 0.1}),
        "fault[0].changes.los_ratio: unknown key (did you mean 'loss_ratio'?)",
    ),
    "a change that no link can have": (
        fault("degrade", between=("cam1", "relay1"), changes={"jitter_ms": 50}),
        "fault[0].changes: jitter_ms = 50.0 exceeds delay_ms = 3.0",
    ),
    "nothing to change": (
        fault("degrade", between=("cam1", "relay1"), changes={}),
        "fault[0].changes: `changes` is required for degrade (such as { loss_ratio = 0.3 })",
    ),
    "a change that the trace cannot hold": (
        fault("degrade", between=("cam1", "relay1"), changes={"rate_kbps": float("inf")}),
        "fault[0].changes: must be finite (such as rate_kbps = 1e9)",
    ),
    "no factor": (
        fault("slow-disk", device="hub"),
        "fault[0].commit_ms: slow-disk requires exactly one of `commit_ms` and `factor` "
        "(such as commit_ms = 200)",
    ),
    "a factor of what is not slow": (
        fault("fail-disk", device="hub", factor=2.0),
        "fault[0].factor: fail-disk does not take `factor` (it takes device, for_s)",
    ),
    "what is lost does not come back": (
        fault("lose-disk", device="hub", for_s=3),
        "fault[0].for_s: lose-disk does not take `for_s` (it takes device)",
    ),
    "a device in two groups": (
        fault("partition", groups=(("cam*",), ("cam1",))),
        "fault[0].groups: cam1 is in two groups",
    ),
    "an end of what has none": (
        fault("heal", for_s=3),
        "fault[0].for_s: heal does not take `for_s` (it takes nothing)",
    ),
}


@pytest.mark.parametrize(("settings", "message"), BAD_FAULTS.values(), ids=BAD_FAULTS.keys())
def test_a_bad_fault_is_one_exact_error(settings: FaultSettings, message: str) -> None:
    """With the fault's number, as it stands in the file."""
    with pytest.raises(InputError) as caught:
        faults_of(settings)
    assert str(caught.value) == message


@given(seed=st.integers(0, 1000), mtbf_s=st.floats(1, 50), mttr_s=st.floats(0.5, 20))
@settings(max_examples=50)
def test_random_faults_alternate_within_their_time(seed: int, mtbf_s: float, mttr_s: float) -> None:
    """Each device: crash, restart, crash, ..., none before `from_s`, no crash after `to_s`; the same seed,
    the same."""
    random = RandomFault(devices="cam*", mtbf_s=mtbf_s, mttr_s=mttr_s, from_s=2, to_s=15)
    spec = changed(seed=seed, random_fault=(random,))
    topology = build_topology(spec)
    faults = timeline(spec, topology)
    assert faults == timeline(spec, topology)
    assert [f.at_s for f in faults] == sorted(f.at_s for f in faults)
    for device in topology.birdhouses:
        mine = [f for f in faults if isinstance(f.fault, Crash | Restart) and f.fault.device == device]
        assert [type(f.fault) for f in mine] == ([Crash, Restart] * len(mine))[: len(mine)]
        assert all(2 <= f.at_s <= 15 for f in mine if isinstance(f.fault, Crash))
        assert all(f.at_s <= spec.duration_s for f in mine)


def test_every_verb_is_listed_with_what_it_takes() -> None:
    """`birdhouse list faults` is the spec's own list."""
    kinds = get_args(get_type_hints(FaultSettings)["kind"])
    assert set(KINDS) == set(kinds)


def test_random_restarts_do_not_shorten_a_planned_crash() -> None:
    spec = changed(
        fault=(fault("crash", 2, device="cam1", for_s=15),),
        random_fault=(RandomFault(devices="cam1", mtbf_s=1, mttr_s=1),),
    )
    state, powered = NetworkState(), []
    for timed in timeline(spec, build_topology(spec)):
        state.apply(timed.fault, timed.number, timed.ends)
        if 2 < timed.at_s < 17 and isinstance(timed.fault, Restart):
            powered.append(state.powered("cam1"))
    assert set(powered) == {False}


NO_CUT = ("fault[0]", "at 5 s, the partition has no effect: no link joins two of its groups")


@pytest.mark.parametrize(
    ("faults", "warnings"),
    [
        ([fault("partition", groups=())], [NO_CUT]),
        ([fault("partition", groups=(("*",),), for_s=2)], [NO_CUT]),
        ([fault("heal")], [("fault[0]", "at 5 s, heal has nothing to undo: no link is cut")]),
        ([fault("crash", 1, device="hub", for_s=9), fault("restart", device="hub")], []),
        (
            [fault("crash", 1, device="hub", for_s=2), fault("restart", device="hub")],
            [("fault[1]", "at 5 s, restart hub has nothing to undo: the device is running")],
        ),
    ],
)
def test_a_fault_without_effect_gives_a_warning(faults, warnings) -> None:
    spec = changed(fault=tuple(faults))
    diagnostics = timeline_diagnostics(spec, build_topology(spec))
    assert [(d.code, d.key, d.message) for d in diagnostics] == [
        ("fault-no-effect", *warning) for warning in warnings
    ]
