"""Decides which stored observations have expired, and deletes them from the storage tier.

Age counts from the time of storing, because `t_event` may come from a wrong clock or a replayed data set. A
row leaves the ledger only after the tier confirmed the deletion, so a crash repeats it and misses nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from itertools import takewhile
from math import ceil, inf

import msgspec

from gateway.events import Expired
from gateway.large_observations import stored_value
from gateway.retention.inventory import Inventory
from gateway.retention.ledger import PREFIX, Ledger, Row
from kv.client import Client, Reply
from kv.slots import SLOTS, slot_of
from underlay.node import Context, Timer
from underlay.store import prefix_end

SWEEP: Timer = "retention"
INTERVAL_S = 1.0
_BUSY_S = 10.0
_PAUSE_S_MAX = 60.0
"""Limits the delay if the clock is set forward."""
_DAY_S = 86_400
_COMPLETE = PREFIX + b"complete"
"""Present once the ledger includes what was stored before it began."""
_KEYS_PER_DEL = 128

RECOUNT_KEY = b"retention:recount"
"""In the storage tier: the Unix time of the last restore or lost gateway. Both leave observations that are in
no ledger. When it changes, each gateway replaces its earlier rows with an inventory of its share of slots."""
_RECOUNTED = PREFIX + b"last-recount"


class Retention(msgspec.Struct, frozen=True):
    """Limits on the observations in the storage tier. None means no limit."""

    keep_days: float | None = None
    keep_bytes: int | None = None
    """The total size of keys and values, counted once and not per replica."""
    gateways: int = 1
    """How many gateways write to the tier. Each has an equal part of `keep_bytes`."""
    index: int = 0
    """This gateway's position among them."""
    recounts: bool = False
    """Whether to check `RECOUNT_KEY` before each sweep."""

    @property
    def enabled(self) -> bool:
        return self.keep_days is not None or self.keep_bytes is not None


class Sweeper:
    """One gateway's retention.

    Args:
        spooled: keys that wait to be stored; `stored` will be called for them.
        deleting: called with each key before it is deleted.
    """

    def __init__(
        self,
        retention: Retention,
        client: Client[Context],
        spooled: Container[bytes],
        deleting: Callable[[bytes], object],
    ) -> None:
        self._retention = retention
        self._client = client
        self._spooled = spooled
        self._deleting = deleting
        self._ledger = Ledger()
        self._resting = False
        """Whether the next sweep is further away than `INTERVAL_S`."""
        self._stored_s = inf

    def on_start(self, ctx: Context) -> None:
        if self._retention.enabled:
            self._ledger.load(ctx.store)
            self.sweep(ctx)
            return
        for key, _ in list(ctx.store.scan(PREFIX, prefix_end(PREFIX))):  # the ledger would go stale
            ctx.store.delete(key)

    def stored(self, ctx: Context, key: bytes, value: bytes) -> None:
        """Record a new observation, in the handler that removes it from the spool."""
        if self._retention.enabled:
            self._ledger.append(ctx.store, Row.of(ceil(ctx.unix_now), key, stored_value(value)))
            self._stored_s = ctx.now
            if self._resting:
                self._resting = False
                ctx.set_timer(SWEEP, INTERVAL_S)

    def sweep(self, ctx: Context) -> None:
        """Delete what has expired. Call when the timer `SWEEP` fires."""
        self._resting = False
        if self._retention.recounts:
            self._client.call(ctx, (b"GET", RECOUNT_KEY), self._on_recount_time)
        else:
            self._sweep(ctx)

    def _on_recount_time(self, ctx: Context, reply: Reply) -> None:
        value = reply.outcome.value if reply.outcome else None
        if isinstance(value, bytes) and value.isdigit() and value != ctx.store.get(_RECOUNTED):
            until_s = float(value)
            while rows := list(takewhile(lambda row: row.stored_s < until_s, self._ledger.oldest(ctx.store))):
                self._ledger.remove(ctx.store, rows)
            ctx.store.delete(_COMPLETE)
            ctx.store.put(_RECOUNTED, value)
        self._sweep(ctx)

    def _sweep(self, ctx: Context) -> None:
        if ctx.store.get(_COMPLETE) is None:
            index, count = self._retention.index, self._retention.gateways
            inventory = Inventory(self._client, self._on_inventory)
            inventory.start(ctx, SLOTS * index // count, SLOTS * (index + 1) // count - 1)
        elif rows := self._expired(ctx):
            self._delete(ctx, rows)
        else:
            pause_s = self._pause_s(ctx)
            self._resting = pause_s > INTERVAL_S
            ctx.set_timer(SWEEP, pause_s)

    def _pause_s(self, ctx: Context) -> float:
        """While nothing new is stored, only the oldest observation can expire."""
        if ctx.now - self._stored_s < _BUSY_S:
            return INTERVAL_S
        oldest_s = next((row.stored_s for row in self._ledger.oldest(ctx.store)), inf)
        left_s = oldest_s + (self._retention.keep_days or inf) * _DAY_S - ctx.unix_now
        return max(INTERVAL_S, min(left_s, _PAUSE_S_MAX))

    def _expired(self, ctx: Context) -> list[Row]:
        limits = self._retention
        excess_bytes = self._ledger.size_bytes - (limits.keep_bytes or inf) / limits.gateways
        cutoff_s = ctx.unix_now - (limits.keep_days or inf) * _DAY_S
        rows = []
        for row in self._ledger.oldest(ctx.store):
            if excess_bytes <= 0 and row.stored_s > cutoff_s:
                break
            rows.append(row)
            excess_bytes -= row.size_bytes
        return rows

    def _delete(self, ctx: Context, rows: list[Row]) -> None:
        by_slot: dict[int, list[list[bytes]]] = {}
        for row in rows:
            self._deleting(row.key)
            batches = by_slot.setdefault(slot_of(row.key), [])
            if not batches or len(batches[-1]) >= _KEYS_PER_DEL:
                batches.append([])
            batches[-1] += (row.key, *row.chunk_keys)  # one command, so no manifest outlives its chunks
        commands = [(b"DEL", *keys) for batches in by_slot.values() for keys in batches]
        succeeded: list[bool] = []

        def done(ctx: Context, reply: Reply) -> None:
            succeeded.append(reply.outcome is not None and not reply.outcome.failure)
            if len(succeeded) < len(commands):
                return
            if all(succeeded):
                self._ledger.remove(ctx.store, rows)
                ctx.emit(Expired(len(rows), sum(row.size_bytes for row in rows)))
            ctx.set_timer(SWEEP, 0.0 if all(succeeded) else INTERVAL_S)

        for command in commands:
            self._client.call(ctx, command, done)

    def _on_inventory(self, ctx: Context, found: dict[bytes, Row] | None) -> None:
        """Put what the tier held already before the rows that were recorded meanwhile."""
        ctx.set_timer(SWEEP, INTERVAL_S)
        if found is None:
            return
        recorded: list[Row] = []
        while rows := self._ledger.oldest(ctx.store):
            recorded += rows
            self._ledger.remove(ctx.store, rows)
        for row in recorded:
            found.pop(row.key, None)
        stored_s = recorded[0].stored_s if recorded else ceil(ctx.unix_now)
        earlier = [row._replace(stored_s=stored_s) for key, row in found.items() if key not in self._spooled]
        for row in (*earlier, *recorded):
            self._ledger.append(ctx.store, row)
        ctx.store.put(_COMPLETE, b"1")
