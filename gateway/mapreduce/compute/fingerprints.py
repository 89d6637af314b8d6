"""Fingerprints all readings of a job, to find those that share an instant across splits and files.

Each reading gives two hashes: one of its series and instant, and one that also covers its value. A map task
writes both as sorted arrays. Equal hashes of the second kind are repeated readings. If there are fewer
distinct hashes of the first kind than of the second, a series has two values at one instant. Hashes only
point to such readings; `output.input_check` compares the rows themselves before it stops a job.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, compress, pairwise
from operator import eq
from pathlib import Path
from typing import Any, BinaryIO

import msgspec
import numpy as np
from numpy.typing import NDArray
from xxhash import xxh3_64_intdigest

from gateway.mapreduce.aggregates.coded import Coded, Doubles
from gateway.mapreduce.aggregates.columns import takes_numbers
from gateway.mapreduce.compute.batches import DEVICE, KIND, T_EVENT, Batch
from gateway.mapreduce.model.inputs import FileSplit
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.operators import Field, Grouping
from gateway.mapreduce.model.query import SEQUENCE, VALUE, Getter
from gateway.mapreduce.model.records import Record
from gateway.validation import UNNUMBERED_MIN
from underlay.data.tables.layout import Layout
from underlay.data.tables.survey import SENTINELS, outliers
from underlay.support.pool import on_threads

Hashes = NDArray[np.uint64]

ERAS_S = (-5_364_662_400, 0, 31_536_000, 315_532_800, 4_102_444_800)
"""The years 1800, 1970, 1971, 1980 and 2100, between which times are counted."""
_PREFIX = np.uint64(0xFFFFF << 44)
"""Both hashes of a reading have these bits in common, so that they can be compared range by range."""
_RANGE_ROWS = 2_000_000
"""About this many hashes are in memory at a time."""
_CACHED_ROWS = 100_000
"""So many are sorted within the processor's cache."""
_THREADS = 2
_LATE_MAX = 4
_KINDS_MAX = 4
_SENTINELS = frozenset(SENTINELS)
_RECORDS_MAX = 4096
_ALL_SUSPECTS_ROWS_MAX = 50_000
"""In a larger input only one suspect is looked up, which needs fewer splits to be read again."""


class Tally(msgspec.Struct):
    """What one split holds."""

    runs: list[int] = []
    """The number of readings in each pair of sorted arrays."""
    unselected: int = 0
    """Rows that the job does not select. Not counted in a wide table, whose rows hold several kinds."""
    empty: int = 0
    """Selected readings without a value."""
    eras: dict[int, int] = {}
    """The number of readings by how many of `ERAS_S` their time has reached."""
    zeros: int = 0
    """Selected readings with the value 0."""
    texts: int = 0
    """Selected readings whose value is text. Not counted if the job skips them as bad records."""
    sentinels: set[int | float] = set()
    """Numbers such as -999 that stand out among the values beside them."""
    kinds: dict[str, None] = {}
    """The first few kinds of the selected readings."""
    numbering: list[tuple[str, float, int]] = []
    """For a job that counts sequence numbers: device, time and number at both ends of each rising run."""


class Findings(msgspec.Struct, frozen=True):
    """What the fingerprints of a whole input show."""

    tallies: tuple[tuple[FileSplit, Tally], ...]
    repeated: int
    conflicting: int
    """Readings whose series has another value at the same instant."""
    suspects: tuple[int, ...]
    """Hashes of series and instant. At least one belongs to such a reading."""
    suspect_splits: tuple[FileSplit, ...]


class Fingerprints:
    """Hashes the readings of one split. Fields by which the job groups belong to the series."""

    def __init__(self, job: Job, layout: Layout | None, file: BinaryIO | None = None) -> None:
        grouping = job.operator if isinstance(job.operator, Grouping) else Grouping((), ())
        self.instant: list[Getter] = [T_EVENT, DEVICE, KIND, *_fields(grouping.key_parts)]
        counts_sequence = any(column.value is SEQUENCE for column in grouping.columns)
        if layout and (layout.native or layout.payload >= 0 or (counts_sequence and layout.sequence >= 0)):
            self.instant.append(SEQUENCE)  # the store, or the job, tells readings apart by their numbers
        self.values: list[Getter] = [VALUE, *_fields(column.value for column in grouping.columns)]
        self.getters = [*self.instant, *self.values]
        self._takes_value = any(column.value is VALUE for column in grouping.columns)
        self._takes_numbers = any(
            column.value is VALUE and takes_numbers(column.aggregate) for column in grouping.columns
        )
        self._counts_sequence = counts_sequence and SEQUENCE in self.instant
        self.tally = Tally()
        self._takes = job.source.takes()
        self._wide = bool(layout and layout.wide)
        self._file = file
        self._records: list[Record] = []
        self._known: dict[Getter, tuple[list[Any], Hashes]] = {}

    def selected(self, records: Iterable[Any]) -> Iterator[Record]:
        """Yield the records that the job selects, and add them."""
        for record in records:
            if not self._takes(record):
                self.tally.unselected += not self._wide
                continue
            self._records.append(record)
            if len(self._records) >= _RECORDS_MAX or len(record.payload) > 1024:
                self._flush()
            yield record

    def add(self, batch: Batch) -> None:
        """Add selected readings."""
        instants, readings, compared = self.hashes(batch)
        if None in batch[VALUE].values:
            needed = [VALUE] if self._takes_value else self.values
            present = np.any([batch[getter].present() for getter in needed], axis=0)
            self.tally.empty += int(np.count_nonzero(~present))
        if 0 in batch[VALUE].values:
            self.tally.zeros += int(np.count_nonzero(batch[VALUE].test(partial(eq, 0))))
        self._add_odd(batch[VALUE])
        known = self.tally.kinds
        if batch.rows and len(known) < _KINDS_MAX and not known.keys() >= set(batch[KIND].values):
            known.update(dict.fromkeys(batch[KIND].compact().values[:_KINDS_MAX]))
        if self._counts_sequence:
            self.tally.numbering += _ends_of_runs(batch)
        if not compared.all():
            instants, readings = instants[compared], readings[compared]
        eras = np.searchsorted(ERAS_S, batch.times.numbers, side="right")
        if len(eras) and eras.min() == eras.max():
            found = {int(eras[0]): batch.rows}
        else:
            found = dict(enumerate(np.bincount(eras[batch.times.codes]).tolist()))
        self.tally.eras = dict(Counter(self.tally.eras) + Counter(found))
        if len(instants) and self._file:
            self.tally.runs.append(len(instants))
            for hashes in (instants, readings):
                hashes.sort()
                self._file.write(hashes.data)

    def _add_odd(self, column: Coded) -> None:
        types = set(map(type, column.values))
        if str in types and not self._takes_numbers:
            self.tally.texts += int(np.count_nonzero(column.test(lambda value: type(value) is str)))
        if types.isdisjoint((list, dict)) and not _SENTINELS.isdisjoint(column.values):
            numbers = np.array(list(filter(_is_double, column.compact().values)), np.float64)
            self.tally.sentinels.update(outliers(numbers) if len(numbers) else ())

    def finish(self) -> bytes:
        """Add the waiting records, and return the encoded tally."""
        self._flush()
        return msgspec.msgpack.encode(self.tally)

    def batch_of(self, records: Sequence[Record]) -> Batch:
        rows = np.arange(len(records))
        batch = Batch({getter: Coded(list(map(getter, records)), rows) for getter in self.getters})
        batch[T_EVENT] = Doubles(np.array(batch[T_EVENT].values, np.float64), rows)
        return batch

    def hashes(self, batch: Batch) -> tuple[Hashes, Hashes, NDArray[np.bool_]]:
        """Return both hashes of each row, and whether it has a value that the job can use."""
        instants, present = np.zeros(batch.rows, np.uint64), np.zeros(batch.rows, bool)
        for getter in self.instant:
            self._mix_in(instants, getter, batch[getter])
        readings = instants.copy()
        for getter in self.values:
            self._mix_in(readings, getter, batch[getter])
            present |= batch[getter].present() if None in batch[getter].values else True
        if self._takes_numbers and str in map(type, batch[VALUE].values):
            present &= batch[VALUE].test(lambda value: type(value) is not str)  # a bad record is skipped
        readings &= ~_PREFIX
        readings |= instants & _PREFIX
        return instants, readings, present

    def _mix_in(self, hashes: Hashes, getter: Getter, column: Coded) -> None:
        if isinstance(column, Doubles):
            own = _scrambled(column.numbers)
        else:
            values, own = self._known.get(getter, (None, hashes))
            if values is not column.values:
                own = _hashes_of(column.values)
            elif len(own) < len(values):  # the names of a split only grow
                own = np.append(own, _hashes_of(values[len(own) :]))
            self._known[getter] = column.values, own
        hashes += own[0] if len(own) == 1 else own[column.codes]
        hashes *= np.uint64(0x9E3779B97F4A7C15)
        hashes ^= hashes >> np.uint64(29)

    def _flush(self) -> None:
        if self._records:
            self.add(self.batch_of(self._records))
            self._records.clear()


def findings_of(files: Sequence[tuple[FileSplit, Path, Tally]]) -> Findings:
    """Compare the fingerprints of all splits."""
    tallies = tuple((split, tally) for split, _, tally in files)
    rows = sum(sum(tally.runs) for _, tally in tallies)
    ranges = max(rows // _RANGE_ROWS, min(16, rows // _CACHED_ROWS)) + 1
    edges = np.array([(n << 64) // ranges for n in range(1, ranges)], np.uint64) & _PREFIX
    spans = [list(_spans(path, tally, edges)) for _, path, tally in files]
    repeated = conflicting = 0
    suspects, splits = np.zeros(0, np.uint64), list[FileSplit]()

    def read(split: int, kind: int, at: int) -> Hashes:
        found = [np.zeros(0, np.uint64)]
        if spans[split]:
            with open(files[split][1], "rb") as file:
                for start, end in (run[at] for run in spans[split][kind::2]):
                    file.seek(8 * start)
                    found.append(np.frombuffer(file.read(8 * (end - start)), np.uint64))
        return np.concatenate(found)

    def surplus(kind: int, at: int) -> Hashes:
        """Each hash once for every occurrence after its first."""
        hashes = np.concatenate([np.zeros(0, np.uint64), *(read(n, kind, at) for n in range(len(files)))])
        hashes.sort()
        again: Hashes = hashes[1:][hashes[1:] == hashes[:-1]]
        return again

    has_surplus = on_threads(lambda at: len(surplus(0, at)) > 0, range(ranges), _THREADS)
    for at in compress(range(ranges), has_surplus):
        instants = surplus(0, at)
        readings = surplus(1, at)
        repeated += len(readings)
        conflicting += max(0, len(instants) - len(readings))
        if conflicting and not splits:
            prefixes, counts = np.unique(instants & _PREFIX, return_counts=True)
            readings &= _PREFIX
            explained = np.searchsorted(readings, prefixes, "right") - np.searchsorted(readings, prefixes)
            prefixes = prefixes[counts > explained][: None if rows <= _ALL_SUSPECTS_ROWS_MAX else 1]
            suspects = np.unique(instants[np.isin(instants & _PREFIX, prefixes)])
            splits = [files[n][0] for n in range(len(files)) if np.isin(read(n, 0, at), suspects).any()]
    return Findings(tallies, repeated, conflicting, tuple(suspects.tolist()), tuple(splits))


def _spans(path: Path, tally: Tally, edges: Hashes) -> Iterator[list[tuple[int, int]]]:
    """Yield, for each sorted array in a file, where its hashes of each range lie."""
    start = 0
    for size in np.repeat(tally.runs, 2).tolist():
        cuts = (
            np.searchsorted(np.fromfile(path, np.uint64, size, offset=8 * start), edges) if len(edges) else ()
        )
        yield list(pairwise([start, *(start + int(cut) for cut in cuts), start + size]))
        start += size


def _ends_of_runs(batch: Batch) -> list[tuple[str, float, int]]:
    rows = sorted(zip(*(batch[each].tolist() for each in (DEVICE, T_EVENT, SEQUENCE)), strict=True))
    breaks = (pair for pair in pairwise(rows) if pair[0][0] != pair[1][0] or starts_again(*pair))
    return [*rows[:1], *chain.from_iterable(breaks), *rows[-1:]]


def starts_again(before: tuple[str, float, int], after: tuple[str, float, int]) -> bool:
    """Whether a device's counter has wrapped or was reset. A small step back is only a late message."""
    return before[0] == after[0] and 2 * after[2] + _LATE_MAX < before[2] < UNNUMBERED_MIN


def _fields(getters: Iterable[Getter]) -> list[Getter]:
    return list({getter.name: getter for getter in getters if isinstance(getter, Field)}.values())


def _hashes_of(values: list[Any]) -> Hashes:
    """Numbers that are equal as doubles have the same hash."""
    types = set(map(type, values))
    if types == {str}:
        texts = (value.encode(errors="surrogatepass") for value in values)
        return np.fromiter(map(xxh3_64_intdigest, texts), np.uint64, len(values))
    hashes = np.zeros(len(values), np.uint64)
    numbers = np.array([value if _is_double(value) else 0 for value in values] if types - {float} else values)
    hashes[:] = _scrambled(numbers.astype(np.float64))
    for at, value in enumerate(values if types - {float} else ()):
        if not _is_double(value):
            text = value if type(value) is str else f"\0{value!r}"
            hashes[at] = xxh3_64_intdigest(text.encode(errors="surrogatepass"))
    return hashes


def _is_double(value: Any) -> bool:
    return type(value) is float or (type(value) is int and -(1 << 53) <= value <= 1 << 53)


def _scrambled(numbers: NDArray[np.float64]) -> Hashes:
    """The finalizer of SplitMix64 over the bits of doubles. Adding 0 turns -0.0 into 0.0."""
    bits = (numbers + 0.0).view(np.uint64)
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB)):
        bits ^= bits >> np.uint64(shift)
        bits *= np.uint64(factor)
    bits ^= bits >> np.uint64(31)
    return bits
