"""Compares a series' pages with its keys, and rewrites them as few pages that list each observation once.

This one procedure merges the small pages of writers, forgets what clients have deleted, lists what was stored
without limits, and resolves the overlap after a restore. It advances in windows of about one page. Each is a
transaction of its own, so memory is bounded and a crash loses no finished window.

A *page* is a stored list of observations, with the size and storage time of each (`pages`). A *span* is a key
range of one series, small enough to read at once (`spans`). A `Script` is a generator that yields storage
commands and receives their results (`gateway.storage.script`).
"""

from __future__ import annotations

from gateway.storage.retention.pages import PAGE_ROWS, PREFIX, Page, Row
from gateway.storage.retention.slot_access import Conflict, SlotAccess, pages_among
from gateway.storage.retention.spans import Span, rows_of_keys
from gateway.storage.script import Script
from gateway.storage.series.keys import after

_WINDOW_PAGES_MAX = 1000
_WINDOW_ROWS_MAX = 8 * PAGE_ROWS
"""Limits the rows in a window's pages. They can outnumber its keys, which may have been deleted."""
_ATTEMPTS = 5


class Rebuilder:
    """Rebuilds ranges of one series, in ascending order."""

    def __init__(self, slot: SlotAccess, series: bytes) -> None:
        self.corrected = False
        """Whether the pages differed from the keys."""
        self._slot = slot
        self._series = series
        self._pages_from = series
        """The key from which to list pages. No earlier page is known to reach the next window."""

    def rebuild(self, start: bytes, end: bytes) -> Script[list[Span]]:
        """Return the spans of the range."""
        spans = []
        while start < end:
            span = yield from self._next_window(start, end)
            if span.size_bytes:
                spans.append(span)
            start = span.end
        return spans

    def _next_window(self, start: bytes, end: bytes) -> Script[Span]:
        known: dict[bytes, Row] = {}  # so that a second attempt need not read the observations again
        for _ in range(_ATTEMPTS):
            try:
                return (yield from self._try_window(start, end, known))
            except Conflict:
                continue
        raise Conflict(self._slot.number)

    def _try_window(self, start: bytes, end: bytes, known: dict[bytes, Row]) -> Script[Span]:
        slot = self._slot
        keys = yield from slot.list_keys(start, end, limit=PAGE_ROWS)
        if not keys.complete:
            end = after(max(keys.sizes))
        page_keys = yield from slot.list_keys(PREFIX + self._pages_from, PREFIX + end, revision=keys.revision)
        nearby = pages_among(page_keys.sizes)
        # Keep the pages that overlap the window, after shortening it if necessary.
        end = window_end([page for page in nearby if page.last >= start], start, end)
        pages = [page for page in nearby if page.last >= start and page.first < end]

        recorded = yield from slot.read_pages(pages)
        known.update((row.key, row) for row in recorded)
        sizes = {key: size for key, size in keys.sizes.items() if key < end}
        rows = yield from rows_of_keys(slot, sizes, known)
        span = Span(start=start, end=end, revision=keys.revision, pages=pages)
        saved_pages = yield from self._save(span, recorded, rows)
        span.update(rows, saved_pages)

        # Look back by one page, because another sweep may merge it with the pages that follow.
        earlier_starts = [page.first for page in nearby if page.first < start]
        previous_start = max(earlier_starts, default=self._pages_from)
        unfinished_starts = [page.first for page in pages if page.last >= end]
        self._pages_from = min([previous_start, *unfinished_starts])
        return span

    def _save(self, span: Span, recorded: list[Row], rows: list[Row]) -> Script[list[Page] | None]:
        """Make the span's pages list `rows`. What they list outside it goes to other pages."""
        earlier = [row for row in recorded if row.key < span.start]
        inside = [row for row in recorded if span.start <= row.key < span.end]
        later = [row for row in recorded if row.key >= span.end]
        if inside != rows or len(recorded) != sum(page.rows for page in span.pages):
            self.corrected = True
        elif len(span.pages) <= 1 and not earlier and not later:
            # The pages are correct, and there is nothing to merge or to split off.
            return span.pages
        present = set(rows)
        for row in inside:
            if row.chunks and row not in present:
                yield from self._slot.delete_unused_chunks(row)
        parts = earlier, rows, later
        pages = yield from self._slot.replace_pages(self._series, span.pages, parts, span.revision)
        if pages is None:
            return None
        return [page for page in pages if span.start <= page.first < span.end]


def window_end(pages: list[Page], start: bytes, end: bytes) -> bytes:
    """Shorten a window that has too many pages, or that would needlessly cut its last one in two."""
    rows = 0
    reached = start
    for number, page in enumerate(pages):
        too_many = number >= _WINDOW_PAGES_MAX or rows >= _WINDOW_ROWS_MAX
        follows_a_gap = number > 0 and page.first > reached
        needlessly_cut = follows_a_gap and page.last >= end
        if page.first > start and (too_many or needlessly_cut):
            return page.first
        if page.first >= start:
            rows += page.rows
        reached = max(reached, page.last)
    return end
