"""The nodes of offloading. They record the work for the ledger and the energy model."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from edge.dissemination import DisseminationNode, Placement
from edge.events import Copied, Worked
from edge.observation import Observed
from edge.offload.protocol import Listening, Offload, OffloadConfig, Result, Taken, Task
from edge.offload.queues import WORK, WorkQueue, work_time_s
from edge.sleeping.cycle import DutyCycle
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Timer
from underlay.tracing.holdings import Holding


class OffloadNode(DisseminationNode):
    protocol = Protocol("offload", Task, Result, Taken, Listening)
    _dissemination: Offload

    def __init__(self, config: OffloadConfig, placement: Placement, *, gets_results: bool = False) -> None:
        super().__init__(partial(Offload, config, gets_results=gets_results), placement)
        self._config = config

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Task):
            ctx.emit(Copied(str(message.observation.id), ctx.device))
        super().on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == WORK:
            observation = self._dissemination.work.current
            ctx.emit(Worked(str(observation.id), work_time_s(self._config.work_s, observation.kind)))
        super().on_timer(ctx, timer)

    def in_memory(self) -> Iterator[Holding]:
        yield Holding(self._dissemination.waiting())


class WorkingSleeper(DisseminationNode):
    """A sleeper that is its own worker. Its radio stays off for the work, and `cycle` sends only results."""

    protocol = OffloadNode.protocol

    def __init__(self, config: OffloadConfig, placement: Placement, cycle: Callable[[], DutyCycle]) -> None:
        super().__init__(partial(Offload, config), placement)
        self._config = config
        self._work = WorkQueue(config.work_s, config.work_queue_bytes)
        self._cycle = cycle()

    def on_start(self, ctx: Context) -> None:
        self._cycle.on_start(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Observed):
            self._work.add(self._context(ctx), message.observation)
        else:
            self._cycle.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer != WORK:
            self._cycle.on_timer(ctx, timer)
            return
        observation = self._work.done(self._context(ctx))
        ctx.emit(Worked(str(observation.id), work_time_s(self._config.work_s, observation.kind)))
        if self._config.routes[ctx.device].result_to == ctx.device:
            self._context(ctx).finish(observation.id)
        else:
            self._cycle.on_message(ctx, ctx.address, Observed(self._config.result_of(observation)))

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._cycle.on_peer_down(ctx, peer)

    def in_memory(self) -> Iterator[Holding]:
        yield Holding(self._work.queue.ids())
        yield from self._cycle.in_memory()
