"""The duty cycle of a sleeping device: wake, connect, send the queue, sleep (docs/compare/energy.md).

`DutyCycle` wraps the device's dissemination node, so all architectures share one policy. After each handler
it looks at that node's `Backlog`. An empty one ends the connection, and so does a timeout without progress.

After a timeout the device sleeps for twice as long as it tried, and this doubles with each further failure.
New observations do not end that backoff. Otherwise an outage would cost a full timeout for each of them.
Only an urgent reading is worth that.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from enum import Enum, auto
from math import inf
from typing import NamedTuple, cast

import msgspec

from edge.observation import Observed
from underlay.messages import Message
from underlay.node import Address, Context, Node, Timer
from underlay.power.sleep import ModemOff, SleepContext, Slept, WakeCause, Woke
from underlay.retry import RetryPolicy
from underlay.tracing.holdings import Holder, Holding

BACKOFF_RATIO_MIN = 0.75
"""Each backoff is shortened at random, down to this share."""
_PASSES_MAX = 2
_BACKOFF_S_MIN = 1e-3


class Backlog(NamedTuple):
    """What a sleeping device has left to do."""

    observations: int
    """Queued or unacknowledged."""
    progress: int = 0
    """Grows when a peer accepts an observation or a part of one. Retries and refusals do not count."""
    in_flight_bytes: int = 0
    """What a peer that has answered must receive before `progress` can grow. It extends the timeout."""


class ConfirmedParts:
    """Counts the parts of each large observation that each peer has confirmed in one wake-up.

    A peer keeps parts only in memory, so after its restart the sleeper sends them again. That is progress.
    But a peer that loses them every time would keep the sleeper awake until its battery is empty. So a peer
    may confirm an observation's parts twice, and after that it counts as failed.
    """

    def __init__(self) -> None:
        self._counts = Counter[tuple[str, int]]()

    def add(self, peer: str, number: int, *, confirmed: int, parts: int) -> bool:
        """Count parts of the queue's entry `number`. Returns whether the peer is within its limit."""
        self._counts[peer, number] += confirmed
        return self._counts[peer, number] <= _PASSES_MAX * parts


class SleepingNode(Node, Holder):
    """A dissemination node that starts asleep. While asleep, it sends nothing."""

    disconnects = True
    """Whether it needs all of `linger_s` to close a connection before it can open the next."""
    withholds = False
    """Whether it has dealt with an observation without sending anything."""

    def on_wake(self, ctx: Context) -> None:
        """The network is up: connect and send."""

    def on_sleep(self, ctx: Context) -> None:
        """The backlog is empty or has timed out: disconnect, cancel all timers, and keep what is left."""

    def on_network_off(self) -> None:
        """The linger after `on_sleep` is over, so nothing can be sent."""

    def take_ready(self, message: Message | None) -> Sequence[str]:
        """The kinds of the observations that have begun to wait for a connection since the last call.

        Called after each message, and with None after each timer.
        """
        return [message.observation.kind] if isinstance(message, Observed) else []

    def take_settled(self) -> int:
        """How many observations have turned out to need no connection since the last call."""
        return 0

    def backlog(self) -> Backlog:
        """Called after every handler while awake, so it must be cheap."""
        raise NotImplementedError


class SleepConfig(msgspec.Struct, frozen=True, kw_only=True):
    """`underlay.power.sleep.Sleep` with its defaults resolved for one device."""

    batch: float = 1
    interval_s: float | None = None
    wake_on: tuple[str, ...] = ()
    urgent_kinds: frozenset[str] = frozenset()
    """Those of `wake_on` that also end a backoff."""
    timeout_s: float = 10.0
    backoff_max_s: float = 3600.0
    byte_s: float = 0.0
    """Added to the timeout for each byte in flight."""
    spread_s: float = 0.0
    """The longest random wait before waking."""
    connect_s: float = 0.0
    off_above_s: float | None = None
    """The mean time between connections above which a node that `withholds` has its modem switched off."""
    attach_s: float = 0.0
    """Replaces `connect_s` after that."""
    linger_s: float = 0.0
    """How long the network stays up after `on_sleep`, for a disconnect or a late answer."""
    period_s: float = 0.0
    """The mean time between full batches, divided by `batch`. Without batches, that between readings."""
    stop_s: float = inf
    """When its sensors stop for the run's cool-down."""
    drift_ppm: float = 0.0
    """How much faster than the device's clock the timer of `interval_s` runs."""


class _State(Enum):
    ASLEEP = auto()
    WAITING = auto()
    """Asleep until a set time."""
    CONNECTING = auto()
    SENDING = auto()
    CLOSING = auto()


class _Timer(Enum):
    STATE = auto()
    SCHEDULE = auto()
    STOP = auto()


class DutyCycle(Node, Holder):
    """Runs a `SleepingNode`, and switches its device's network."""

    def __init__(self, make: Callable[[], SleepingNode], config: SleepConfig) -> None:
        self.node = make()
        self.protocol = self.node.protocol  # type: ignore[misc]
        self._config = config
        self._state = _State.ASLEEP
        self._cause: WakeCause | None = None
        """Why the next connection is due."""
        self._batched = 0
        """Observations that wait for the next connection."""
        self._settled = 0
        """Observations since the last connection that need none. They fill a batch too."""
        self._failures = 0
        self._observed_s = 0.0
        """When the last of the batched observations came."""
        self._progress_s = 0.0
        """When the connection began or last made progress."""
        self._allowed_s = 0.0
        """How long after `_progress_s` the connection times out."""
        self._backoff_s = 0.0
        self._seen = Backlog(0)
        self._started_s = 0.0
        self._connections = 0
        self._modem_off = False

    def on_start(self, ctx: Context) -> None:
        config = self._config
        self._started_s = ctx.now
        self.node.on_start(ctx)
        if config.interval_s:
            ctx.set_timer(_Timer.SCHEDULE, config.interval_s * ctx.rng.random())
        # A batch may be incomplete when the sensors stop, and no observation would then complete it.
        if 1 < config.batch < inf and config.stop_s < inf:
            ctx.set_timer(_Timer.STOP, config.stop_s - ctx.now)
        if self.node.backlog().observations:
            self._cause = "retry"
        self._follow(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self.node.on_message(ctx, sender, message)
        self._add_to_batch(ctx, self.node.take_ready(message))
        self._follow(ctx)

    def in_memory(self) -> Iterable[Holding]:
        return self.node.in_memory()

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self.node.on_peer_down(ctx, peer)
        self._follow(ctx)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        config = self._config
        if timer is _Timer.STATE:
            self._advance(cast("SleepContext", ctx))
        elif timer is _Timer.SCHEDULE:
            if config.interval_s:
                ctx.set_timer(timer, config.interval_s / (1 + config.drift_ppm * 1e-6))
            if self._batched:
                self._cause = self._cause or "schedule"
        elif timer is _Timer.STOP:
            self._complete_last_batch(ctx)
        else:
            self.node.on_timer(ctx, timer)
            self._add_to_batch(ctx, self.node.take_ready(None))
        self._follow(ctx)

    def _add_to_batch(self, ctx: Context, kinds: Sequence[str]) -> None:
        settled = self.node.take_settled()
        if not (kinds or settled) or self._state in (_State.CONNECTING, _State.SENDING):
            return
        self._batched += len(kinds)
        self._settled += settled
        self._observed_s = ctx.now
        is_full = self._batched and self._batched + self._settled >= self._config.batch
        if is_full or any(kind in self._config.wake_on for kind in kinds):
            self._cause = self._cause or "observation"
        if self._backoff_s and not self._config.urgent_kinds.isdisjoint(kinds):
            self._backoff_s = _BACKOFF_S_MIN
            if self._state is _State.WAITING:
                self._enter(ctx, _State.WAITING, self._backoff_s)

    def _complete_last_batch(self, ctx: Context) -> None:
        """Send the incomplete last batch at the time when running sensors would have filled it."""
        if not self._batched:
            return
        missing_observations = self._config.batch - self._batched - self._settled
        left_s = self._observed_s + missing_observations * self._config.period_s - ctx.now
        if left_s > 1e-3:
            ctx.set_timer(_Timer.STOP, left_s)
        else:
            self._cause = self._cause or "observation"

    def _enter(self, ctx: Context, state: _State, for_s: float) -> None:
        self._state = state
        ctx.set_timer(_Timer.STATE, for_s)

    def _advance(self, ctx: SleepContext) -> None:
        """Move to the next state when the state timer fires."""
        match self._state:
            case _State.WAITING:
                ctx.emit(Woke(self._cause or "retry"))
                self._reset_batch()
                connect_s = self._config.attach_s if self._modem_off else self._config.connect_s
                self._connections += 1
                self._modem_off = False
                self._enter(ctx, _State.CONNECTING, connect_s)
            case _State.CONNECTING:
                ctx.set_awake(True)
                self._send(ctx)
            case _State.SENDING:
                self._give_up(ctx)
            case _State.CLOSING if self._backoff_s:
                ctx.set_awake(False)
                self.node.on_network_off()
                ctx.emit(Slept(self._backoff_s, self.node.backlog().observations))
                self._choose_modem_mode(ctx)
                self._cause = "retry"
                self._enter(ctx, _State.WAITING, self._backoff_s)
            case _State.CLOSING if self._cause:
                self._send(ctx)
            case _State.CLOSING:
                ctx.set_awake(False)
                self.node.on_network_off()
                ctx.emit(Slept())
                self._state = _State.ASLEEP

    def _choose_modem_mode(self, ctx: Context) -> None:
        """Switch a modem in standby off until the next connection, if connections have been rare.

        The plan assumes that every observation is sent, so it holds until the node withholds one.
        """
        config = self._config
        if self._modem_off or config.off_above_s is None or not self.node.withholds:
            return
        if (ctx.now - self._started_s) / (self._connections + 1) > config.off_above_s:
            self._modem_off = True
            ctx.emit(ModemOff(config.attach_s))

    def _give_up(self, ctx: Context) -> None:
        """Close a connection that has made no progress in the allowed time, and back off."""
        self._failures += 1
        policy = RetryPolicy(floor_s=0.0, ceiling_s=self._config.backoff_max_s)
        longest_s = policy.backed_off_s(self._allowed_s, self._failures)
        # The policy's own jitter lengthens a wait, which would exceed the user's `backoff_max_s`.
        backoff_s = longest_s * ctx.rng.uniform(BACKOFF_RATIO_MIN, 1.0)
        self._close(ctx, round(backoff_s, 6))

    def _reset_batch(self) -> None:
        self._batched = self._settled = 0
        self._cause = None

    def _send(self, ctx: Context) -> None:
        self._state = _State.SENDING
        self._reset_batch()
        self._seen = self.node.backlog()
        self._progress_s = ctx.now
        self._allowed_s = 0.0
        self.node.on_wake(ctx)

    def _close(self, ctx: Context, backoff_s: float) -> None:
        self._backoff_s = backoff_s
        self.node.on_sleep(ctx)
        self._enter(ctx, _State.CLOSING, self._config.linger_s)

    def _follow(self, ctx: Context) -> None:
        """After each handler: start a connection if one is due, or check the progress of the current one."""
        # After a success, a node with no connection to close can send again while the network is still up.
        is_listening = self._state is _State.CLOSING and not self._backoff_s and not self.node.disconnects
        if is_listening and self._cause:
            self._send(ctx)
        if self._state is _State.SENDING:
            self._watch(ctx, self.node.backlog())
        elif self._state is _State.ASLEEP and self._cause:
            if self.node.backlog().observations:
                self._enter(ctx, _State.WAITING, self._config.spread_s * ctx.rng.random())
            else:  # the node has discarded them
                self._reset_batch()
        if self._state is _State.ASLEEP:
            self._choose_modem_mode(ctx)

    def _watch(self, ctx: Context, backlog: Backlog) -> None:
        """Close the connection if the backlog is empty, and otherwise adjust its timeout."""
        previous = self._seen
        self._seen = backlog
        if not backlog.observations:
            self._failures = 0
            self._close(ctx, backoff_s=0.0)
            return
        if backlog.progress != previous.progress:
            self._progress_s = ctx.now
            self._allowed_s = 0.0
            if backlog.observations < previous.observations:
                self._failures = 0
        timeout_s = self._config.timeout_s
        allowed_s = timeout_s + backlog.in_flight_bytes * self._config.byte_s
        if allowed_s <= self._allowed_s:
            allowed_s = self._allowed_s  # Time that was granted stays.
            if previous.in_flight_bytes and not backlog.in_flight_bytes:
                # Nothing is in flight any more, so at most one plain timeout remains from now.
                allowed_s = min(allowed_s, ctx.now - self._progress_s + timeout_s)
        if allowed_s != self._allowed_s:
            self._allowed_s = allowed_s
            ctx.set_timer(_Timer.STATE, self._progress_s + allowed_s - ctx.now)
