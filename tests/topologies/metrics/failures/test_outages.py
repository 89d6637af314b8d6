"""Outages derived from faults, their effects, and recovery times."""

from math import inf
from pathlib import Path

import msgspec
import numpy as np
import pytest

from tests.topologies.made_up_runs import Timed, arrived, broke, made, write_run
from topologies.metrics import summarize
from topologies.metrics.failures.outages import Outage, outages
from topologies.metrics.impact.effects import Recovery, recovery
from topologies.metrics.records.faults import AppliedFault, ProcessExit, ProcessRestart
from topologies.metrics.records.observations import GeneratedObservation
from topologies.metrics.timeliness.delivery import Pairs
from underlay.faults import (
    AnyFault,
    Crash,
    Degrade,
    EmptyBattery,
    FailDisk,
    Heal,
    LinkDown,
    LinkUp,
    LoseDisk,
    OneWayCut,
    Partition,
    Pause,
    Recharge,
    Restart,
    Resume,
    RotDisk,
    SlowDisk,
)


@pytest.mark.parametrize(
    ("timeline", "expected"),
    [
        pytest.param(
            [(1, Crash("a")), (2, Crash("b")), (3, Restart("a"))],
            [Outage("crash", "a", 1, 3), Outage("crash", "b", 2, None)],
            id="a crash ends with the restart of the same device, or never",
        ),
        pytest.param(
            [(1, Pause("a")), (2, Crash("a")), (4, Restart("a")), (5, Pause("a")), (6, Resume("a"))],
            [Outage("pause", "a", 1, 2), Outage("crash", "a", 2, 4), Outage("pause", "a", 5, 6)],
            id="a crash ends a pause",
        ),
        pytest.param(
            [(1, LinkDown("b", "a")), (2, OneWayCut("a", "b")), (3, LinkUp("a", "b"))],
            [Outage("link-down", "a – b", 1, 3), Outage("one-way-cut", "a → b", 2, 3)],
            id="link-up undoes cuts of either kind, whichever way it is named",
        ),
        pytest.param(
            [(1, Partition((("a", "b"), ("c",)))), (2, LinkDown("a", "b")), (2.5, Crash("d")), (3, Heal())],
            [
                Outage("partition", "a, b | c", 1, 3),
                Outage("link-down", "a – b", 2, 3),
                Outage("crash", "d", 2.5, None),
            ],
            id="heal undoes partitions and cuts, but no crash",
        ),
        pytest.param(
            [(1, Degrade("a", "b", {"loss_ratio": 0.5})), (4, Degrade("a", "b", {}))],
            [Outage("degrade", "a – b", 1, 4)],
            id="a degrade without changes restores",
        ),
        pytest.param(
            [(1, SlowDisk("a", 9.0)), (2, FailDisk("a")), (3, Restart("a")), (4, SlowDisk("a", 1.0))],
            [Outage("slow-disk", "a", 1, 4), Outage("fail-disk", "a", 2, 3)],
            id="a restart mends a failed disk, and a factor of 1 a slow one",
        ),
        pytest.param([(1, LoseDisk("a")), (2, RotDisk("a"))], [], id="what is lost is no outage by itself"),
    ],
)
def test_pairing(timeline: list[tuple[float, AnyFault]], expected: list[Outage]) -> None:
    assert [msgspec.structs.replace(outage, numbers=()) for outage in outages(timeline)] == expected


def test_what_the_star_recovered_after_its_hub_came_back(tmp_path: Path) -> None:
    """One a second; the hub is down from 40 to 60. What was made then arrives at 61, but two never do."""
    records: list[Timed] = [broke(40.0, Crash("hub")), broke(60.0, Restart("hub"))]
    for n in range(10, 90):
        id_, t_s = f"cam1:{n}", float(n)
        records.append(made(t_s, id_))
        if not 40 <= n < 60:
            records.append(arrived(t_s + 0.5, id_))
        elif n not in (45, 46):
            records.append(arrived(61.0, id_))
    summary = summarize(write_run(tmp_path, records))
    (effect,) = summary.effects
    assert effect.outage == Outage("crash", "hub", 40.0, 60.0, numbers=(1,))
    assert (effect.before.expected, effect.before.ratio) == (30, 1.0)
    # Made at 51 or later: in time at 61.
    assert (effect.during.expected, effect.during.on_time) == (20, 9)
    assert (effect.after.expected, effect.after.ratio) == (30, 1.0)
    assert (effect.through, effect.recovered, effect.recovered_late, effect.lost) == (0, 18, 9, 2)
    assert effect.during.age_peak_s == pytest.approx(21.0)
    assert effect.recovery == Recovery("back", 10.0), "the last late one was made at 50 s"
    # One a second: ten to a window.
    assert summary.series.step_s == 10.0
    assert summary.series.expected == (10,) * 8
    assert summary.series.on_time == (10, 10, 10, 0, 9, 10, 10, 10)
    assert summary.series.late == (0, 0, 0, 8, 1, 0, 0, 0)


def test_age_during_an_outage_is_the_integral_over_it(tmp_path: Path) -> None:
    records = [
        made(39.0, "cam1:0"),
        arrived(39.0, "cam1:0"),
        broke(40.0, Crash("hub")),
        broke(50.0, Restart("hub")),
    ]
    (effect,) = summarize(write_run(tmp_path, records)).effects
    assert (effect.during.age_mean_s, effect.during.age_peak_s) == (6.0, 11.0)


@pytest.mark.parametrize(
    ("delivered", "baseline", "expected"),
    [
        pytest.param("yyyyy", 1.0, 0.0, id="never fell"),
        pytest.param("nnyyy", 1.0, 10.0, id="back after two windows"),
        pytest.param("nyynyyy", 1.0, 20.0, id="two good windows are not enough"),
        pytest.param("nnnnn", 1.0, "not back", id="never came back"),
        pytest.param("nnyy", 1.0, "cannot tell", id="too late to tell"),
        pytest.param("nn", 1.0, "cannot tell", id="too short to tell"),
        pytest.param("yyyyy", None, "cannot tell", id="nothing to compare with"),
    ],
)
def test_time_to_recovery(delivered: str, baseline: float | None, expected: float | str) -> None:
    """One observation in each 5 s window after the failure at 100 s."""
    made_s = np.array([101.0 + 5 * i for i in range(len(delivered))])
    arrived_s = np.array([[t + 1 if d == "y" else inf] for t, d in zip(made_s, delivered, strict=True)])
    pairs = Pairs(
        [GeneratedObservation(t, "cam1", "motion", 1) for t in made_s],
        ["sink"],
        made_s,
        arrived_s,
        np.full(len(made_s), 10.0),
    )
    recovered = recovery(pairs, 100.0, baseline, 100.0 + 5 * len(delivered))
    assert (recovered.after_s if recovered.state == "back" else recovered.state) == expected


@pytest.mark.parametrize(
    ("degraded", "split", "dip", "expected"),
    [
        pytest.param((20, 26), (30, 35), (30, 35), [0, 4.5], id="the next failure's dip is not charged"),
        pytest.param((20, 25), (30, 35), (20, 25), [4.5, 0], id="a harmless next failure changes nothing"),
        pytest.param(
            (20, 50), (30, 35), (30, 35), [None, 4.5], id="a dip in an overlap began with the later"
        ),
        pytest.param((20, 50), (30, 35), (20, 50), [29.5, None], id="an inherited dip is not charged"),
        pytest.param(
            (20, 30), (20.01, 30), (20, 30), [0, 9.49], id="a harmless failure does not share a dip"
        ),
    ],
)
def test_recovery_belongs_to_its_own_failure(tmp_path, degraded, split, dip, expected):
    verbs = [Degrade("cam1", "hub", {"delay_ms": 9}), Degrade("cam1", "hub"), Partition((("cam1",),)), Heal()]
    records = [broke(t_s, verb) for t_s, verb in zip((*degraded, *split), verbs, strict=True)]
    records += [made(n + 0.5, f"cam1:{n}") for n in range(10, 90)]
    records += [arrived(n + 0.6, f"cam1:{n}") for n in range(10, 90) if n not in range(*dip)]
    assert [e.recovery.after_s for e in summarize(write_run(tmp_path, records)).effects] == expected


@pytest.mark.parametrize(("crashes_s", "expected_s"), [((20, 32), 11.5), ((82,), 7.5)])
def test_a_dip_that_lasts_until_the_next_failure_or_the_end_has_a_lower_bound(
    tmp_path, crashes_s, expected_s
):
    records = [broke(t_s, Crash("hub")) for t_s in crashes_s]
    records += [broke(t_s + 9, Restart("hub")) for t_s in crashes_s]
    records += [made(n + 0.5, f"cam1:{n}") for n in range(10, 90)]
    records += [arrived(n + 0.6, f"cam1:{n}") for n in range(10, 90) if not 0 <= n - crashes_s[0] < 20]
    first = summarize(write_run(tmp_path, records)).effects[0].recovery
    assert (first.state, first.at_least_s) == ("cannot tell", expected_s)


@pytest.mark.parametrize(
    ("recharges", "expected"), [([], (60, 0)), ([broke(70, Recharge("hub"))], (None, None))]
)
def test_a_battery_that_stays_empty_is_a_permanent_fault_without_a_table(tmp_path, recharges, expected):
    records = [broke(60, EmptyBattery("hub")), *recharges]
    records += [made(20, "cam1:0"), arrived(21, "cam1:0"), made(65, "cam1:1")]
    row = summarize(write_run(tmp_path, records)).row
    assert (row["ongoing_since_s"], row["ongoing_ratio"]) == expected


def test_a_device_is_down_until_the_last_of_its_crashes_ends():
    timeline = [
        AppliedFault(1, Crash("a"), number=1),
        AppliedFault(2, Crash("a"), number=2),
        AppliedFault(3, Restart("a"), ends=2),
        AppliedFault(9, Restart("a"), ends=1),
    ]
    assert outages(timeline) == (Outage("crash", "a", 1, 9, numbers=(1, 2), joined=("crash at 2.0 s",)),)


def test_a_crash_whose_repair_falls_after_the_run_is_not_permanent():
    later, for_good = AppliedFault(1, Crash("a"), 1, until_s=500), AppliedFault(2, Crash("a"), 2)
    assert [outages(faults)[0].permanent for faults in ([later], [for_good], [later, for_good])] == [
        False,
        True,
        True,
    ]


def test_a_dead_process_is_an_outage_until_its_restart():
    timeline = [
        ProcessExit(1, "a", "nodes", "killed"),
        ProcessExit(2, "a", "broker", "error"),
        AppliedFault(5, Restart("a")),
    ]
    assert outages(timeline) == (
        Outage("process-ended", "a", 1, 5, "nodes", cause="killed"),
        Outage("process-ended", "a", 2, 5, "broker", cause="error"),
    )


def test_a_restart_policy_ends_the_outage_and_leaves_none_before_the_run():
    timeline = [
        ProcessExit(0, "a", "web", "error"),
        ProcessRestart(0, "a", "web"),
        ProcessExit(2, "a", "web", "error"),
        ProcessRestart(3, "a", "web"),
        AppliedFault(5, Restart("a")),
    ]
    assert outages(timeline) == (Outage("process-ended", "a", 2, 3, "web", cause="error"),)


def test_a_partition_ends_when_its_last_link_is_brought_up(tmp_path):
    records = [broke(20, Partition((("cam1", "cam2"),)))]
    records += [broke(30, LinkUp("cam1", "hub")), broke(40, LinkUp("hub", "cam2"))]
    assert summarize(write_run(tmp_path, records)).outages == (
        Outage("partition", "cam1, cam2", 20, 40, numbers=(1,)),
    )
