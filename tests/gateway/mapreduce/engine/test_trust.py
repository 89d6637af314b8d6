"""User code never runs in a node's handler, and nodes ignore messages from unknown senders."""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import Any

import pytest

from gateway.mapreduce import JobSource
from gateway.mapreduce.engine.messages import AskPiece, Attempt, DoMap, Forget, JobIs, MapDone, ReduceDone
from gateway.mapreduce.engine.worker import WorkerConfig
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.mapreduce.loading import job_loading
from tests.gateway.mapreduce.scene import BY_KIND, HOURLY, IMPORT, Scene, observations, sequential
from underlay.messages import Message
from underlay.node import Node
from underlay.support.bounded import BoundedMap

STRANGERS = ("gw/teller", "store4/teller", "caller:1")
SLOW = WorkerConfig("", record_cost_s=0.02)
HANDLERS = ("on_start", "on_message", "on_timer", "on_peer_down")


def in_a_handler(frame: FrameType | None) -> bool:
    """Whether a node's handler is on the stack."""
    while frame is not None:
        if frame.f_code.co_name in HANDLERS and isinstance(frame.f_locals.get("self"), Node):
            return True
        frame = frame.f_back
    return False


def watch(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """Of each run of a job's file from now on, whether it was in a handler."""
    in_handler: list[bool] = []
    executed = job_loading._execute

    def watched(source: JobSource) -> Any:
        in_handler.append(in_a_handler(sys._getframe()))
        return executed(source)

    monkeypatch.setattr(job_loading, "_execute", watched)
    monkeypatch.setattr(job_loading, "_loaded", BoundedMap(0))  # no cache
    return in_handler


def test_no_line_of_a_job_file_runs_in_a_nodes_handler(monkeypatch: pytest.MonkeyPatch) -> None:
    """Files run in processes of their own: `ctx.run`, on Mininet with the rights of the invoker."""
    in_handler = watch(monkeypatch)
    scene = Scene()
    scene.store(observations(1))
    state = scene.finished(scene.submit(HOURLY))
    assert state.state == "done"
    assert len(in_handler) == 1 + state.maps + state.reduces  # what it is, and each task
    assert not any(in_handler)


def test_a_worker_ignores_tasks_from_unknown_senders(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    executions = watch(monkeypatch)
    scene = Scene()
    scene.run(2.0)
    text = tmp_path / "text"
    text.write_text("a line\n")
    order = DoMap(Attempt("j0", "map", 0, 1), FileSplit(str(text), 0, 7))
    for stranger in STRANGERS:
        scene.world.inject("store1/work", order, stranger)
        scene.world.inject("store1/work", JobIs("j0", BY_KIND, b"*"), stranger)
    scene.run(2.0)
    assert executions == []


@pytest.mark.integration
def test_a_worker_deletes_nothing_for_unknown_senders(tmp_path: Path) -> None:
    scene = Scene(worker=SLOW)
    stored = observations(2)
    scene.store(stored)
    id_ = scene.submit(BY_KIND)
    while (state := scene.state(id_)).state in ("planning", "running"):
        for host in scene.hosts:
            for stranger in STRANGERS:
                scene.world.inject(f"{host}/work", Forget(id_), stranger)
        scene.run(0.1)
    assert (state.state, state.lost_attempts, state.counters) == ("done", 0, {"seen": 480})
    assert scene.result(id_).data == sequential(BY_KIND, stored, tmp_path).data


def test_only_workers_may_fetch_map_output() -> None:
    """Not even that there is none does anybody else hear."""
    scene = Scene()
    question = AskPiece(1, Attempt("j0", "map", 0, 1), 0, 0)
    for stranger in STRANGERS:
        scene.world.inject("store1/work", question, stranger)
    scene.run(1.0)
    assert scene.world.answers == {}
    dropped = [record["sender"] for record in scene.world.records() if record["event"] == "malformed"]
    assert dropped == list(STRANGERS)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        pytest.param(
            "def mapper(record):\n    raise ValueError('x' * 100_000)", "ValueError: xxx", id="a long error"
        ),
        pytest.param(
            "def mapper(record):\n    count(f'{record} ' * 20)\n    yield 1, 1",
            "200 counters",
            id="long names",
        ),
        pytest.param(
            "def mapper(record):\n    for n in range(300): count(str(n))\n    yield 1, 1",
            "200 counters",
            id="many names",
        ),
    ],
)
def test_oversized_output_fails_only_its_own_job(text: str, problem: str) -> None:
    scene = Scene()
    scene.store(observations(1))
    whole = f"{IMPORT}{text}\njob = Job(mapper, lambda key, values: sum(values))\n"
    state = scene.finished(scene.submit(JobSource("talker", "talker.py", whole)))
    assert state.state == "failed"
    assert problem in state.problem
    assert scene.finished(scene.submit(BY_KIND)).state == "done"


def map_done(id_: str, task: int) -> Message:
    return MapDone(
        attempt=Attempt(id_, "map", task, 1),
        sizes=(0, 0, 0),
        records=1_000_000,
        read_bytes=0,
        read_from="",
        watermark_s=0.0,
        reported={},
        bad=(),
        bad_count=0,
        seconds=0.0,
    )


def reduce_done(id_: str, task: int) -> Message:
    return ReduceDone(
        attempt=Attempt(id_, "reduce", task, 1),
        rows=0,
        size_bytes=0,
        chunks=0,
        fetched_bytes=0,
        reported={},
        seconds=0.0,
    )


@pytest.mark.integration
@pytest.mark.parametrize("report", [map_done, reduce_done])
def test_the_coordinator_believes_its_workers_alone(
    report: Callable[[str, int], Message], tmp_path: Path
) -> None:
    scene = Scene(worker=SLOW)
    stored = observations(3)
    scene.store(stored)
    id_ = scene.submit(BY_KIND)
    scene.until(lambda: scene.state(id_).state == "running", 20.0, "planning")
    for stranger in STRANGERS:
        for task in range(3):
            scene.world.inject("gw/jobs", report(id_, task), stranger)
    state = scene.finished(id_)
    assert (state.state, state.records) == ("done", 480)
    assert scene.result(id_).data == sequential(BY_KIND, stored, tmp_path).data
