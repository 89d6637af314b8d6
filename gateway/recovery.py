"""Finds each series' newest observation in the storage tier, for a gateway whose disk has no registry yet."""

from __future__ import annotations

from edge.observation import Observation
from gateway.registry import Registry
from gateway.retention.inventory import Inventory
from gateway.retention.ledger import Row
from gateway.store_reader import StoreReader
from kv.client import Client
from kv.slots import SLOTS
from underlay.node import Context, Timer

RECOVER: Timer = "recover"
RETRY_S = 1.0
_COMPLETE = b"n:registry-complete"
"""Present once the registry includes what was stored before it began."""


class Recovery:
    """Reads the whole tier once in the life of a gateway's disk."""

    def __init__(self, client: Client[Context], registry: Registry) -> None:
        self._client = client
        self._reader = StoreReader(client)
        self._registry = registry
        self._unread: list[bytes] = []

    def run(self, ctx: Context) -> None:
        """Call at the start, and when the timer `RECOVER` fires."""
        if ctx.store.get(_COMPLETE) is None:
            Inventory(self._client, self._on_inventory).start(ctx, 0, SLOTS - 1)

    def _on_inventory(self, ctx: Context, found: dict[bytes, Row] | None) -> None:
        if found is None:
            ctx.set_timer(RECOVER, RETRY_S)
            return
        # Keys begin with `obs:{device}:kind:`, and come in order of time.
        self._unread = list({tuple(key.split(b":", 3)[:3]): key for key in found}.values())
        self._read_next(ctx)

    def _read_next(self, ctx: Context) -> None:
        if self._unread:
            self._reader.get(ctx, self._unread[-1], self._on_read)
        else:
            ctx.store.put(_COMPLETE, b"1")

    def _on_read(self, ctx: Context, found: list[Observation | None], problem: str) -> None:
        if problem:
            ctx.set_timer(RECOVER, RETRY_S)
            return
        key = self._unread.pop()
        for observation in filter(None, found):
            self._registry.found(observation, key, ctx.now, ctx.unix_now)
        self._read_next(ctx)
