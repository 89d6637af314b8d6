"""Replicas that compare their states often, for the simulation."""

from __future__ import annotations

from collections import Counter

from kv.integrity.messages import Compared
from kv.integrity.quarantine import Mark
from kv.integrity.replica import CheckedReplica
from kv.integrity.settings import Settings
from kv.integrity.start_check import StartCheck
from kv.server import Server
from underlay.node import Context

FREQUENT = Settings(period_s=2.0, rest_ratio=0.0, retry_s=0.4, poll_s=0.1, patience_s=0.4, initial_wait_s=0.4)


class MemoryArchive:
    """Copies a store in one step, unless it `is_full`."""

    def __init__(self) -> None:
        self.kept: tuple[str, ...] = ()
        self.records: dict[bytes, bytes] = {}
        self.copies: list[dict[bytes, bytes]] = []
        self.is_full = False

    def copy_more(self, ctx: Context, mark: Mark) -> bool:
        if self.is_full:
            raise OSError("the disk is full")
        self.records = dict(ctx.store.scan())
        self.copies.append(self.records)
        self.kept = ("memory",)
        return True


class CountingReplica(CheckedReplica):
    """Counts the verdicts of all comparisons that it hears of."""

    def __init__(self, server: Server, verdicts: Counter[str]) -> None:
        super().__init__(server, MemoryArchive(), FREQUENT)
        self._verdicts = verdicts

    def _follow_start_check(self, ctx: Context, check: StartCheck) -> None:
        if check.disputed:
            self._verdicts["disputed"] += 1
        super()._follow_start_check(ctx, check)

    def _on_compared(self, ctx: Context, compared: Compared) -> None:
        self._verdicts.update(compared.comparison.verdicts.values())
        super()._on_compared(ctx, compared)
