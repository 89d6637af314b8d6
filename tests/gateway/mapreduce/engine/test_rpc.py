"""Other gateways forward requests of any size to the coordinator, and return an error while it is down."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from gateway.mapreduce.engine.messages import (
    JOBS,
    AskJobs,
    AskRows,
    JobsTold,
    JobTold,
    NotThere,
    RowsTold,
    Submit,
)
from gateway.mapreduce.engine.rpc import STUB, Piece, stubs_plan
from gateway.mapreduce.model.job import JobSource
from underlay.faults import AnyFault, Crash, Restart
from underlay.links.link import LinkSpec
from underlay.messages import MESSAGE_BYTES_MAX, Message, Protocol
from underlay.node import Address, Context, Node, Timer, address
from underlay.simulation.scenario import plan_of
from underlay.simulation.world import World

WIRE = LinkSpec(rate_kbps=100_000.0, delay_ms=1.0)
LARGE = 3 * MESSAGE_BYTES_MAX


class Coordinator(Node):
    """Answers each question with what was in it, or with as many bytes as it asks for."""

    protocol = Protocol("coordinator")

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Submit(number, source):
                ctx.send(sender, JobTold(number, None, source.text[::-1]))
            case AskRows(number, _, part):
                ctx.send(sender, RowsTold(number, bytes(part)))
            case AskJobs(number):
                ctx.send(sender, JobsTold(number, (), {"store1/work": "idle"}))


class Caller(Node):
    """Asks the gateway's own `jobs` at given times."""

    protocol = Protocol("caller")

    def __init__(self, asks: dict[float, Any]) -> None:
        self._asks = asks
        self.told: list[tuple[float, Any]] = []

    def on_start(self, ctx: Context) -> None:
        for at_s in self._asks:
            ctx.set_timer(at_s, at_s)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        assert isinstance(timer, float)
        ctx.send(address(ctx.device, JOBS), self._asks[timer])

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self.told.append((ctx.now, message))


def world_of(asks: dict[float, Any], *faults: tuple[float, AnyFault]) -> World:
    gateways = ("sink", "sink2", "sink3")
    nodes: dict[str, dict[str, Callable[[], Node]]] = {
        device: {node.name: node.make for node in plan.nodes}
        for device, plan in stubs_plan("sink", gateways).items()
    }
    nodes["sink"][JOBS] = Coordinator
    nodes["sink2"]["caller"] = lambda: Caller(asks)
    return World(plan_of(nodes, [("sink", "sink2", WIRE), ("sink", "sink3", WIRE)], faults=faults))


def replies_to(asks: dict[float, Any], *faults: tuple[float, AnyFault]) -> list[Any]:
    world = world_of(asks, *faults)
    world.run_until(120.0)
    world.finish()
    caller = world.node("sink2/caller")
    assert isinstance(caller, Caller)
    return [message for _, message in caller.told]


def submit(number: int, text: str) -> Submit:
    return Submit(number, JobSource("job", "job.py", text, {}))


@pytest.mark.parametrize("text", ["x" + "y" * n for n in (0, 100, LARGE)], ids=["little", "some", "large"])
def test_a_reply_carries_the_number_of_its_request(text: str) -> None:
    replies = replies_to({1.0: submit(7, text), 1.1: AskJobs(9), 1.2: AskRows(11, "j", LARGE, 0)})
    assert sorted(replies, key=lambda message: message.number) == [
        JobTold(7, None, text[::-1]),
        JobsTold(9, (), {"store1/work": "idle"}),
        RowsTold(11, bytes(LARGE)),
    ]


def test_requests_fail_while_the_coordinator_is_down() -> None:
    asks = {1.0: AskJobs(1), 5.0: AskJobs(2), 6.0: submit(3, "z" * LARGE), 60.0: AskJobs(4)}
    replies = replies_to(asks, (3.0, Crash("sink")), (40.0, Restart("sink")))
    assert [type(message) for message in replies] == [JobsTold, NotThere, NotThere, JobsTold]
    assert [message.number for message in replies] == [1, 2, 3, 4]
    assert "coordinator on sink does not answer" in replies[1].problem


def test_only_gateways_may_submit_jobs() -> None:
    """A job is a program: who may submit one is asked for a token there."""
    world = world_of({})
    world.run_until(1.0)
    job = msgspec.msgpack.encode(submit(1, "import os"))
    strangers = ("caller:1", "sink2/echo", "store1/jobs")
    for stranger in strangers:
        world.inject(f"sink/{STUB}", Piece(1, job, True), stranger)
    world.run_until(2.0)
    assert world.answers == {}
    dropped = [record["sender"] for record in world.records() if record["event"] == "malformed"]
    assert dropped == list(strangers)


def test_one_gateway_needs_no_stubs() -> None:
    assert stubs_plan("sink", ["sink"]) == {}
