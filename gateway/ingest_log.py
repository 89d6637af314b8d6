"""Tells the owner about data that is not among the readings: refused, invalid, ignored or deleted.

It also reports the progress of packing.
"""

from __future__ import annotations

import re
import sys
from collections import Counter
from contextlib import suppress

from gateway.messages import IgnoredTopic
from underlay.node import Context
from underlay.store import prefix_end
from underlay.support.notices import NoticeLimit
from underlay.wording import counted

TOPICS_MAX = 200
OTHER_TOPICS = "#"
"""Stands for all topics after the first `TOPICS_MAX`. Nobody can publish under this name."""
_UNREPORTED = b"n:unreported-deletions:"
"""The key prefix for each kind's number of deletions that are not in the log yet."""
_TEXT_MAX = 256
_DETAILS = re.compile(r"\d+|'[^']*'")


class IngestLog:
    """Writes to standard error if `enabled`. Senders retry, so each reason appears only now and then."""

    def __init__(self, *, enabled: bool) -> None:
        self._enabled = enabled
        # Each kind of line has a limit of its own, so that a chatty device cannot hide a full disk.
        self._refusals = NoticeLimit()
        self._letters = NoticeLimit()
        self._topics = NoticeLimit()
        self._deletions = NoticeLimit()
        self._unpacked = NoticeLimit()
        self._unreported: Counter[str] = Counter()
        self._ignored: Counter[str] = Counter()

    def refused(self, ctx: Context, endpoint: str, sender: str, reason: str) -> None:
        """Log that input was refused, and that its sender got an error."""
        self._write(ctx, self._refusals, f"{endpoint}: refused", sender, reason)

    def dead_letter(self, ctx: Context, endpoint: str, sender: str, reason: str) -> None:
        self._write(ctx, self._letters, f"{endpoint}: dead letter from", sender, reason)

    def ignored(self, ctx: Context, topic: str, count: int) -> None:
        """Count messages under a topic that no source reads."""
        topic = topic[:_TEXT_MAX]
        if topic not in self._ignored:
            reason = "no source reads this topic; /api/v1/ignored-topics lists all such topics"
            self._write(ctx, self._topics, "mqtt: not storing", topic, reason)
            if len(self._ignored) >= TOPICS_MAX:
                topic = OTHER_TOPICS
        self._ignored[topic] += count

    def skipped(self, ctx: Context, topic: str, reason: str) -> None:
        """Log a message that a source has read without finding anything to store."""
        self._write(ctx, self._topics, "mqtt: skipped", topic, reason)

    def on_start(self, ctx: Context) -> None:
        """Log the deletions that were still unreported when the gateway stopped."""
        for key, count in list(ctx.store.scan(_UNREPORTED, prefix_end(_UNREPORTED))):
            kind = key.removeprefix(_UNREPORTED).decode()
            self._unreported[kind] = int(count)
            self._report_deleted(ctx, kind)

    def deleted(self, ctx: Context, kind: str, count: int) -> None:
        """Count deletions by retention. The count is saved, because a node is stopped without notice."""
        if not self._enabled or not count:
            return
        self._unreported[kind] += count
        if ctx.room_bytes > 0:
            ctx.store.put(_UNREPORTED + kind.encode(), b"%d" % self._unreported[kind])
        else:  # A failed write would stop the sweep that makes room.
            self._report_deleted(ctx, kind)

    def report_deletions(self, ctx: Context) -> None:
        """Log the counted deletions, by kind. Rate-limited counts wait for a later call."""
        for kind in list(self._unreported):
            if self._deletions.admits(kind, ctx.now):
                self._report_deleted(ctx, kind)

    def retention(self, message: str) -> None:
        self._print(f"retention: {message}")

    def packing(self, progress: str) -> None:
        self._print(f"packing: {progress}")

    def not_packed(self, ctx: Context, reason: str) -> None:
        if self._unpacked.admits(reason, ctx.now):
            self.packing(f"some readings must wait: {reason}")

    def ignored_topics(self) -> tuple[IgnoredTopic, ...]:
        return tuple(IgnoredTopic(topic, count) for topic, count in self._ignored.items())

    def _report_deleted(self, ctx: Context, kind: str) -> None:
        count = self._unreported.pop(kind)
        self.retention(f"deleted {counted(count, 'observation')} of the kind {kind}")
        key = _UNREPORTED + kind.encode()
        if ctx.store.get(key) is not None:
            ctx.store.delete(key)

    def _write(self, ctx: Context, limit: NoticeLimit, action: str, sender: str, reason: str) -> None:
        reason = reason[:_TEXT_MAX]
        # Reasons that differ only in numbers or quoted names share one limit.
        if self._enabled and limit.admits(action + _DETAILS.sub("", reason), ctx.now):
            self._print(f"{action} {sender[:_TEXT_MAX]}: {reason}")

    def _print(self, line: str) -> None:
        if not self._enabled:
            return
        if not line.isprintable():
            line = repr(line)
        with suppress(OSError):  # The log may be on a full disk.
            print(line, file=sys.stderr, flush=True)
