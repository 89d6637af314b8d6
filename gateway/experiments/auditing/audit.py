"""Traces what a gateway's spool and the storage tier really hold at the end of an experiment.

The audit lists the whole tier, so it does not depend on what the gateway remembers. The metrics compare the
list with the acknowledgements in the trace.
"""

from __future__ import annotations

from math import inf

from edge.events import AuditBegan, Audited, AuditEnded, Copy
from edge.observation import Observation
from gateway.delivery.destinations.dispatch import LANES
from gateway.delivery.device_queue import Entry
from gateway.delivery.routing.names import STORE
from gateway.delivery.spool import PREFIX
from gateway.events import ReadBack
from gateway.experiments.auditing.listing import (
    DIGEST_CALL_BYTES,
    DigestListing,
    KnownValue,
    Listing,
    copies_of,
)
from gateway.mapreduce.engine.planning import plan
from gateway.storage.reader import StoreReader
from kv.client import Client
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

    def __init__(self, client: Client[Context], at_s: float | None, *, by_digest: bool = False) -> None:
        self._client = client
        self._reader = StoreReader(client)
        self._at_s = at_s
        self._by_digest = by_digest
        self._known: dict[bytes, KnownValue] = {}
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
        if self._by_digest:
            self._known[key] = KnownValue.of(key, data)
        if self._began:
            self._reader.get(ctx, key, lambda ctx, stored, _: ctx.emit(Audited(copies_of(key, stored))))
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
        listing: Listing
        if any(known.size_bytes > DIGEST_CALL_BYTES for known in self._known.values()):
            listing = DigestListing(self._client, self._reader, self._on_listed, self._known)
        else:
            listing = Listing(self._client, self._reader, self._on_listed)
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
