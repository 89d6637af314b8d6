"""Merges the profiles of a job's splits, and finds repeated and conflicting readings.

A *profile* has statistics for each series. A series is *suspect* if they cannot rule out two readings at the
same instant. Only the readings of suspect series are compared one by one. The result is data (`Findings`);
the warnings are written elsewhere.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate
from math import ceil, inf
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.summary import DAY_S
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.tables.checking.profile import (
    ROW,
    Coded,
    Hashes,
    Indexes,
    Profile,
    hashed,
    shared_instants,
    text_hashes,
    turns,
)

ERAS_S = (-inf, -5_364_662_400, 0, 31_536_000, 315_532_800, 4_102_444_800, inf)
"""The boundaries of the eras in which times are counted: the years 1800, 1970, 1971, 1980 and 2100."""
POINT = np.dtype([("series", "u4"), ("file", "u4"), ("instant", "u8"), ("content", "u8")])
"""A reading on disk. `series` is a row of its split's profile, and `file` an index in `split.files`."""
SPAN = np.dtype([("series", "u4"), ("first_s", "f8"), ("last_s", "f8")])
"""The time range of a group in a `Summary`, written instead of the group's points.

The readings of a group have distinct times within one day.
"""
_SPANS_MAX = 1_000_000
_POINTS_MAX = 4_000_000
"""About this many readings are compared at a time."""
_CHUNK_POINTS = 1 << 16
_ALL_EXAMPLES_READINGS_MAX = 50_000
"""In a larger input only one conflict is looked up, so that fewer files are read again."""


class Tally(msgspec.Struct):
    """The counts for a split or a whole input. All except `unselected` describe the selected readings."""

    unselected: int = 0
    """Not counted in a wide table, whose rows hold several kinds."""
    empty: int = 0
    zeros: int = 0
    texts: int = 0
    """Not counted if the job skips them as bad records."""
    files: set[str] = set()
    eras: list[int] = msgspec.field(default_factory=lambda: [0] * (len(ERAS_S) - 1))
    era_files: dict[int, str] = {}
    """A file with times in each era."""
    missing_times: int = 0
    """The readings of tables whose column of times is empty. They are in no era."""

    def merge(self, other: Tally) -> None:
        self.unselected += other.unselected
        self.empty += other.empty
        self.zeros += other.zeros
        self.texts += other.texts
        self.missing_times += other.missing_times
        self.files |= other.files
        self.eras = [count + more for count, more in zip(self.eras, other.eras, strict=True)]
        self.era_files = other.era_files | self.era_files


class SplitProfile(msgspec.Struct):
    """What a task writes: the keys and the table of its `Profile`, and its tally."""

    series: list[tuple[str, str]]
    table: bytes
    tally: Tally


class Findings(msgspec.Struct):
    """The statistics and the problems of a whole input."""

    files: list[FileSplit]
    tally: Tally
    kinds: list[str]
    repeated: int = 0
    """The number of readings that repeat another reading exactly. Events are not compared."""
    repeated_within_files: int = 0
    conflicting: int = 0
    """Readings whose series has another value at the same instant."""
    examples: list[int] = []
    """The hashes of such instants and their series. The readings are in `example_files`."""
    example_files: list[FileSplit] = []
    has_unordered_events: bool = False
    """Whether the input has events, and the time of a series may go both forward and back."""
    has_one_kind_per_device: bool = False

    def add(self, repeats: Repeats) -> None:
        """Add what the next range of hashes has."""
        self.repeated += repeats.repeated
        self.repeated_within_files += repeats.within_files
        self.conflicting += repeats.conflicting
        if not self.examples:
            self.examples = repeats.examples
            self.example_files = [self.files[n] for n in repeats.example_files]


class Repeats(NamedTuple):
    """The part of `Findings` that one range of hashes gives."""

    repeated: int
    within_files: int
    conflicting: int
    examples: list[int]
    example_files: list[int]


class PointCheck:
    """Compares the readings of an input, one range of hashes at a time."""

    def __init__(self, findings: Findings) -> None:
        self._paths = Coded.of([file.path for file in findings.files]).codes.astype(np.uint64)
        """For each file, a number that identifies its path. All are 0 if there is only one path."""
        self._lists_all = sum(findings.tally.eras) <= _ALL_EXAMPLES_READINGS_MAX

    def compare(self, instants: Hashes, contents: Hashes, files: NDArray[Any]) -> Repeats:
        """`instants` are hashed with their series, and `files` are indexes in `Findings.files`."""
        repeated, conflicts = shared_instants(instants, contents)
        within_files = repeated
        # With several files, count again with the file in the hash, to get the repeats within files.
        if repeated and self._paths.any():
            within_files, _ = shared_instants(hashed([instants, self._paths[files]]), contents)
        examples = conflicts if self._lists_all else conflicts[:1]
        example_files = np.unique(files[np.isin(instants, examples)])
        return Repeats(repeated, within_files, len(conflicts), examples.tolist(), example_files.tolist())


class InputProfile:
    """The merged profile of splits of tables, from their encoded `SplitProfile`s."""

    def __init__(self, splits: Sequence[FileSplit], encoded: Iterable[bytes]) -> None:
        self._splits = splits
        self._profile = Profile()
        self._tally = Tally()
        self._files = [file for split in splits for file in split.files]
        self._rows: list[Indexes] = []
        """For each split, the rows of its series in the merged profile."""
        for part in map(msgspec.msgpack.Decoder(SplitProfile).decode, encoded):
            self._rows.append(self._profile.merge(part.series, np.frombuffer(part.table, ROW)))
            self._tally.merge(part.tally)
        has_readings = any(file.layout and file.layout.shape == "readings" for file in self._files)
        self.has_suspects = has_readings and bool(self._profile.table["suspect"].any())

    def findings(self, points: Sequence[Path]) -> Findings:
        """Derive the findings from the merged profiles.

        `points` has the file of each split. They are needed only if the profile `has_suspects`.
        """
        table = self._profile.table
        findings = Findings(self._files, self._tally, sorted({kind for _, kind in self._profile.rows}))
        has_events = any(file.layout and file.layout.shape == "events" for file in self._files)
        findings.has_unordered_events = has_events and bool(turns(table).any())
        findings.has_one_kind_per_device = len({device for device, _ in self._profile.rows}) == len(table)
        if self.has_suspects:
            self._compare(points, findings)
        return findings

    def lacking_points(self, points: Sequence[Path], spans: Sequence[Path]) -> list[int]:
        """Return the splits that must be read again, because a span overlaps other readings of its series.

        Each round takes some of the days, so that memory does not grow with the input. A series and a time
        form one complex number, because NumPy orders these by the real part first.
        """
        if not self.has_suspects:
            return []
        lacking = np.zeros(len(spans), bool)
        span_count = sum(path.stat().st_size for path in spans) / SPAN.itemsize
        rounds = ceil(span_count / _SPANS_MAX)
        for round_number in range(rounds):
            firsts, lasts, splits = self._spans_of_round(spans, round_number, rounds)
            if not len(splits):
                continue
            # A span overlaps if it begins no later than the furthest end of the spans before it.
            furthest_ends = np.maximum.accumulate(lasts)
            overlaps = np.flatnonzero(firsts[1:] <= furthest_ends[:-1])
            lacking[splits[overlaps]] = lacking[splits[overlaps + 1]] = True
            for _, entries in self._of_suspects(points, POINT):
                # In a job that takes summaries, the instant of a table's reading is just its time.
                instants = entries["series"].astype(complex)
                instants.imag = np.nan_to_num(entries["instant"].view(np.float64))
                # Find the last span that begins at or before each point.
                span_before = firsts.searchsorted(instants, "right") - 1
                is_in_span = (span_before >= 0) & (instants <= lasts[span_before])
                containing_spans = span_before[is_in_span]
                lacking[splits[containing_spans]] = True
        return np.flatnonzero(lacking).tolist()

    def _spans_of_round(
        self, paths: Sequence[Path], round_number: int, rounds: int
    ) -> tuple[NDArray[Any], NDArray[Any], NDArray[Any]]:
        """The starts, ends and splits of the suspects' spans on one round's days, sorted by start."""
        parts = []
        for split, entries in self._of_suspects(paths, SPAN):
            days = entries["first_s"] // DAY_S
            spans = entries[days % rounds == round_number]
            starts = spans["series"] + 1j * spans["first_s"]
            ends = spans["series"] + 1j * spans["last_s"]
            parts.append((starts, ends, np.full(len(spans), split)))
        firsts, lasts, splits = _joined_columns(parts)
        order = firsts.argsort()
        return firsts[order], lasts[order], splits[order]

    def _of_suspects(self, paths: Sequence[Path], dtype: np.dtype[Any]) -> Iterator[tuple[int, NDArray[Any]]]:
        """Yield a split's index and some of its points or spans. Their `series` are rows of this profile."""
        for split, (path, rows) in enumerate(zip(paths, self._rows, strict=True)):
            is_suspect = self._profile.table["suspect"][rows]
            for offset in range(0, path.stat().st_size + 1, _CHUNK_POINTS * dtype.itemsize):
                entries = np.fromfile(path, dtype, _CHUNK_POINTS, offset=offset)
                entries = entries.compress(is_suspect.take(entries["series"]))
                entries["series"] = rows.take(entries["series"])
                yield split, entries

    def _compare(self, points: Sequence[Path], findings: Findings) -> None:
        series = series_hashes(self._profile.rows)
        check = PointCheck(findings)
        for instants, contents, files in self._rounds(points, self._profile.table["suspect"], series):
            findings.add(check.compare(instants, contents, files))

    def _rounds(
        self, paths: Sequence[Path], suspects: NDArray[np.bool_], series: Hashes
    ) -> Iterator[tuple[NDArray[Any], ...]]:
        """Yield the readings of suspect series, one range of hashes at a time, so that memory is bounded."""
        written = sum(path.stat().st_size for path in paths) // POINT.itemsize
        suspect_readings = self._profile.table["readings"][suspects].sum()
        rounds = ceil(min(written, suspect_readings) / _POINTS_MAX)
        for n in range(rounds):
            hash_min = (n << 64) // rounds
            hash_max = ((n + 1) << 64) // rounds - 1
            yield _joined_columns(self._read(paths, series, hash_min, hash_max))

    def _read(
        self, paths: Sequence[Path], series: Hashes, low: int, high: int
    ) -> Iterator[tuple[NDArray[Any], ...]]:
        """The suspects' readings with hashes in a range: hash, content, and index in `_files`."""
        first_files = [0, *accumulate(len(split.files) for split in self._splits)]
        for split, points in self._of_suspects(paths, POINT):
            instants = hashed([points["instant"], series.take(points["series"])])
            rows = np.flatnonzero((np.uint64(low) <= instants) & (instants <= np.uint64(high)))
            yield instants[rows], points["content"][rows], points["file"][rows] + first_files[split]


def series_hashes(series: Iterable[tuple[str, str]]) -> Hashes:
    """Hash pairs of device and kind."""
    return text_hashes(map("\0".join, series))


def _joined_columns(parts: Iterable[tuple[NDArray[Any], ...]]) -> tuple[NDArray[Any], ...]:
    """Join the parts of a table. Each part is a tuple with one array for each column."""
    return tuple(np.concatenate(pieces) for pieces in zip(*parts, strict=True))
