"""The two queues of offloading. Both are in memory, and discard their oldest entry when they are full."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Mapping

from edge.dissemination import DeviceContext
from edge.observation import Observation, ObservationId
from underlay.messages import Message

WORK = "work"
"""The timer for the end of the work on one observation."""
WINDOW_BYTES = 1_000_000
"""No more is sent while this much is unacknowledged. With the largest observation, it fits a stream."""
_HEADER_BYTES = 100
"""At least what a message adds to its payload."""


def work_time_s(work_s: float | Mapping[str, float], kind: str) -> float:
    """The time for one observation. In a table by kind, a kind that is not listed takes no time."""
    return work_s.get(kind, 0.0) if isinstance(work_s, Mapping) else work_s


class Backlog:
    """Observations in order of arrival. Only their payloads count against the capacity.

    Those that are `begun` are never discarded, because an overloaded device would then finish none.
    """

    def __init__(self, capacity_bytes: int) -> None:
        self._free_bytes = capacity_bytes
        self.begun: dict[ObservationId, Observation] = {}
        self.waiting = deque[Observation]()

    def __len__(self) -> int:
        return len(self.begun) + len(self.waiting)

    def ids(self) -> Iterator[str]:
        return (str(observation.id) for observation in (*self.begun.values(), *self.waiting))

    def add(self, ctx: DeviceContext, observation: Observation) -> None:
        """An empty backlog takes an observation of any size."""
        self.waiting.append(observation)
        self._free_bytes -= len(observation.payload)
        while self._free_bytes < 0 and self.waiting and len(self) > 1:
            oldest = self.waiting.popleft()
            self._free_bytes += len(oldest.payload)
            ctx.discard(oldest, "queue-full")

    def begin(self) -> Observation | None:
        """Begin the oldest waiting observation. A repetition of one that is begun is dropped."""
        while self.waiting:
            observation = self.waiting.popleft()
            if observation.id not in self.begun:
                self.begun[observation.id] = observation
                return observation
            self._free_bytes += len(observation.payload)
        return None

    def end(self, observation_id: ObservationId) -> Observation:
        observation = self.begun.pop(observation_id)
        self._free_bytes += len(observation.payload)
        return observation

    def put_back(self) -> None:
        """Let all that is begun wait again, at the front."""
        self.waiting.extendleft(reversed(self.begun.values()))
        self.begun.clear()


class WorkQueue:
    """Serves observations one at a time, in order of arrival. The owner passes the timer `WORK` to `done`."""

    def __init__(self, work_s: float | Mapping[str, float], capacity_bytes: int) -> None:
        self._work_s = work_s
        self.queue = Backlog(capacity_bytes)

    def add(self, ctx: DeviceContext, observation: Observation) -> None:
        self.queue.add(ctx, observation)
        self._begin(ctx)

    @property
    def current(self) -> Observation:
        (observation,) = self.queue.begun.values()
        return observation

    def done(self, ctx: DeviceContext) -> Observation:
        observation = self.queue.end(self.current.id)
        self._begin(ctx)
        return observation

    def _begin(self, ctx: DeviceContext) -> None:
        if not self.queue.begun and (observation := self.queue.begin()):
            ctx.set_timer(WORK, work_time_s(self._work_s, observation.kind))


class Carrier(Message, frozen=True, array_like=True):
    """A message that its sender keeps until the receiver has acknowledged it."""

    transport = "stream"
    carries_payload = True
    bytes_max = 3 * 1024 * 1024  # the limit that the messages of a user's protocol have by default
    observation: Observation


class Outbox:
    """The messages for one peer. After a broken connection, it waits for `resume` and sends them again.

    `wrap` makes the message for an observation.
    """

    def __init__(self, peer: str, capacity_bytes: int, wrap: Callable[[Observation], Carrier]) -> None:
        self._peer = peer
        self._wrap = wrap
        self.queue = Backlog(capacity_bytes)
        self._sent_bytes = 0
        self._is_broken = False

    def add(self, ctx: DeviceContext, observation: Observation) -> None:
        self.queue.add(ctx, observation)
        self._send(ctx)

    def on_acknowledged(self, ctx: DeviceContext, observation_id: ObservationId) -> None:
        if observation_id in self.queue.begun:
            self._sent_bytes -= len(self.queue.end(observation_id).payload) + _HEADER_BYTES
            self._send(ctx)

    def on_broken(self) -> None:
        self.queue.put_back()
        self._sent_bytes = 0
        self._is_broken = bool(self.queue)

    def resume(self, ctx: DeviceContext) -> None:
        self._is_broken = False
        self._send(ctx)

    def _send(self, ctx: DeviceContext) -> None:
        while not self._is_broken and self._sent_bytes < WINDOW_BYTES:
            observation = self.queue.begin()
            if observation is None:
                return
            self._sent_bytes += len(observation.payload) + _HEADER_BYTES
            ctx.send(self._peer, self._wrap(observation))
