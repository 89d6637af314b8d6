"""In-network aggregation rejects unsupported jobs, bad records, oversized states and unknown senders."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Sequence
from functools import partial
from random import Random
from typing import Any

import msgspec
import pytest

from edge.observation import Observation, ObservationId, Observed
from edge.sensors.datasets import Measurement
from gateway.mapreduce import JobFailed, JobSource
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.in_network import NAME, PORT, Combine, CombineConfig, Partial, Piece, combinable
from gateway.mapreduce.output.results import Result
from tests.gateway.mapreduce.scene import IMPORT
from underlay.faults import Crash, Restart
from underlay.links.link import LinkSpec
from underlay.network import Device, Link, Network
from underlay.plan import DevicePlan, NodePlan, Plan
from underlay.simulation import World


def source(text: str) -> JobSource:
    return JobSource("mine", "mine.py", IMPORT + text)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        pytest.param(
            "job = Job(lambda r: [(r.kind, 1)], lambda k, v: 1)", "not a custom mapper", id="own functions"
        ),
        pytest.param(
            "job = Observations().key(lambda r: r.device).aggregate(n=Count())",
            "supports only attributes",
            id="a key of its own",
        ),
        pytest.param(
            'job = Observations().key("device").where(lambda r: True).aggregate(n=Count())',
            "supports only attributes",
            id="a test of its own",
        ),
        pytest.param(
            'class Own(Count): pass\njob = Observations().key("device").aggregate(n=Own())',
            "only built-in aggregates",
            id="an aggregate of its own",
        ),
        pytest.param(
            'job = Observations().key("device").window("1h", lateness="5min").aggregate(n=Count())',
            "windows with a lateness",
            id="windows that close",
        ),
    ],
)
def test_unsupported_jobs_are_rejected_with_a_reason(text: str, problem: str) -> None:
    with pytest.raises(JobFailed, match=f"job mine: .*{problem}"):
        combinable(source(text))


def world_of(text: str) -> World:
    """A root, whose child is `cam1`."""
    config = CombineConfig(
        source(text),
        told_s=5.0,
        parent="",
        children=("cam1",),
        level=0,
        levels=1,
        epoch_s=2.0,
        slot_s=0.5,
    )
    node = NodePlan(NAME, partial(Combine, config), PORT)
    network = Network((Device("sink"), Device("cam1")), ())
    world = World(Plan(seed=1, duration_s=10.0, network=network, devices={"sink": DevicePlan((node,))}))
    world.run_until(1.0)
    return world


def combined(text: str, kind: str, payloads: Sequence[bytes]) -> tuple[int, list[tuple[Any, Any]]]:
    """Give the sink's node one observation for each payload. Returns the count of records, and the rows."""
    world = world_of(text)
    for sequence, payload in enumerate(payloads):
        observation = Observation(ObservationId("cam1", sequence), kind, 0.0, 0.0, payload)
        world.inject(f"sink/{NAME}", Observed(observation))
    return rows_of(world)


def whole(batch: Partial) -> Piece:
    return Piece(batch.number, 0, last=True, data=msgspec.msgpack.encode(batch))


def rows_of(world: World, at_s: float = 6.0) -> tuple[int, list[tuple[Any, Any]]]:
    """How many records the root has heard of, and what they come to."""
    world.run_until(at_s)
    told = [record for record in world.records() if record["event"] == "combined-rows"]
    data = b"".join(b64decode(entry["data"]) for entry in told)
    return told[0]["records"], list(Result(("key",), 0.0, (data,)).rows())


def test_a_record_that_the_aggregates_cannot_take_is_left_out() -> None:
    good = Measurement(390, "Cel").encode()
    cold = msgspec.msgpack.encode({"celsius": "cold"})
    text = 'job = Observations().key("device").aggregate(n=Count(), low=Min())'
    result = combined(text, "temperature", [good, cold, good])
    assert result == (2, [(("cam1",), {"n": 2, "low": 3.9})])


def test_a_key_whose_state_becomes_too_large_keeps_the_one_it_has() -> None:
    """Two of these texts fit a value of the store, three do not."""
    payloads = [msgspec.msgpack.encode({"text": letter * 20_000}) for letter in "abc"]
    records, rows = combined('job = Observations().key("kind").aggregate(top=TopK(3))', "note", payloads)
    assert records == 2
    ((_, row),) = rows
    assert sorted(item[0] for item, _ in row["top"]) == ["a", "b"]


def test_batches_are_taken_of_children_alone() -> None:
    """Whoever knows the port could write into the result else."""
    world = world_of('job = Observations().key("device").aggregate(n=Count())')
    operator = combinable(source('job = Observations().key("device").aggregate(n=Count())'))
    collector = operator.collector()
    collector.take(Record.of(Observation(ObservationId("cam1", 0), "note", 0.0, 0.0, b"")))
    batch = whole(Partial(1, 1, tuple(collector.drain())))
    for stranger in ("cam2/combine", "cam1/echo", "caller:1"):
        world.inject(f"sink/{NAME}", batch, stranger)
    world.inject(f"sink/{NAME}", batch, f"cam1/{NAME}")
    assert rows_of(world) == (1, [(("cam1",), {"n": 1})])
    dropped = [record["sender"] for record in world.records() if record["event"] == "malformed"]
    assert dropped == ["cam2/combine", "cam1/echo", "caller:1"]


def test_quantiles_of_many_distinct_values_fit_in_a_message() -> None:
    text = 'job = Observations().key("device").aggregate(n=Count(), p50=Quantile(0.5), p90=Quantile(0.9))'
    world, collector = world_of(text), combinable(source(text)).collector()
    for n in range(8001):
        collector.take(Record("cam1", n, "pressure", 0.0, 0.0, msgspec.msgpack.encode(1000 + n / 512)))
    world.inject(f"sink/{NAME}", whole(Partial(1, 8001, tuple(collector.drain()))), f"cam1/{NAME}")
    assert rows_of(world)[1] == [(("cam1",), {"n": 8001, "p50": 1000 + 4000 / 512, "p90": 1000 + 7200 / 512})]


@pytest.mark.sweep(5)
def test_batches_of_many_pieces_count_once_despite_loss_and_crashes(seed) -> None:
    job = source('job = Observations().key("kind").aggregate(n=Count())')
    place = partial(CombineConfig, job, told_s=900.0, levels=1, epoch_s=2.0, slot_s=0.5, piece_bytes=16)
    configs = {
        "sink": place(parent="", children=("cam1",), level=0),
        "cam1": place(parent="sink", children=(), level=1),
    }
    devices = {
        name: DevicePlan((NodePlan(NAME, partial(Combine, device_config), PORT),))
        for name, device_config in configs.items()
    }
    lossy = LinkSpec(delay_ms=300, jitter_ms=250, loss_ratio=0.2)
    network = Network((Device("sink"), Device("cam1")), (Link("cam1", "sink", lossy, lossy),))
    world, rng = World(Plan(seed=seed, duration_s=1000.0, network=network, devices=devices)), Random(seed)
    for n in range(200):
        world.run_until(world.now + 1)
        observation = Observation(ObservationId("cam1", n), f"kind{n % 5}", 0.0, 0.0, b"")
        world.inject(f"cam1/{NAME}", Observed(observation))
        world.run_until(world.now + 1)
        if rng.random() < 0.1:
            victim = rng.choice(list(devices))
            world.apply(Crash(victim))
            world.apply(Restart(victim))
    assert rows_of(world, at_s=901.0) == (200, [((f"kind{n}",), {"n": 40}) for n in range(5)])
