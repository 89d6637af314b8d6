"""Sends each observation once, as one datagram to each subscriber, like an unconfirmed uplink of LoRaWAN."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator, Mapping

from edge.dissemination import DeviceContext, Dissemination, DisseminationNode
from edge.observation import Observation
from edge.uplinks.frames import Framing, joined
from underlay.messages import Message, Protocol
from underlay.node import Timer
from underlay.support.bounded import BoundedMap
from underlay.tracing.holdings import Holding

OBSERVATION_BYTES_MAX = 65_000
"""What fits a UDP datagram."""
_RECENT_MAX = 64
"""Ids remembered for each source, to drop the copies that a faulty link makes."""
_GATHER: Timer = ("gather",)
_GATHER_S = 0.25
"""How long a frame waits for a value that is due. One is missing only after a fault or a full queue."""


class Uplink(Message, frozen=True, array_like=True, tag=1):
    carries_payload = True
    observation: Observation


class Unconfirmed(Dissemination):
    """Sends each frame after a random delay of up to `spread_s`, and never retries.

    `framings` has the sources whose values share frames. Any other sends each observation as it is.
    """

    def __init__(self, spread_s: float, framings: Mapping[str, Framing] | None = None) -> None:
        self._spread_s = spread_s
        self._framings = framings or {}
        self._gathered: list[Observation] = []
        """The values of this moment so far. Each sensor hands over its own."""
        self._due: list[int] = []
        """The sequence numbers of all values of that moment."""
        self._frames: deque[list[Observation]] = deque()
        self._recent: defaultdict[str, BoundedMap[int, None]] = defaultdict(lambda: BoundedMap(_RECENT_MAX))

    @property
    def waiting(self) -> list[Observation]:
        """The observations that are not sent yet."""
        return [observation for frame in (*self._frames, self._gathered) for observation in frame]

    def on_start(self, ctx: DeviceContext) -> None:
        for framing in self._framings.values():
            framing.read_files()

    def on_observation(self, ctx: DeviceContext, observation: Observation) -> None:
        if len(observation.payload) > OBSERVATION_BYTES_MAX:
            ctx.discard(observation, "too-large")
            return
        framing = self._framings.get(ctx.device)
        if observation.id.sequence not in self._due:
            due = framing.due_with(observation) if framing else []
            if len(due) < 2:
                self._queue(ctx, [observation])
                return
            self._queue_gathered(ctx)
            self._due = due
        self._gathered.append(observation)
        if len(self._gathered) == len(self._due):
            self._queue_gathered(ctx)
        else:
            ctx.set_timer(_GATHER, _GATHER_S)

    def on_timer(self, ctx: DeviceContext, timer: Timer) -> None:
        if timer == _GATHER:
            self._queue_gathered(ctx)
            return
        # Whichever timer fires, the oldest frame goes first, so the random delays keep the order.
        frame = self._frames.popleft()
        uplink = Uplink(joined(frame) if ctx.device in self._framings else frame[0])
        for subscriber in ctx.subscribers:
            ctx.send(subscriber, uplink)

    def on_message(self, ctx: DeviceContext, sender: str, message: Uplink) -> None:
        frame = message.observation
        recent_sequences = self._recent[frame.id.device]
        if frame.id.sequence in recent_sequences:
            return
        recent_sequences.put(frame.id.sequence, None)
        framing = self._framings.get(frame.id.device)
        for observation in framing.unpack(frame) if framing else [frame]:
            ctx.deliver(observation)

    def _queue_gathered(self, ctx: DeviceContext) -> None:
        if not self._gathered:
            return
        ctx.cancel_timer(_GATHER)
        for frame in self._framings[ctx.device].pack(self._gathered, self._due):
            self._queue(ctx, frame)
        self._gathered = []

    def _queue(self, ctx: DeviceContext, frame: list[Observation]) -> None:
        self._frames.append(frame)
        ctx.set_timer(str(frame[0].id), self._spread_s * ctx.rng.random())


class UnconfirmedNode(DisseminationNode):
    protocol = Protocol("unconfirmed", Uplink)
    connects_first = True
    """It sends every observation, and a full queue then discards single values instead of whole frames."""
    _dissemination: Unconfirmed

    def in_memory(self) -> Iterator[Holding]:
        yield Holding(str(observation.id) for observation in self._dissemination.waiting)
