"""Traces what a gateway's spool and the storage tier really hold at the end of an experiment.

The audit lists the whole tier, so it does not depend on what the gateway remembers. The metrics compare the
list with the acknowledgements in the trace.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf

from edge.events import AuditBegan, Audited, AuditEnded, Copy
from edge.observation import Observation
from gateway.delivery.destinations.dispatch import LANES
from gateway.delivery.device_queue import Entry
from gateway.delivery.routing.routes import STORE
from gateway.delivery.spool import PREFIX
from gateway.events import ReadBack
from gateway.mapreduce.engine.planning import plan
from gateway.mapreduce.model.inputs import StoreSplit
from gateway.storage.large_observations import CHUNK_TRY_S
from gateway.storage.reader import StoreReader, page_command, parse_page, problem_of
from kv.client import Client, Reply
from underlay.node import Context, Timer
from underlay.store import prefix_end

AUDIT: Timer = "read-back"
RETRY_S = 0.1
PROBE_INTERVAL_S = 1.0
PROBE_BYTES_MAX = 1024
"""Larger values are not probed, so that probes do not load the links."""
_SPOOL = PREFIX + STORE.encode() + b":"


class Audit:
    """One gateway's audit, which begins at `at_s` on its clock. None disables it."""

    def __init__(self, client: Client[Context], at_s: float | None) -> None:
        self._client = client
        self._reader = StoreReader(client)
        self._at_s = at_s
        self._began = False
        self._next_probe_s = -inf
        self._written: dict[bytes, tuple[str, str]] = {}
        """The id and digest of each write between the gateway's start and the audit, by key."""

    def on_start(self, ctx: Context) -> None:
        if self._at_s is not None:
            ctx.set_timer(AUDIT, max(0.0, self._at_s - ctx.now))

    def on_stored(self, ctx: Context, key: bytes, entry: Entry, data: bytes) -> None:
        """Track a completed write.

        Once the audit has begun, its listing may miss the write, so the key is read back separately. Before
        the audit, some keys are read back as probes, which expose stale reads.
        """
        if self._at_s is None:
            return
        if self._began:
            self._reader.get(ctx, key, lambda ctx, stored, _: ctx.emit(Audited(_copies(key, stored))))
            return
        self._written[key] = entry.id, Observation.decode(data).fingerprint().hex()
        if ctx.now >= self._next_probe_s and entry.size_bytes <= PROBE_BYTES_MAX:
            self._next_probe_s = ctx.now + PROBE_INTERVAL_S
            self._client.call(ctx, (b"GET", key), lambda _ctx, _reply: None)  # the history has the reply

    def on_timer(self, ctx: Context) -> None:
        """Call when the timer `AUDIT` fires."""
        self._began = True
        spooled = (Observation.decode(data) for _, data in ctx.store.scan(_SPOOL, prefix_end(_SPOOL)))
        ctx.emit(AuditBegan(tuple(Copy.of(observation.key(), observation) for observation in spooled)))
        listing = _Listing(self._client, self._reader, self._on_listed)
        plan(ctx, self._client, LANES, listing.start)

    def _on_listed(self, ctx: Context, copies: list[Copy] | None) -> None:
        if copies is None:  # a failed read does not prove a loss
            ctx.set_timer(AUDIT, RETRY_S)
            return
        ctx.emit(AuditEnded(tuple(copies)))
        digests = {copy.digest for copy in copies}
        missing = tuple(
            observation_id for observation_id, digest in self._written.values() if digest not in digests
        )
        ctx.emit(ReadBack(len(self._written), missing))


class _Listing:
    """Reads every observation in the tier, `LANES` requests at a time. `done` gets None after a failure."""

    def __init__(
        self, client: Client[Context], reader: StoreReader, done: Callable[[Context, list[Copy] | None], None]
    ) -> None:
        self._client = client
        self._reader = reader
        self._done = done
        self._steps: deque[Callable[[Context], None]] = deque()
        self._running = 0
        self._pumping = self._failed = False
        self._copies: list[Copy] = []

    def start(self, ctx: Context, splits: list[StoreSplit], problem: str) -> None:
        self._failed = bool(problem)
        for split in splits:
            for slots in split.slots:
                self._steps.append(partial(self._read, split.group, slots, b""))
        self._pump(ctx)

    def _pump(self, ctx: Context) -> None:
        """Start waiting steps while lanes are free. Report the result once none is running."""
        if self._pumping:  # a step that decodes a small value calls `_pump` again before it returns
            return
        self._pumping = True
        while self._steps and self._running < LANES and not self._failed:
            self._running += 1
            step = self._steps.popleft()
            step(ctx)
        self._pumping = False
        if not self._running:
            copies = None if self._failed else self._copies
            self._done(ctx, copies)

    def _finish_step(self, ctx: Context, problem: str) -> None:
        self._running -= 1
        if problem:
            self._failed = True
        self._pump(ctx)

    def _read(self, group: str, slots: tuple[int, int], after: bytes, ctx: Context) -> None:
        def on_page(ctx: Context, reply: Reply) -> None:
            if reply.outcome is not None and not reply.outcome.failure:
                values, continue_after = parse_page(reply.outcome.value)
                for key, value in values.items():
                    self._steps.append(partial(self._decode, key, value))
                if continue_after is not None:
                    self._steps.append(partial(self._read, group, slots, continue_after))
            self._finish_step(ctx, problem_of(reply))

        self._client.call(ctx, page_command(slots, after), on_page, group=group, try_s=CHUNK_TRY_S)

    def _decode(self, key: bytes, value: bytes, ctx: Context) -> None:
        def on_decoded(ctx: Context, observations: list[Observation | None], problem: str) -> None:
            self._copies += _copies(key, observations)
            self._finish_step(ctx, problem)

        self._reader.decode(ctx, [value], on_decoded)


def _copies(key: bytes, stored: list[Observation | None]) -> tuple[Copy, ...]:
    return tuple(Copy.of(key, observation) for observation in stored if observation is not None)
