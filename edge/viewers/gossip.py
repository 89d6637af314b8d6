"""Viewers of gossip read their device's own copy, which the gossip node passes on as `Observed`.

Pictures that travel on demand are dropped everywhere once a sink has them (`edge.gossip.on_demand`). A read
therefore asks the sink for a newer one than the device has. If the sink fails, the own copy is the answer.
"""

from collections.abc import Collection, Sequence

from edge.observation import Observation, Observed
from edge.viewers.node import NAME, Request, Series, Viewers
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, address


class GetNewer(Message, frozen=True, array_like=True, tag=1):
    """Asks for the latest observation of a series, if its number is above `sequence`."""

    transport = "stream"
    series: Series
    sequence: int


class Newer(Message, frozen=True, array_like=True, tag=2):
    """The reply to `GetNewer`."""

    transport = "stream"
    carries_payload = True
    series: Series
    observation: Observation | None


class GossipViewers(Viewers):
    """`on_demand` are the series to fetch from `sink`, which runs this node too."""

    protocol = Protocol(NAME, GetNewer, Newer)

    def __init__(
        self, requests: Sequence[Request], deadline_s: float, on_demand: Collection[Series], sink: str
    ) -> None:
        super().__init__(requests, deadline_s)
        self._on_demand = on_demand
        self._sink = address(sink, NAME)
        self._latest: dict[Series, Observation] = {}
        self._fetching: dict[Series, None] = {}

    def fetch(self, ctx: Context, series: Series) -> None:
        # A fetch that is still open here has timed out. A second one would only queue behind it.
        if series not in self._on_demand or series in self._fetching:
            self._answer_from_copy(ctx, series)
            return
        self._fetching[series] = None
        ctx.send(self._sink, GetNewer(series, self._sequence(series)))
        self.retry(ctx, series, after_s=self.deadline_s / 2)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Observed(observation):
                self._keep(ctx, observation)
            case GetNewer(series, sequence):
                newer = self._latest[series] if self._sequence(series) > sequence else None
                ctx.send(sender, Newer(series, newer))
            case Newer(series, newer):
                self._fetching.pop(series, None)
                if newer:
                    self._keep(ctx, newer)
                self._answer_from_copy(ctx, series)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        for series in self._fetching:
            self._answer_from_copy(ctx, series)
        self._fetching.clear()

    def _keep(self, ctx: Context, observation: Observation) -> None:
        series = Series.of(observation)
        if observation.id.sequence > self._sequence(series):
            self._latest[series] = observation
            self.answer(ctx, observation)

    def _answer_from_copy(self, ctx: Context, series: Series) -> None:
        if series in self._latest:
            self.answer(ctx, self._latest[series])
        else:
            self.retry(ctx, series)

    def _sequence(self, series: Series) -> int:
        return self._latest[series].id.sequence if series in self._latest else -1
