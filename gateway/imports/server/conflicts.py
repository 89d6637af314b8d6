"""Finds the stored readings that have an imported reading's series and instant, but say something else.

Events may share an instant, so they contradict nothing. Readings with different sequence numbers are
different readings too. A missing value contradicts a stored one, because that is how a correction withdraws
it. A value for a stored gap only fills it.

The scripts only read, and may raise `DamagedBlock`. A *remainder* has the other cells of an imported row
(`gateway.storage.import_records.tables`).
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import groupby

import numpy as np
from msgspec.structs import replace

from edge.observation import Observation, series_prefix
from gateway.devices.values import has_value
from gateway.observations.formats.values import in_base_unit, unit_of
from gateway.observations.readings import is_event, json_value, whole_value
from gateway.observations.validation import UNNUMBERED_MIN
from gateway.storage.deletion.digests import Digests, block_digests, loose_digests
from gateway.storage.deletion.messages import PreviewPart
from gateway.storage.identity import content_of, flattened, is_imported_as, own_keys, says_the_same
from gateway.storage.import_records.conflicts import Conflict, Conflicts
from gateway.storage.import_records.readings import Readings
from gateway.storage.import_records.tables import READINGS, REMAINDER_KIND, checksum
from gateway.storage.instants import DELAY_S_MAX, delay_ms
from gateway.storage.large_observations import stored_observation
from gateway.storage.script import Script
from gateway.storage.series.block import Block, Floats
from gateway.storage.series.codec import decode_block
from gateway.storage.series.reader import read_page

_Stored = dict[bytes, Observation]
"""Readings of one series, by key."""
_NO_DIGESTS: Digests = np.zeros(0, np.uint64)


class ConflictScripts:
    """Compares the readings of one request with the store."""

    def __init__(self, readings: Readings) -> None:
        self._readings = readings
        self._found = Conflicts()

    def __iter__(self) -> Iterator[Script[None]]:
        """A script for each block, or for each series' rows."""
        if isinstance(self._readings, dict):
            for key, value in self._readings.items():
                block = decode_block(key, value)
                if block.kind != REMAINDER_KIND:
                    yield self._compare_block(block)
        else:
            values = filter(_is_state, (reading.observation for reading in self._readings))
            for _, rows in groupby(values, lambda row: (row.id.device, row.kind)):
                yield self._compare_rows(list(rows))

    def outcome(self) -> Conflicts:
        return self._found

    def _compare_block(self, block: Block) -> Script[None]:
        """Find the instants that need a closer look by column. A repeated import has none."""
        others = yield from _stored_at(block.series, block.t_event, skipped=block_digests(block))
        times_s = [time_s for other in others.values() for time_s in (other.t_event, other.t_gen)]
        suspects = block.take(np.isin(block.t_event, times_s))
        rows = list(filter(_is_state, suspects.observations()))
        if rows:
            yield from self._compare_rows(rows)

    def _compare_rows(self, rows: list[Observation]) -> Script[None]:
        device, kind = rows[0].id.device, rows[0].kind
        stored = yield from _stored_at(series_prefix(device, kind), _times_s(rows))
        rows_by_time = _by_time(rows)
        instants = defaultdict[float, _Stored](dict)
        for key, old in stored.items():
            # A state that has returned belongs to its sender's time, unless the file has its later one.
            time_s = old.t_event if rows_by_time[old.t_event] else old.t_gen
            instants[time_s][key] = replace(old, t_event=time_s)
        outdated = {
            key: instant[key]
            for time_s, instant in instants.items()
            for key in _surplus(instant, rows_by_time[time_s])
        }
        outdated_by_time = _by_time(outdated.values())
        for row in rows:
            rivals = [
                old for old in outdated_by_time[row.t_event] if _share_instant(row, old) and has_value(old)
            ]
            if rivals and not any(is_imported_as(row, old) for old in instants[row.t_event].values()):
                self._count(row, rivals[0])
        if outdated:
            remainders = yield from _stored_at(
                series_prefix(device, REMAINDER_KIND), _times_s(outdated.values())
            )
            self._outdate({key: stored[key] for key in outdated})
            self._outdate(
                {key: row for key, row in remainders.items() if _lists(row, outdated_by_time[row.t_event])}
            )

    def _count(self, row: Observation, old: Observation) -> None:
        self._found.count += 1
        if self._found.first is None:
            payloads = json_value(old.payload), json_value(row.payload) if has_value(row) else None
            self._found.first = Conflict(row.id.device, row.kind, row.t_event, *payloads)

    def _outdate(self, readings: _Stored) -> None:
        if readings:
            first = next(iter(readings.values()))
            digests = loose_digests({key: reading.encode() for key, reading in readings.items()})
            part = PreviewPart(first.id.device, first.kind, min(readings), max(readings), digests.tobytes())
            self._found.outdated.append(part)


def _stored_at(series: bytes, times_s: Floats, skipped: Digests = _NO_DIGESTS) -> Script[_Stored]:
    """Read a series at these sorted times, with the readings that were moved from them (`instants`).

    Large observations and the `skipped` packed rows are left out.
    """
    found: _Stored = {}

    def key_at(position: int) -> bytes:
        return b"%b%017.3f" % (series, times_s[position])

    def key_after(position: int) -> bytes:
        return b"%b%017.3f" % (series, times_s[position] + DELAY_S_MAX)

    def is_wanted(reading: Observation) -> bool:
        return reading.t_event in wanted_s or (reading.t_gen in wanted_s and delay_ms(reading) > 0)

    start, end = key_at(0), key_after(-1)
    wanted_s = set(times_s.tolist())
    while start < end:
        page = yield from read_page(start, end, has_blocks=True)
        for key, value in page.loose.items():
            reading = stored_observation(value)
            if reading and is_wanted(reading) and key.startswith(reading.key()):
                found[key] = reading
        for block in page.blocks():
            is_at_time = np.isin(block.t_event, times_s) | np.isin(block.t_gen, times_s)
            rows = block.take(is_at_time & ~np.isin(block_digests(block), skipped))
            entries = zip(rows.entry_keys(), rows.observations(), strict=True)
            found.update((key, reading) for key, reading in entries if is_wanted(reading))
        # The store may have far more readings than the import, so skip to its next time.
        position = bisect_left(range(len(times_s)), page.end, key=key_after)
        start = max(page.end, key_at(position)) if position < len(times_s) else end
    return found


def _times_s(readings: Iterable[Observation]) -> Floats:
    return np.unique([reading.t_event for reading in readings])


def _by_time(readings: Iterable[Observation]) -> defaultdict[float, list[Observation]]:
    by_time = defaultdict(list)
    for reading in readings:
        by_time[reading.t_event].append(reading)
    return by_time


def _is_state(reading: Observation) -> bool:
    return not is_event(reading.payload)


def _share_instant(row: Observation, old: Observation) -> bool:
    numbers = row.id.sequence, old.id.sequence
    return row.id.sequence == old.id.sequence or max(numbers) >= UNNUMBERED_MIN


def _surplus(instant: _Stored, rows: Sequence[Observation]) -> Iterator[bytes]:
    """The keys of an instant's readings that its imported rows lack, or have fewer times."""
    copies = defaultdict[bytes, list[bytes]](list)
    for key, old in instant.items():
        if _is_state(old):
            content = b"%d %b" % (old.id.sequence, content_of(old)) if len(instant) > 1 else b""
            copies[content].append(key)
    for keys in copies.values():
        old = instant[keys[0]]
        rivals = [row for row in rows if _share_instant(row, old)]
        if not rivals:
            continue
        kept = sum(row.payload == old.payload or says_the_same(row, old) for row in rivals)
        if 0 < kept < len(keys):
            keys.sort(key=partial(_copy_rank, old, len(keys)))
        yield from keys[kept:]


def _copy_rank(reading: Observation, copies: int, key: bytes) -> int:
    """An import finds its equal rows by their copy numbers, and then among the moved readings."""
    if not key.startswith(reading.key()):
        return copies
    return next((number for number in range(1, copies) if key == own_keys(reading, number)[0]), 0)


def _lists(remainder: Observation, readings: Iterable[Observation]) -> bool:
    """Whether a remainder belongs to the row of one of these readings."""
    cells = whole_value(remainder.payload)
    listed = cells.get(READINGS, ()) if isinstance(cells, dict) else ()
    for reading in readings:
        value = whole_value(reading.payload)
        fields = value if isinstance(value, dict) else {"value": value}
        for _, cell in flattened(fields):
            spellings = cell, in_base_unit(cell, unit_of(fields))
            if any(checksum(reading.kind, number) in listed for number in spellings):
                return True
    return False
