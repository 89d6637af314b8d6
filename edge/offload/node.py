"""The node of offloading. It records the work for the ledger and the energy model."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from edge.dissemination import DisseminationNode, Placement
from edge.events import Copied, Worked
from edge.offload.protocol import Listening, Offload, OffloadConfig, Result, Taken, Task
from edge.offload.queues import WORK, work_time_s
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Timer
from underlay.tracing.holdings import Holding


class OffloadNode(DisseminationNode):
    protocol = Protocol("offload", Task, Result, Taken, Listening)
    records_work = True
    _dissemination: Offload

    def __init__(self, config: OffloadConfig, placement: Placement) -> None:
        super().__init__(partial(Offload, config), placement)
        self._config = config

    @property
    def connects_first(self) -> bool:
        """A sleeper that is its own worker connects only for a result."""
        return all(worker != sensor for sensor, (worker, _) in self._config.routes.items())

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
