"""The commands that store new observations, together with what retention must know about them.

A *page* is a stored list of observations, with the size and storage time of each (`pages`). A *claim* lists
the keys that an import has brought (`claims`). A large observation is stored in *chunks*, and its own key
holds a *manifest* (`gateway.storage.large_observations`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import chain
from math import ceil

from gateway.storage.large_observations import Manifest
from gateway.storage.retention.claims import ImportClaim
from gateway.storage.retention.pages import PREFIX, Row, encode_pages, encode_rows
from gateway.storage.script import ROUTE_BY_KEY, Script
from gateway.storage.series.keys import UNDATED
from kv.operations import Command
from underlay.node import Context


class Recorder:
    """Builds the commands that store observations. It adds retention's records only if `enabled`."""

    def __init__(
        self, *, enabled: bool, date_s: Callable[[Context], float] = lambda ctx: ctx.unix_now
    ) -> None:
        self._enabled = enabled
        self._date_s = date_s

    def stored_s(self, ctx: Context) -> int:
        """The time of storing to record for a write that begins now."""
        return ceil(self._date_s(ctx)) if self._enabled else UNDATED

    def insertion(
        self, ctx: Context, values: Mapping[bytes, bytes], claims: Sequence[ImportClaim] = ()
    ) -> Command:
        """The command that stores one device's observations or manifests if all their keys are free."""
        if self._enabled:
            rows = [Row.of(key, value, self.stored_s(ctx)) for key, value in values.items()]
            values = {**values, **encode_pages(rows, ctx.rng)}
        for claim in claims:
            values = {**values, **claim.values()}
        arguments = chain.from_iterable(values.items())
        if len(values) == 1:  # SET keeps a large value out of the log
            return b"SET", *arguments, b"NX"
        return b"MSETNX", *arguments

    def announcement(self, ctx: Context, manifest: Manifest) -> Script[None]:
        """Run this before writing chunks, which no page lists until their manifest is stored.

        The announcement explains these keys to a sweep, and lets it remove them if the write never ends.
        """
        if self._enabled:
            row = Row.of(manifest.observation.key(), manifest.encode(), self.stored_s(ctx))
            yield (b"SET", PREFIX + row.chunk_prefix, encode_rows([row])), ROUTE_BY_KEY
