"""Storage latency, unavailability and losses, in total and per outage."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import msgspec
import pytest

from edge.events import Stored
from gateway.events import ReadBack
from tests.topologies.made_up_runs import Timed, arrived, broke, made, manifest, write_run
from topologies.manifest import DeviceInfo
from topologies.metrics import Summary, summarize
from underlay.faults import AnyFault, Crash, Heal, LinkDown, LinkUp, Partition, Restart, SlowDisk

HOSTS = tuple(DeviceInfo(f"store{n}", "storage", "server") for n in (1, 2, 3))


def stored(t_s: float, id_: str) -> Timed:
    """The tier has it."""
    return t_s, "sink", Stored(id_)


def summary(folder: Path, records: Iterable[Timed]) -> Summary:
    run = manifest(storage="paxos")
    run = msgspec.structs.replace(run, devices=(*run.devices, *HOSTS))
    return summarize(write_run(folder, records, run))


def waiting_observation(n: int, at_s: float, wait_s: float | None) -> list[Timed]:
    """An observation that reaches the sink at once and then waits for the tier, or for ever."""
    id_ = f"cam1:{n}"
    there = [made(at_s, id_), arrived(at_s, id_)]
    return there if wait_s is None else [*there, stored(at_s + wait_s, id_)]


def test_what_was_kept_and_how_long_it_took(tmp_path: Path) -> None:
    records = [
        record for n in range(100) for record in waiting_observation(n, 15.0 + n / 2, 0.01 if n < 98 else 3.0)
    ]
    tier = summary(tmp_path, [*records, (99.0, "sink", ReadBack(100, ("cam1:7", "cam1:9")))]).tier
    assert (tier.given, tier.kept, tier.lost) == (100, 100, 2)
    assert (tier.p50_s, tier.p99_s) == (0.01, 3.0)
    assert tier.unavailable_s == pytest.approx(3.5)  # from the first slow one to the last one's end
    assert tier.longest_s == pytest.approx(3.5)


def test_unacknowledged_observations_have_infinite_latency(tmp_path: Path) -> None:
    tier = summary(tmp_path, waiting_observation(1, 20.0, None)).tier
    assert (tier.given, tier.kept, tier.lost) == (1, 0, None)
    assert tier.p50_s is None
    assert tier.longest_s == pytest.approx(70.0)  # until the end of the measurement window


def test_an_outage_counts_only_the_arrivals_and_the_stall_within_it(tmp_path: Path) -> None:
    """The tier is away from 20 to 26 s, but the host is down until 24 s."""
    records = [
        *waiting_observation(1, 15.0, 0.01),
        broke(20.0, Crash("store1")),
        *waiting_observation(2, 20.0, 6.0),
        *waiting_observation(3, 23.0, 3.0),
        broke(24.0, Restart("store1")),
        *waiting_observation(4, 25.0, 0.5),
        broke(40.0, SlowDisk("store2", 20.0)),
        *waiting_observation(5, 41.0, None),
    ]
    first, second = summary(tmp_path, records).tier.effects
    assert (first.outage.kind, first.outage.subject) == ("crash", "store1")
    assert first.given == 2
    assert [first.unavailable_s, first.longest_s] == pytest.approx([4.0, 6.0])
    assert (second.given, second.longest_s) == (1, None)
    assert second.unavailable_s == pytest.approx(49.0)


@pytest.mark.parametrize(
    ("begin", "end", "behind"),
    [
        (Crash("store1"), Restart("store1"), True),
        (Crash("sink"), Restart("sink"), False),
        (Crash("hub"), Restart("hub"), False),
        (LinkDown("sink", "store1"), LinkUp("sink", "store1"), True),
        (LinkDown("store2", "store1"), LinkUp("store2", "store1"), True),
        (Partition((("store1",), ("store2", "store3"))), Heal(), True),
        (Partition((("store1", "cam1"),)), Heal(), False),
    ],
    ids=[
        "a host",
        "the sink",
        "the hub",
        "a link of a host",
        "between hosts",
        "hosts apart",
        "with a birdhouse",
    ],
)
def test_an_outage_belongs_either_to_the_tier_or_to_the_edge(
    tmp_path: Path, begin: AnyFault, end: AnyFault, behind: bool
) -> None:
    """An outage behind the sink is listed in `tier.effects`, any other in `effects`."""
    result = summary(tmp_path, [broke(20.0, begin), *waiting_observation(1, 21.0, 0.1), broke(24.0, end)])
    assert len(result.outages) == 1
    assert len(result.tier.effects) == (1 if behind else 0)
    assert len(result.effects) == (0 if behind else 1)
