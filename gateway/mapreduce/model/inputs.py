"""A job's input: the selection of observations, and the splits that map tasks read.

Workers copy store splits to scratch space first. They read file splits in place (`compute.files`).
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from fnmatch import translate
from itertools import pairwise
from math import inf
from pathlib import Path
from re import ASCII, Match, Pattern
from re import compile as pattern_of
from typing import Any, BinaryIO

import msgspec

from edge.observation import Observation
from gateway.mapreduce.model.errors import JobFailed
from gateway.mapreduce.model.key_ranges import KeyRanges
from gateway.mapreduce.model.records import Record
from kv.slots import SLOTS, slot_of
from underlay.data.tables.blocks import BLOCK_BYTES, count_lines, parts
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import MissedKeys, TableOptions
from underlay.data.tables.sniffing import SUFFIXES
from underlay.errors import InputError
from underlay.node import Address

SPLIT_BYTES = 16 << 20
"""The default size of a file split."""
FOLLOWING = ".following"
"""The suffix of a scratch file beside a piece of a slot. It holds the next piece's first record, if any."""


class Selection(msgspec.Struct, frozen=True):
    """Selects observations by globs for kind and device, and by `since_s <= t_event < until_s`."""

    kind: str = "*"
    device: str = "*"
    since_s: float = -inf
    until_s: float = inf

    def takes(self) -> Callable[[Record], bool]:
        """Compile the selection into a predicate."""
        kind, device = _matcher(self.kind), _matcher(self.device)
        since_s, until_s = self.since_s, self.until_s

        def test(record: Record) -> bool:
            return (
                since_s <= record.t_event < until_s
                and (kind is None or kind(record.kind) is not None)
                and (device is None or device(record.device) is not None)
            )

        return test

    @property
    def pattern(self) -> bytes:
        """A Redis glob for `Observation.key`. It may match too much, so records are filtered again."""
        return f"obs:{{{_redis_glob(self.device)}}}:{_redis_glob(self.kind)}:*".encode()

    @property
    def unicode_pattern(self) -> bytes:
        """Like `pattern`, but also for imported names, which may contain any character."""
        device, kind = (_SPECIAL.sub(_for_utf8, each) for each in (self.device, self.kind))
        return f"obs:{{{device}}}:{kind}:*".encode()

    @property
    def slots(self) -> tuple[tuple[int, int], ...]:
        """The slot ranges to scan: one slot for a single device, otherwise all."""
        if any(sign in self.device for sign in "*?["):
            return ((0, SLOTS - 1),)
        slot = slot_of(self.device.encode())
        return ((slot, slot),)


class StoreSplit(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Slots of one group at one revision."""

    group: str
    replicas: tuple[Address, ...]
    slots: tuple[tuple[int, int], ...]
    """Inclusive ranges."""
    revision: int
    keys: int
    """The approximate number of keys that a task visits."""

    @property
    def parts(self) -> tuple[StoreSplit, ...]:
        """What is read from each group."""
        return (self,)

    @property
    def size(self) -> int:
        """The size in keys."""
        return self.keys

    def __str__(self) -> str:
        if not self.slots:
            return f"no slots of {self.group}"
        first, last = self.slots[0][0], self.slots[-1][1]
        return f"slots {first}-{last} of {self.group}"


class RangeSplit(StoreSplit, frozen=True, array_like=True, tag=3):
    """The keys of these slots that lie in `ranges`."""

    ranges: KeyRanges
    start: bytes = b""
    end: bytes = b""
    """A piece of one slot has the keys with `start <= key < end`. An empty key is no bound."""
    elsewhere: tuple[StoreSplit, ...] = ()
    """Further slots of this split, which have moved to other groups."""

    @property
    def parts(self) -> tuple[StoreSplit, ...]:
        return (self, *self.elsewhere)

    def __str__(self) -> str:
        slots = StoreSplit.__str__(self)
        return f"{slots} from {self.start.decode(errors='replace')}" if self.start else slots


class FileSplit(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The lines of a file that begin at `start <= byte < end`."""

    path: str
    start: int
    end: int
    line: int = 1
    """Number of the line that contains the byte `start`."""
    label: str = ""
    """Distinguishes input files with the same name. If empty, the base name is used."""
    layout: Layout | None = None
    """How to read a table. Its splits are those of `underlay.data.tables.blocks.parts`."""

    @property
    def name(self) -> str:
        """The file name that jobs and error messages show."""
        return self.label or os.path.basename(self.path)

    @property
    def size(self) -> int:
        """The size in bytes."""
        return self.end - self.start

    def __str__(self) -> str:
        return f"{self.name} bytes {self.start}-{self.end}"


Split = StoreSplit | RangeSplit | FileSplit


class BadFile(InputError, JobFailed):
    """A job's input file cannot be read."""


@contextmanager
def as_bad_file() -> Iterator[None]:
    """Convert the table reader's errors, because executors handle only JobFailed."""
    try:
        yield
    except InputError as error:
        raise BadFile(error.problem, file=error.file, key=error.key, hint=error.hint) from error


class ExpectedInput(msgspec.Struct, frozen=True):
    """What a job expects of its files."""

    options: TableOptions = TableOptions()
    kind: str = ""
    """The one kind that it selects, if any."""
    records: bool | None = None
    """Whether it takes records or lines. If None, the suffix decides."""
    needs_sequence: bool = False
    missed_keys: MissedKeys = "add-or-stop"
    counts_rows: bool = False
    """Whether a row is one record even if it has a column for each kind."""

    def layouts_of(self, paths: Sequence[Path]) -> list[Layout | None]:
        """The layouts of a job's files, which agree on devices and units. Raises BadFile."""
        from underlay.data.tables.series import layouts_of  # noqa: PLC0415 (imports numpy)

        tables = list(filter(self._is_table, paths))
        with as_bad_file():
            found = dict(
                zip(tables, layouts_of(tables, self.options, self.kind, self.missed_keys), strict=True)
            )
        for path, layout in found.items():
            if self.needs_sequence and layout.sequence < 0 and not layout.native:
                problem = "has no column of sequence numbers, so no gaps can be counted"
                hint = "name it with --columns sequence=NAME; `birdhouse data look` shows gaps in time"
                raise BadFile(problem, file=path, hint=hint)
            if self.counts_rows and layout.wide:
                found[path] = msgspec.structs.replace(layout, wide=False, kind_name="row", units={})
        return [found.get(path) for path in paths]

    def _is_table(self, path: Path) -> bool:
        table = bool(SUFFIXES.search(path.name)) if self.records is None else self.records
        if not table and path.suffix not in (".csv", ".jsonl", ".ndjson"):
            return False
        # An empty file may be an export without observations.
        return path.suffix == ".csv" or not path.is_file() or path.stat().st_size > 0


def split_files(
    paths: Sequence[Path], split_bytes: int = SPLIT_BYTES, expected: ExpectedInput | None = None
) -> list[FileSplit]:
    """Divide files into splits of similar size. Raises BadFile if a file cannot be read."""
    splits = []
    layouts = (expected or ExpectedInput()).layouts_of(paths)
    for path, name, layout in zip(paths, _distinct_names(paths), layouts, strict=True):
        try:
            size_bytes = path.stat().st_size
            if layout:
                splits += [
                    FileSplit(str(path.absolute()), *part, name, layout)
                    for part in parts(path, layout, split_bytes)
                ]
                continue
            pieces = max(1, round(size_bytes / split_bytes))
            line = 1
            with open(path, "rb") as file:
                for start, end in pairwise(size_bytes * n // pieces for n in range(pieces + 1)):
                    line += _line_ends(file, start)
                    splits.append(FileSplit(str(path.absolute()), start, end, line, name))
        except OSError as error:
            raise BadFile(str(error.strerror), file=path) from error
    return splits


def records_of(data: BinaryIO, selection: Selection) -> Iterator[Record]:
    """Decode the selected observations from a file in which each has a 4-byte length prefix."""
    takes = selection.takes()
    while header := data.read(4):
        record = Record.of(Observation.decode(data.read(int.from_bytes(header, "big"))))
        if takes(record):
            yield record


def _matcher(pattern: str) -> Callable[[str], Any] | None:
    compiled: Pattern[str] = pattern_of(translate(pattern))
    return None if pattern == "*" else compiled.match


_CHOICE = pattern_of(r"\[(!?)(\]?[^]]*)\]")
_SPECIAL = pattern_of(_CHOICE.pattern + r"|[?[\\]")
_ALIKE = pattern_of(r"(?:\w-\w|\w)+", ASCII)
"""Character classes that fnmatch and Redis treat alike, except for descending ranges."""
_RANGE = pattern_of(r"(\w)-(\w)", ASCII)


def _redis_glob(pattern: str) -> str:
    """Convert an `fnmatch` pattern to a Redis glob that matches the same names or more.

    >>> _redis_glob("cam[!0-3]*"), _redis_glob("cam[^.]")
    ('cam[^0-3]*', 'cam?')
    """
    return _CHOICE.sub(_redis_choice, pattern)


def _redis_choice(choice: Match[str]) -> str:
    negated, members = choice.groups()
    inverted = any(low > high for low, high in _RANGE.findall(members))
    if inverted or not _ALIKE.fullmatch(members):
        return "?"
    return f"[^{members}]" if negated else choice[0]


def _for_utf8(special: Match[str]) -> str:
    """A Redis glob matches bytes, so a wildcard for one character must allow several."""
    if special[0] in ("[", "\\"):
        return "\\" + special[0]
    first_byte = _redis_glob(special[0])
    return first_byte + "*" if first_byte.startswith(("?", "[^")) else first_byte


def _distinct_names(paths: Sequence[Path]) -> list[str]:
    """Return each file's name, with enough parent folders to make it unique."""
    whole = [Path(os.path.abspath(path)) for path in paths]
    folders: dict[str, list[Path]] = {}
    for path in whole:
        folders.setdefault(path.name, []).append(path.parent)
    common = {name: os.path.commonpath(found) for name, found in folders.items()}
    return [str(path.relative_to(common[path.name])) for path in whole]


def _line_ends(file: BinaryIO, until: int) -> int:
    """Count the line ends from the file's position up to a byte."""
    ends = 0
    while block := file.read(min(BLOCK_BYTES, until - file.tell())):
        ends += count_lines(block)
    return ends
