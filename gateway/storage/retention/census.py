"""Finds the spans of every series in the store, without reading the observations.

The census visits only the slots that have gained or lost keys, and lists the keys of their pages and blocks.

Pages can be wrong, because clients may delete observations and a restore adds them. A page whose observations
are gone would make retention delete others needlessly. So the pages are checked against the slot's key count,
which the store knows. Every key must be listed in a page, be an announced chunk, or be one of the few keys
that the visit lists itself. If the numbers differ, the slot's pages are rebuilt. A difference may remain, for
example from a user's own key under `obs:{`. It is then recorded in the slot and expected from then on,
because it could otherwise hide a deletion.

Packing must not make an observation count twice. It only moves observations from loose keys to blocks, so the
census never lists the blocks later than the loose keys. An observation that is packed in between looks like a
deletion, and the next pass counts it.

A *span* is a key range of one series, small enough to read at once (`spans`). A *page* is a stored list of
observations, with the size and storage time of each (`pages`). A *loose* reading has a key of its own, and a
*packed* one is a row of a compressed *block* (`gateway.storage.series`). An *announced chunk* is a piece of a
large observation that no page lists yet (`recording`).
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import accumulate, chain, groupby
from typing import TYPE_CHECKING, NamedTuple

from gateway.storage.retention.claims import ClaimKey, end_key
from gateway.storage.retention.clocks import cutoff_s
from gateway.storage.retention.pages import (
    CHUNKS,
    DEAD_LETTERS,
    PAGE_ROWS,
    PREFIX,
    READINGS,
    Page,
    decode_rows,
    kind_of,
    series_of,
)
from gateway.storage.retention.rebuilding import Rebuilder
from gateway.storage.retention.slot_access import (
    Conflict,
    Listing,
    SlotAccess,
    Sweep,
    chunk_owners,
    pages_among,
)
from gateway.storage.retention.spans import SelfDeletingSpan, Span, spans_of
from gateway.storage.script import ROUTE_BY_KEY, Script, SlotsMissing
from gateway.storage.series.keys import PREFIX as BLOCKS
from gateway.storage.series.keys import BlockKey, end_of
from kv.client.directory import Directory
from kv.operations import Command
from kv.slots import SLOTS

if TYPE_CHECKING:
    from gateway.storage.retention.block_spans import BlockSpan

SPAN_PAGES_MAX = 32
"""A span with more pages is merged. A merge rewrites up to a full page, so it should be infrequent."""
REBUILD_INTERVAL_S = 7 * 86_400
"""The interval between full rebuilds of a slot. They find changes that do not alter its key count."""
ABANDONED_S = 86_400
"""Announced chunks that have no manifest after this long are deleted."""
_UNEXPLAINED = PREFIX + b"unexplained:"
"""The prefix of the key that records a slot's expected difference in key count, unless that is 0.

It is followed by any series of the slot, which supplies the hash tag, and by the difference.
"""
_PASSES_MAX = 10
"""The most passes of one census, so that clients that keep deleting keys cannot block retention."""
_LISTED_KEYS_MAX = 100_000
"""A slot with more pages and foreign keys is rebuilt, which does not need them all in memory."""


class Series(NamedTuple):
    """The loose or the packed part of a series, with its spans in key order."""

    prefix: bytes
    slot: SlotAccess
    spans: Sequence[Span | SelfDeletingSpan]

    @property
    def kind(self) -> str:
        return kind_of(self.prefix)

    @property
    def is_dead_letters(self) -> bool:
        return self.prefix.startswith(DEAD_LETTERS)

    @property
    def size_bytes(self) -> int:
        return sum(span.size_bytes for span in self.spans)


class SlotVersion(NamedTuple):
    """Changes whenever a slot gains or loses a key."""

    group: str
    keys: int
    last_deletion: int


class _Count(Enum):
    """What the spans of a slot are worth."""

    VALID = auto()
    """They hold for as long as the slot keeps its version."""
    PROVISIONAL = auto()
    """They serve for now, but the slot needs another visit."""


@dataclass(slots=True)
class _SlotState:
    version: SlotVersion
    rebuild_at_s: float
    count: _Count = _Count.PROVISIONAL
    spans: dict[bytes, list[Span]] = field(default_factory=dict)
    blocks: dict[bytes, list[BlockSpan]] = field(default_factory=dict)
    checked_pages: set[bytes] = field(default_factory=set)
    """The pages that lie within blocks, and whose keys are known not to be packed too."""


class _Coverage:
    """The ranges of some pages or blocks."""

    def __init__(self, parts: Iterable[Page | BlockKey]) -> None:
        ranges = sorted((part.first, part.last) for part in parts)
        self._firsts = [first for first, _ in ranges]
        self._reached = list(accumulate((last for _, last in ranges), max, initial=b""))
        """Item n is the highest key that any of the first n ranges covers."""

    def overlaps(self, start: bytes, end: bytes) -> bool:
        # Of the ranges that begin before `end`, one must reach `start`.
        return self._reached[bisect_left(self._firsts, end)] >= start


class Census:
    """Caches the spans of all slots between sweeps. One span covers about `PAGE_ROWS` observations."""

    def __init__(self, directory: Directory) -> None:
        self._directory = directory
        self._slots: dict[int, _SlotState] = {}
        self._knows_groups = False

    def take(self, sweep: Sweep) -> Script[list[Series]]:
        """Count the store and return all series. Raises `CommandFailed`, also while slots are moving.

        Slots are visited one after the other, so the first may lose observations before the last is counted.
        The total would then be too high. Passes are therefore repeated until one finds no new deletion.
        """
        for number in range(_PASSES_MAX):
            visited_slots = yield from self._update(sweep, first_pass=number == 0)
            if not visited_slots:
                break
        return list(self._series(sweep))

    def invalidate(self, slot: int) -> None:
        """Force another visit to a slot.

        This is needed because overwriting a key keeps the slot's version.
        """
        self._slots[slot].count = _Count.PROVISIONAL

    def _series(self, sweep: Sweep) -> Iterator[Series]:
        for number, state in self._slots.items():
            for part in (state.spans, state.blocks):
                for prefix, spans in part.items():
                    yield Series(prefix, SlotAccess(sweep, state.version.group, number), spans)

    def _update(self, sweep: Sweep, *, first_pass: bool) -> Script[int]:
        """Visit the slots that need it, and return their number."""
        visited = 0
        versions = yield from self._versions(sweep)
        self._slots = {number: state for number, state in self._slots.items() if number in versions}
        for number, version in versions.items():
            if number not in self._slots:
                delay_s = 0 if version.keys <= PAGE_ROWS else REBUILD_INTERVAL_S  # a small slot costs little
                self._slots[number] = _SlotState(version, rebuild_at_s=sweep.unix_s + delay_s)
            state = self._slots[number]
            slot = SlotAccess(sweep, version.group, number)
            is_provisional = state.count is _Count.PROVISIONAL
            if first_pass:
                needs_visit = is_provisional or state.version != version or state.rebuild_at_s <= sweep.unix_s
            else:
                has_lost_keys = state.version.last_deletion != version.last_deletion
                needs_visit = has_lost_keys or (is_provisional and not slot.full)
            if needs_visit:
                state.version = version
                state.count = _Count.PROVISIONAL  # in case the visit raises
                state.count = yield from _visit(slot, state)
                visited += 1
        return visited

    def _versions(self, sweep: Sweep) -> Script[dict[int, SlotVersion]]:
        if not self._knows_groups:  # any read fills the directory, and one of a moved slot updates it
            yield (b"EXISTS", b"%x" % sweep.rng.getrandbits(32)), ROUTE_BY_KEY
        # The flag stays false if the next call fails, so that the directory is refreshed next time.
        self._knows_groups = False
        versions = yield from slot_versions(self._directory)
        self._knows_groups = True
        return versions


def slot_versions(directory: Directory) -> Script[dict[int, SlotVersion]]:
    """Return the version of each slot that has keys. Raises `SlotsMissing` while slots are moving."""
    versions: dict[int, SlotVersion] = {}
    served_slots = 0
    for group in list(directory.groups):
        group_slots, *columns = yield (b"BH.CHANGES",), group
        served_slots += group_slots
        for number, keys, last_deletion in zip(*columns, strict=True):
            versions[number] = SlotVersion(group, keys, last_deletion)
    if served_slots != SLOTS:
        raise SlotsMissing
    return versions


def reading_bytes(all_series: list[Series]) -> Counter[str]:
    """The size of each kind, without dead letters."""
    sizes = Counter[str]()
    for series in all_series:
        if not series.is_dead_letters:
            sizes[series.kind] += series.size_bytes
    return sizes


def _visit(slot: SlotAccess, state: _SlotState) -> Script[_Count]:
    """Update a slot's spans and blocks."""
    if not state.spans and not state.blocks:
        has_gateway_data = yield from _has_gateway_keys(slot)
        if not has_gateway_data:
            state.rebuild_at_s = slot.sweep.unix_s + REBUILD_INTERVAL_S
            return _Count.VALID
    try:
        skipped = READINGS, DEAD_LETTERS, CHUNKS
        listing = yield from slot.list_keys(b"", b"", limit=_LISTED_KEYS_MAX, skipped=skipped)
    except Conflict:  # too many keys to list at one revision
        listing = None
    if listing is None or not listing.complete:
        blocks = yield from _list_blocks(slot)
        yield from _rebuild(slot, state)
        yield from _count_blocks(slot, state, blocks)
        return _Count.PROVISIONAL
    pages = pages_among(listing.sizes)
    blocks = _blocks_among(listing.sizes)
    yield from _delete_empty_claims(slot, listing, _Coverage(pages))
    count = yield from _update_spans(slot, state, listing, pages)
    yield from _count_blocks(slot, state, blocks)
    return count


def _update_spans(slot: SlotAccess, state: _SlotState, listing: Listing, pages: list[Page]) -> Script[_Count]:
    """Use the pages if they explain the key count, or else rebuild them."""
    explained = len(listing.sizes) + sum(page.rows + page.chunks for page in pages)
    unfinished_chunks = yield from _unfinished_chunks(slot, listing)
    difference = listing.slot_keys - explained - unfinished_chunks
    notes = [key for key in listing.sizes if key.startswith(_UNEXPLAINED)]
    if _is_expected(difference, notes) and slot.sweep.unix_s < state.rebuild_at_s:
        state.spans = yield from _merged_spans(slot, pages, listing.revision)
        return _Count.PROVISIONAL if slot.full else _Count.VALID  # full disks refuse merged pages

    corrected_series = yield from _rebuild(slot, state)
    if corrected_series:
        return _Count.PROVISIONAL
    # The pages are right, so record the remaining difference as expected.
    commands: list[Command] = [(b"DEL", key) for key in notes]
    if state.spans and difference:
        commands.append((b"SET", _UNEXPLAINED + min(state.spans) + b"%d" % difference, b""))
    if commands:
        yield from slot.transact(commands, watched={})
    return _Count.PROVISIONAL if state.spans else _Count.VALID


def _is_expected(difference: int, notes: list[bytes]) -> bool:
    """Whether a difference in key count is the one that the slot's `_UNEXPLAINED` keys record."""
    if not notes:
        return difference == 0
    return all(note.endswith(b":%d" % difference) for note in notes)


def _list_blocks(slot: SlotAccess) -> Script[list[BlockKey]]:
    """List the blocks of a slot. Each series may be read at a different revision."""
    blocks = []
    if slot.sweep.has_blocks:
        for series in (yield from series_in(slot, [BLOCKS])):
            listing = yield from slot.list_keys(BLOCKS + series, end_of(BLOCKS + series))
            blocks += _blocks_among(listing.sizes)
    return blocks


def _blocks_among(keys: Iterable[bytes]) -> list[BlockKey]:
    return [block for block in map(BlockKey.parse, keys) if block is not None]


def _count_blocks(slot: SlotAccess, state: _SlotState, blocks: list[BlockKey]) -> Script[None]:
    if not blocks:
        state.blocks = {}
        return
    from gateway.storage.retention.block_spans import block_spans, delete_shadowed  # noqa: PLC0415 (it loads NumPy)

    state.blocks = block_spans(blocks)
    block_coverage = _Coverage(blocks)
    checked_pages: set[bytes] = set()
    for span in chain.from_iterable(state.spans.values()):
        if block_coverage.overlaps(span.start, span.end):
            page_keys = {page.key for page in span.pages}
            if not page_keys <= state.checked_pages:
                yield from delete_shadowed(slot, span)
            checked_pages |= page_keys
    if not slot.full:
        state.checked_pages = checked_pages


def _has_gateway_keys(slot: SlotAccess) -> Script[bool]:
    """Whether the slot has any gateway data. If not, its keys need not be listed, however many there are."""
    next_key = b""
    prefixes = [DEAD_LETTERS, READINGS, PREFIX]
    if slot.sweep.has_blocks:
        prefixes.append(BLOCKS)
    for prefix in sorted(prefixes):
        # One read finds the next existing key, which may also settle the following prefixes.
        if next_key < prefix:
            listing = yield from slot.list_keys(prefix, b"", limit=1)
            next_key = min(listing.sizes, default=b"\xff")  # the default sorts after every prefix
        if next_key.startswith(prefix):
            return True
    return False


def _delete_empty_claims(slot: SlotAccess, listing: Listing, pages: _Coverage) -> Script[None]:
    """Delete the claims whose loose readings are all gone. Only claims outside all pages are checked."""
    for key in listing.sizes:
        claim = ClaimKey.parse(key)
        if claim is None:
            continue
        start, end = claim.bounds()
        if pages.overlaps(start, end):
            continue
        readings = yield from slot.list_keys(start, end, limit=1)
        if not readings.sizes:
            yield (b"DEL", key, end_key(key)), ROUTE_BY_KEY


def _unfinished_chunks(slot: SlotAccess, listing: Listing) -> Script[int]:
    """Count the announced chunks that have no manifest yet. Clean up after finished and abandoned writes."""
    count = 0
    for key in listing.sizes:
        if not key.startswith(PREFIX + CHUNKS):
            continue
        announcement = yield (b"BH.GETAT", key, b"%d" % listing.revision), ROUTE_BY_KEY
        for row in decode_rows(announcement):
            owners = yield from chunk_owners(row, listing.revision)
            if owners:
                yield (b"DEL", key), ROUTE_BY_KEY
                continue
            chunks = yield from slot.list_keys(
                row.chunk_prefix, end_of(row.chunk_prefix), revision=listing.revision
            )
            count += len(chunks.sizes)
            if row.stored_s < cutoff_s(slot.sweep.clocks, ABANDONED_S):
                yield from slot.delete_unused_chunks(row)
    return count


def _merged_spans(slot: SlotAccess, pages: list[Page], revision: int) -> Script[dict[bytes, list[Span]]]:
    """The spans by series. Those with too many pages or rows are rebuilt."""
    spans: dict[bytes, list[Span]] = {}
    for series, series_pages in groupby(pages, lambda page: series_of(page.first)):
        spans[series] = []
        rebuilder = Rebuilder(slot, series)
        for span in spans_of(series_pages, revision):
            if len(span.pages) > SPAN_PAGES_MAX or sum(page.rows for page in span.pages) > 2 * PAGE_ROWS:
                spans[series] += yield from rebuilder.rebuild(span.start, span.end)
            else:
                spans[series].append(span)
    return spans


def _rebuild(slot: SlotAccess, state: _SlotState) -> Script[list[bytes]]:
    """Rebuild all series of the slot. Return those that had a wrong page."""
    spans: dict[bytes, list[Span]] = {}
    corrected = []
    for series in (yield from series_in(slot, [DEAD_LETTERS, READINGS, PREFIX])):
        rebuilder = Rebuilder(slot, series)
        spans[series] = yield from rebuilder.rebuild(series, end_of(series))
        if rebuilder.corrected:
            corrected.append(series)
    state.spans = spans
    state.rebuild_at_s = slot.sweep.unix_s + REBUILD_INTERVAL_S
    return corrected


def series_in(slot: SlotAccess, prefixes: Iterable[bytes]) -> Script[list[bytes]]:
    """The series that have keys with these prefixes. It takes one read for each."""
    all_series = set()
    for prefix in prefixes:
        start = prefix
        while True:
            listing = yield from slot.list_keys(start, end_of(prefix), limit=1)
            if not listing.sizes:
                break
            (key,) = listing.sizes
            series = series_of(key.removeprefix(PREFIX).removeprefix(BLOCKS))
            if series:
                all_series.add(series)
                # Skip the other keys of this series.
                start = end_of(key[: key.index(series)] + series)
            else:
                start = key + b"\0"
    return sorted(all_series)
