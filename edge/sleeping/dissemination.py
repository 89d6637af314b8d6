"""Runs a `Dissemination` on a sleeping device, whether or not its author thought of sleep.

`on_observation` and the work that it begins run at once, with the radio off. What they send is `held` until
the duty cycle has connected, so a protocol that sends nothing never connects. The connection lasts while
one of the `timers` waits for an answer, or as long as the protocol declares a backlog.

A node that `connects_first` gets its observations only in a connection, and each of them asks for one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, cast

from edge.dissemination import DisseminationNode
from edge.events import Discarded, Finished, Worked
from edge.observation import Observed, observations_in
from edge.queues.device_queue import DeviceQueue
from edge.sleeping.cycle import Backlog, SleepingNode
from edge.sleeping.held import HeldMessages
from edge.sleeping.timers import Purpose, Timers
from underlay.event import Event
from underlay.messages import Message
from underlay.node import Address, Context, Timer
from underlay.tracing.holdings import Holding


class _TrackingContext:
    """A `Context` that tracks what the protocol has to send, and what keeps the device awake."""

    def __init__(self, ctx: Context, held: HeldMessages) -> None:
        self._ctx = ctx
        self._held = held
        self.timers = Timers(ctx)
        self.declared: int | None = None
        """The protocol's own count from `set_backlog`. While it is None, the timers count instead."""
        self.progress = 0
        self.undecided: dict[str, str] = {}
        """By id, the kinds of the observations that the protocol has not sent, finished or discarded."""
        self.settled = 0
        """How many it has finished or discarded without sending them, since `take_settled`."""
        self.begin(Purpose.OTHER, holds=False)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._ctx, name)

    def begin(self, purpose: Purpose, *, holds: bool) -> None:
        """Call before each handler."""
        self.purpose = purpose
        self._holds = holds
        self.sent: list[Message] = []
        self.backlog_grew = False

    def send(self, peer: Address, message: Message) -> None:
        self.sent.append(message)
        if self._holds:
            self._held.add(self._ctx, peer, message)
        else:
            self._ctx.send(peer, message)

    def emit(self, event: Event) -> None:
        if isinstance(event, Finished | Discarded) and event.id in self.undecided:
            del self.undecided[event.id]
            self.settled += 1
        self._ctx.emit(event)

    def set_timer(self, key: Timer, delay_s: float) -> None:
        self.timers.set(key, delay_s)

    def cancel_timer(self, key: Timer) -> None:
        if key in self.timers.answers and self.purpose is Purpose.OTHER:
            # Without a declared backlog, a cancelled retry timer is the sign that something has arrived.
            if self.declared is None:
                self.progress += 1
            self.purpose = Purpose.ANSWER  # A timer that replaces it is for the next item of the queue.
        self.timers.cancel(key)

    def set_backlog(self, count: int) -> None:
        previous_count = self.declared or 0
        if count < previous_count:
            self.progress += 1
        elif count > previous_count:
            self.backlog_grew = True
        self.declared = count


class SleepingDissemination(SleepingNode):
    disconnects = False

    def __init__(self, make: Callable[[], DisseminationNode], queue_bytes: int) -> None:
        self._node = make()
        self.protocol = self._node.protocol  # type: ignore[misc]
        self._connected = False
        self._network_up = False
        """True while it is connected, and during the linger after that."""
        self._queue = DeviceQueue[Observed](queue_bytes)
        """The observations of a node that connects first."""
        self._held = HeldMessages(queue_bytes)
        self._ready: list[str] = []
        """The next answer of `take_ready`."""
        self._work_recorded_s = 0.0
        """Since when the board has been working without a record of it."""

    def on_start(self, ctx: Context) -> None:
        self._tracked = _TrackingContext(ctx, self._held)
        self._timers = self._tracked.timers
        self._run(Purpose.OTHER, self._node.on_start)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if not isinstance(message, Observed):
            if self._network_up:
                self._run(Purpose.OTHER, self._node.on_message, sender, message)
            else:  # A class A radio also receives after a frame that left when the device already slept.
                self._run_offline(Purpose.OTHER, "", self._node.on_message, sender, message)
        elif not self._node.connects_first:
            self._observe(sender, message)
        elif self._connected:
            self._run(Purpose.ANSWER, self._node.on_message, sender, message)
        else:
            self._ready.append(message.observation.kind)
            self._queue.add(message.observation, message)
            for entry in self._queue.trim():
                ctx.emit(Discarded(entry.id, "queue-full"))

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if self._connected or timer in self._timers.work:
            self._fire(timer)
        else:
            self._timers.expired[timer] = None

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._run(Purpose.OTHER, self._node.on_peer_down, peer)

    def on_wake(self, ctx: Context) -> None:
        self._connected = self._network_up = True
        self._held.release(ctx)
        self._timers.start_postponed()
        self._run(Purpose.ANSWER, self._node.on_wake)
        while entry := self._queue.oldest():
            self._queue.remove(entry)
            self.on_message(ctx, ctx.address, entry.item)
        self._fire_expired()

    def on_sleep(self, ctx: Context) -> None:
        self._run(Purpose.OTHER, self._node.on_sleep)
        self._connected = False
        if not self._timers.work:
            self._tracked.undecided.clear()

    def on_network_off(self) -> None:
        self._network_up = False

    def in_memory(self) -> Iterator[Holding]:
        yield Holding([*self._queue.ids(), *self._held.contents()])
        yield from self._node.in_memory()

    def take_ready(self, message: Message | None) -> Sequence[str]:
        ready, self._ready = self._ready, []
        return ready

    def take_settled(self) -> int:
        settled, self._tracked.settled = self._tracked.settled, 0
        self.withholds |= settled > 0
        return settled

    def backlog(self) -> Backlog:
        count = self._tracked.declared
        if count is None:
            count = len(self._timers.answers)
            if self._connected:  # A timer without a delay is a common way to send.
                count += sum(work.delay_s <= 0 for work in self._timers.work.values())
        return Backlog(len(self._queue) + max(count, len(self._held)), self._tracked.progress)

    def _observe(self, sender: Address, message: Observed) -> None:
        observation_id = str(message.observation.id)
        # The protocol has neither sent an earlier observation, nor is it working on one: it collects them.
        if self._tracked.undecided and not (self._timers.work or self._connected):
            self.withholds = True
        self._tracked.undecided[observation_id] = message.observation.kind
        self._run_offline(Purpose.WORK, observation_id, self._node.on_message, sender, message)
        # The board is awake now. If it is going to connect, the expired timers wait for that.
        if not self._connected and not self.backlog().observations:
            self._fire_expired()

    def _fire_expired(self) -> None:
        for timer in list(self._timers.expired):
            if timer in self._timers.expired:  # an earlier handler may have moved it
                self._fire(timer)

    def _fire(self, timer: Timer) -> None:
        self._record_work()
        work = self._timers.work.get(timer)
        observation_id = work.observation_id if work else ""
        self._run_offline(self._timers.take(timer), observation_id, self._node.on_timer, timer)

    def _run_offline(
        self, purpose: Purpose, observation_id: str, handler: Callable[..., None], *arguments: object
    ) -> None:
        """Run a handler that may find no connection, and note which observations then wait for one."""
        self._run(purpose, handler, *arguments, observation_id=observation_id, holds=not self._connected)
        tracked = self._tracked
        undecided = tracked.undecided
        kinds = []
        if tracked.sent or tracked.backlog_grew:
            carried = dict.fromkeys(str(observation.id) for observation in observations_in(tracked.sent))
            # A message without a new observation, such as a result, stands for the oldest.
            ids = [id_ for id_ in carried if id_ in undecided] or [next(iter(undecided), "")]
            kinds = [undecided.pop(id_, "") for id_ in ids]
        if self._connected:
            return
        self._ready += kinds
        # A protocol that sends one message at a time keeps the other observations until it has an answer.
        if not self._timers.work and self.backlog().observations:
            self._ready += undecided.values()
            undecided.clear()

    def _run(
        self,
        purpose: Purpose,
        handler: Callable[..., None],
        *arguments: object,
        observation_id: str = "",
        holds: bool = False,
    ) -> None:
        tracked = self._tracked
        self._record_work()
        tracked.begin(purpose, holds=holds)
        handler(cast("Context", tracked), *arguments)
        if tracked.sent and tracked.purpose is Purpose.WORK:
            tracked.purpose = Purpose.ANSWER
        self._timers.classify_new(tracked.purpose, observation_id, connected=self._connected)

    def _record_work(self) -> None:
        """Record the time since the last handler, if work was pending. Work that overlaps counts once."""
        if self._node.records_work:
            return
        now_s = self._tracked.now
        work = next(iter(self._timers.work.values()), None)
        if work and now_s > self._work_recorded_s:
            self._tracked.emit(Worked(work.observation_id, now_s - self._work_recorded_s))
        self._work_recorded_s = now_s
