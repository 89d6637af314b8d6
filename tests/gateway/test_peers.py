"""Queries across peer gateways: merging, large results and dead peers."""

from __future__ import annotations

from functools import partial
from random import Random
from typing import Any
from unittest.mock import Mock

import pytest

from gateway.messages import (
    NODE,
    DeadLetter,
    DeadLetters,
    DestinationState,
    DestinationStates,
    Devices,
    DeviceState,
    Inquire,
    Latest,
    MergedQuestion,
    RouteState,
    RouteStates,
    Told,
)
from gateway.peers import TIMEOUT_S, Peers, Rows, merge
from underlay.faults import AnyFault, Crash, Restart
from underlay.links.link import LinkSpec
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer
from underlay.simulation.scenario import plan_of
from underlay.simulation.world import World

WIRE = LinkSpec(rate_kbps=100_000.0, delay_ms=1.0)
GATEWAYS = ("sink", "sink2", "sink3")
ASK_S = 1.0
"""From one question to the next."""


def latest(kind: str, t_event: float) -> Latest:
    return Latest(f"cam:{t_event:g}", kind, t_event, t_event, t_event, 20, b"key")


def device(name: str, kept: int = 1, **more: Any) -> DeviceState:
    defaults: dict[str, Any] = {
        "duplicates": 0,
        "dead_letters": 0,
        "last_heard": 1.0,
        "age_s": 2.0,
        "latest": (),
    }
    return DeviceState(name=name, kept=kept, **(defaults | more))


def test_a_device_that_moved_between_gateways_is_one_device() -> None:
    before = device(
        "cam1", 3, duplicates=1, age_s=9.0, last_heard=4.0, latest=(latest("image", 5), latest("t", 9))
    )
    after = device("cam1", 4, dead_letters=2, age_s=0.5, last_heard=8.0, latest=(latest("t", 11),))
    merged = merge(Devices(), [[before, device("cam3")], [device("cam2"), after]])
    assert [state.name for state in merged] == ["cam1", "cam2", "cam3"]
    assert merged[0] == DeviceState(
        name="cam1",
        kept=7,
        duplicates=1,
        dead_letters=2,
        last_heard=8.0,
        age_s=0.5,
        latest=(latest("image", 5), latest("t", 11)),
    )


def test_counters_are_added_up_and_trouble_is_kept() -> None:
    route = RouteState("all", "store", 5, 4, 1, 0, 0, 2, priority=3)
    assert merge(RouteStates(), [[route], [route]]) == (RouteState("all", "store", 10, 8, 2, 0, 0, 4, 3),)
    well = DestinationState("store", "store", 9, 8, 0, 1, 100, 0.5, "")
    ill = DestinationState("store", "store", 5, 2, 7, 3, 300, 4.0, "nobody is there")
    assert merge(DestinationStates(), [[well], [ill]]) == (
        DestinationState("store", "store", 14, 10, 7, 4, 400, 4.0, "nobody is there"),
    )


def test_the_newest_dead_letters_of_all_come_first() -> None:
    letters = [DeadLetter(float(at), "http", "", "bad", b"") for at in range(6)]
    merged = merge(DeadLetters(limit=4), [letters[4::-2], letters[5::-2]])
    assert [letter.at for letter in merged] == [5.0, 4.0, 3.0, 2.0]


class QueryingGateway(Node):
    """A gateway that knows so many devices of its own, and asks every second."""

    protocol = Protocol("gateway", Inquire, Told)

    def __init__(self, own: int) -> None:
        self._own = own
        self.answers: list[tuple[float, int]] = []
        """When, and of how many devices."""

    def on_start(self, ctx: Context) -> None:
        self._fellows = Peers([gateway for gateway in GATEWAYS if gateway != ctx.device], self._rows)
        self._device = ctx.device
        ctx.set_timer("ask", ASK_S)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Inquire():
                self._fellows.on_inquire(ctx, sender, message)
            case Told():
                self._fellows.on_told(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == "ask":
            ctx.set_timer("ask", ASK_S)
            asked_s = ctx.now
            self._fellows.ask(ctx, Devices(), lambda ctx, rows: self._answered(ctx, asked_s, rows))
        else:
            assert self._fellows.on_timer(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._fellows.on_peer_down(ctx, peer)

    def _rows(self, ctx: Context, question: MergedQuestion) -> Rows:
        return tuple(device(f"{self._device}-{n:04}") for n in range(self._own))

    def _answered(self, ctx: Context, asked_s: float, rows: Rows) -> None:
        assert len({row.name for row in rows}) == len(rows)
        self.answers.append((ctx.now - asked_s, len(rows)))


def world_of(own: int, *faults: tuple[float, AnyFault], until_s: float = 20.0) -> World:
    nodes = {gateway: {NODE: partial(QueryingGateway, own)} for gateway in GATEWAYS}
    pairs = [(a, b, WIRE) for n, a in enumerate(GATEWAYS) for b in GATEWAYS[n + 1 :]]
    return World(plan_of(nodes, pairs, faults=faults, duration_s=until_s))


def answers(own: int, *faults: tuple[float, AnyFault], until_s: float = 20.0) -> list[tuple[float, int]]:
    """What the first of three gateways was told, and how long each answer took."""
    world = world_of(own, *faults, until_s=until_s)
    world.run_until(until_s)
    world.finish()
    node = world.node("sink/gateway")
    assert isinstance(node, QueryingGateway)
    return node.answers


@pytest.mark.parametrize("own", [0, 1, 3000], ids=["nothing", "one each", "more than a message holds"])
@pytest.mark.slow
def test_results_include_every_peers_rows(own: int) -> None:
    replies = answers(own, until_s=4.0)
    assert len(replies) == 3
    assert {count for _, count in replies} == {3 * own}


def test_a_dead_peer_delays_one_query_and_is_probed_again() -> None:
    """Found again once TCP has noticed: a retransmission is answered with a reset."""
    replies = answers(2, (4.5, Crash("sink2")), (10.5, Restart("sink2")), until_s=40.0)
    counts = [count for _, count in replies]
    assert counts[:4] == [6] * 4
    assert counts[4:10] == [4] * 6
    assert counts[-3:] == [6] * 3
    waited_s = [took_s for took_s, _ in replies]
    assert sum(took_s >= TIMEOUT_S for took_s in waited_s) <= 2
    assert max(waited_s) <= TIMEOUT_S + 0.01


def test_queries_from_non_peers_are_ignored() -> None:
    world = world_of(1)
    world.inject(f"sink/{NODE}", Inquire(1, Devices(), 0), "caller:1")
    world.run_until(1.0)
    assert world.answers == {}


def test_a_peer_may_go_down_before_it_was_ever_asked():
    peers, ctx, answers = Peers(["other"], lambda *_: ()), Mock(now=5.0, rng=Random(1)), []
    peers.on_peer_down(ctx, "other/gateway")
    peers.ask(ctx, Devices(), lambda _, rows: answers.append(rows))
    assert answers == [()]
