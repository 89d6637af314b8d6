"""A job's input: the selection of observations, and the splits that map tasks read.

Workers copy store splits to scratch space first. They read file splits in place (`compute.files`).

A `Layout` says how a table is stored and what its columns mean (`gateway.tables.layout`). *Copies* are
rows that the input has twice, and that readers skip (`gateway.mapreduce.duplicates`).
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from fnmatch import translate
from functools import partial
from itertools import compress, pairwise
from math import inf
from pathlib import Path
from re import ASCII, Match, Pattern, escape
from re import compile as pattern_of
from typing import IO, Any

import msgspec
from msgspec.structs import replace

from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.row_kinds import with_common_aliases
from gateway.observations.formats.reading import device_name, kind_name, stored_pattern
from gateway.tables.ambiguity import Ambiguous
from gateway.tables.columns.views import Wanted, view
from gateway.tables.copies import EACH_FILE
from gateway.tables.device_patterns import SUFFIXES, is_pattern
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import BLOCK_BYTES, END, count_lines, parts
from gateway.tables.opening.containers import unpacked
from gateway.tables.opening.empty_files import without_empty
from gateway.tables.opening.locations import InputName, input_files, input_path, pinned_name
from gateway.tables.opening.sheet_paths import with_sheet_name
from gateway.tables.options import MissedKeys, TableOptions
from kv.slots import SLOTS, slot_of
from underlay.errors import InputError, RunFailed
from underlay.messages import FRAME_BYTES_MAX, MESSAGE_BYTES_MAX
from underlay.node import Address

SPLIT_BYTES = 16 << 20
"""The default size of a file split."""
FILE_BYTES_MIN = 64 << 10
"""Opening a file is as much work as reading this much of it."""
PACKING_RATIO = 8
"""A byte of a packed file, a workbook or Parquet is as much work as this many bytes of text."""
CLUSTER_TASKS_MIN = 16
"""Grouping small files leaves at least this many tasks, so that a cluster's workers stay busy."""
FOLLOWING = ".following"
"""The suffix of a scratch file beside a piece of a slot. It holds the next piece's first record, if any."""
TABLES = ".tables"
"""The suffix of the scratch file that lists the imported tables whose rows the task rebuilds."""


class Selection(msgspec.Struct, frozen=True):
    """Selects observations by globs for kind and device, and by `since_s <= t_event < until_s`."""

    kind: str = "*"
    device: str = "*"
    since_s: float = -inf
    until_s: float = inf

    def shifted(self, by_s: float) -> Selection:
        return replace(self, since_s=self.since_s + by_s, until_s=self.until_s + by_s)

    def takes(self) -> Callable[[Record], bool]:
        """Compile the selection into a predicate."""
        # A matcher is None for `*`. A record with a payload may also match the stored spelling.
        matches_kind = matcher(self.kind)
        matches_device = matcher(self.device)
        matches_stored_kind = matcher(self.stored.kind)
        matches_stored_device = matcher(self.stored.device)
        since_s, until_s = self.since_s, self.until_s

        def test(record: Record) -> bool:
            if not since_s <= record.t_event < until_s:
                return False
            if matches_kind and not matches_kind(record.kind):
                has_stored_kind = record.payload and matches_stored_kind and matches_stored_kind(record.kind)
                if not has_stored_kind:
                    return False
            if matches_device and not matches_device(record.device):
                return bool(record.payload and matches_stored_device and matches_stored_device(record.device))
            return True

        return test

    @property
    def pattern(self) -> bytes:
        """A Redis glob for `Observation.key`. It may match too much, so records are filtered again."""
        return f"obs:{{{_redis_glob(self.device)}}}:{_redis_glob(self.kind)}:*".encode()

    @property
    def stored(self) -> Selection:
        """This selection with names as ingest and import store them. It applies to records with a payload."""
        kind_glob = self.kind if "[" in self.kind else self.kind.lower()
        kind = stored_pattern(kind_glob, kind_name)
        return Selection(kind, stored_pattern(self.device, device_name), self.since_s, self.until_s)

    @property
    def slots(self) -> tuple[tuple[int, int], ...]:
        """The slot ranges to scan: one slot for a single device, otherwise all."""
        if any(sign in self.device for sign in "*?["):
            return ((0, SLOTS - 1),)
        slot = slot_of(self.stored.device.encode())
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
        first, _ = self.slots[0]
        _, last = self.slots[-1]
        return f"slots {first}-{last} of {self.group}"


class RangeSplit(StoreSplit, frozen=True, array_like=True, tag=3):
    """The keys of these slots that lie in `ranges`."""

    ranges: KeyRanges | None
    """None for whole slots that have moved."""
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
        if not self.start:
            return slots
        return f"{slots} from {self.start.decode(errors='replace')}"


class FileSplit(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The lines of a file that begin at `start <= byte < end`."""

    path: str
    """A `pinned_name`. Messages show `file`."""
    start: int
    end: int
    line: int = 1
    """Number of the line that contains the byte `start`."""
    label: str = ""
    """Distinguishes input files with the same name. If empty, the base name is used."""
    layout: Layout | None = None
    """How to read a table. Its splits are those of `gateway.tables.opening.blocks.parts`."""

    @property
    def file(self) -> Path:
        """The file, on a disk or in S3."""
        return input_path(self.path)

    @property
    def files(self) -> tuple[FileSplit, ...]:
        """What a task reads, in order."""
        return (self,)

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


class FileGroup(FileSplit, frozen=True, array_like=True, tag=4):
    """Small files that share a task: all tables, or all text. The inherited fields describe the first."""

    others: tuple[FileSplit, ...] = ()

    @property
    def files(self) -> tuple[FileSplit, ...]:
        *first_file_fields, others = msgspec.structs.astuple(self)
        return (FileSplit(*first_file_fields), *others)

    @property
    def size(self) -> int:
        return sum(file.size for file in self.files)

    def __str__(self) -> str:
        return f"{len(self.files)} files from {self.name} to {self.others[-1].name}"


Split = StoreSplit | RangeSplit | FileSplit | FileGroup


class BadFile(InputError, JobFailed):
    """A job's input file cannot be read."""


class AmbiguousFile(Ambiguous, BadFile):
    """A job's input file has several plausible meanings."""


@contextmanager
def as_bad_file() -> Iterator[None]:
    """Convert the table reader's errors, because executors handle only JobFailed."""
    try:
        yield
    except Ambiguous as error:
        raise AmbiguousFile(error.problem, error.choices, file=error.file) from error
    except InputError as error:
        raise BadFile(error.problem, file=error.file, key=error.key, hint=error.hint) from error
    except RunFailed as error:
        raise JobFailed(str(error)) from error


class ExpectedInput(msgspec.Struct, frozen=True):
    """What a job expects of its files."""

    options: TableOptions = TableOptions()
    kind: str = ""
    """The one kind that it selects, if any."""
    records: bool | None = None
    """Whether it takes records or lines. If None, the suffix decides."""
    needs_sequence: bool = False
    missed_keys: MissedKeys = "add-or-stop"
    wanted: Wanted = Wanted()

    def layouts_of(self, paths: Sequence[Path]) -> list[Layout | None]:
        """The layouts of a job's files, which agree on devices and units. Raises BadFile."""
        from gateway.tables.selection import layouts_for  # noqa: PLC0415 (imports numpy)

        # An empty file may be an export without observations, but CSV would have a header.
        tables = [
            path for path in filter(self.is_table, paths) if path.suffix == ".csv" or path.stat().st_size
        ]
        with as_bad_file():
            layouts = layouts_for(tables, self.options, self.kind, self.missed_keys, self.wanted)
            by_path = with_common_aliases(dict(zip(tables, layouts, strict=True)), self.wanted)
        for path, layout in by_path.items():
            if self.needs_sequence and layout.sequence < 0 and not layout.native:
                problem = "has no column of sequence numbers, so no gaps can be counted"
                hint = "name it with --columns sequence=NAME; `birdhouse data look` shows gaps in time"
                raise BadFile(problem, file=path, hint=hint)
        return list(map(by_path.get, paths))

    def with_sheets(self, paths: Sequence[Path]) -> list[Path]:
        """Replace workbooks by the sheets that the job reads. Raises InputError."""
        if not any(map(self.is_table, paths)):
            return list(paths)
        from gateway.tables.sheet_selection import sheets_of  # noqa: PLC0415 (imports numpy)

        sheets = sheets_of(list(filter(self.is_table, paths)), self.options, self.kind, self.wanted)
        return [sheet for path in paths for sheet in sheets.get(path, [path])]

    def is_table(self, path: Path) -> bool:
        if path.suffix in (".csv", ".jsonl", ".ndjson"):
            return True
        if self.records is None:
            return bool(SUFFIXES.search(path.stem if path.suffix in (".gz", ".bz2", ".xz") else path.name))
        return self.records


class InputPlan(msgspec.Struct, frozen=True):
    """A job's files and how to read them. A command makes it once and hands it on."""

    paths: tuple[Path, ...] = ()
    """All files, including the empty ones."""
    files: tuple[FileSplit, ...] = ()
    """One split for each file that is read."""
    layouts: tuple[Layout | None, ...] = ()
    """The layouts of `files` as detected, before `view` adapts them to the job."""
    files_are_devices: bool = False
    """Whether to skip the check for files that are exports of one device.

    It is set if the user gave a device pattern, or if no number in the result depends on that check.
    """
    is_compared: bool = False
    """Whether `duplicates.marking` has marked the copies."""
    has_overlap: bool = False
    """Whether that search has found a series that several files have in one period."""
    has_marked_repeats: bool = False
    """Whether the copies include those among the downloads within each file."""
    doubtful_repeat: str = ""
    """Describes downloads within a file that agree only in part."""
    doubtful_overlap: str = ""
    """Describes files that agree only in part."""
    unites_downloads: bool = False
    """Whether the user has said that the equal rows of such downloads count once."""
    may_fork: bool = True
    """Whether the search for copies may start processes."""
    read_paths: tuple[Path, ...] = ()
    """The path of each of `files`, as the user has named it. A workbook may have one for each sheet."""

    @property
    def doubt(self) -> str:
        return self.doubtful_repeat or self.doubtful_overlap

    @property
    def tables(self) -> tuple[FileSplit, ...]:
        return tuple(file for file in self.files if file.layout)

    @property
    def work_bytes(self) -> int:
        """The size of plain text that would be as much work."""
        return sum(map(_work_bytes, self.files))

    def only(self, is_kept: Callable[[FileSplit], bool]) -> InputPlan:
        """A plan for comparing some of the files."""
        kept = list(map(is_kept, self.files))
        files, layouts = compress(self.files, kept), compress(self.layouts, kept)
        return replace(self, files=tuple(files), layouts=tuple(layouts))

    def splits(
        self,
        split_bytes: int = SPLIT_BYTES,
        mapping: Callable[..., Iterable[list[FileSplit]]] = map,
        message_bytes: int = 0,
        tasks_min: int = 1,
    ) -> list[FileSplit]:
        """Divide large files and group small ones, keeping their order. Raises BadFile.

        Dividing text takes a pass over it, for quotes and line numbers. `mapping` can run that elsewhere.
        If `message_bytes` is given, a group's names and layouts must fit into it.
        Grouping leaves at least `tasks_min` splits, because a mapper may be slow even on a small file.
        """
        files_max = len(self.files) // tasks_min
        large = [file for file in self.files if _is_large(file, split_bytes)]
        divided = iter(mapping(partial(_divided, split_bytes), large))
        groups: list[list[FileSplit]] = []
        room_bytes = 0
        for whole_file in self.files:
            if _is_large(whole_file, split_bytes):
                groups += [[part] for part in next(divided)]
                room_bytes = 0
                continue
            work_bytes = _work_bytes(whole_file)
            if message_bytes:
                # A file takes its share of the work or its share of the message, whichever is larger.
                message_share_bytes = split_bytes * len(msgspec.msgpack.encode(whole_file)) // message_bytes
                work_bytes = max(work_bytes, message_share_bytes)
            has_room = work_bytes <= room_bytes and len(groups[-1]) < files_max
            # Tables and text files never share a group.
            if has_room and bool(whole_file.layout) == bool(groups[-1][0].layout):
                groups[-1].append(whole_file)
                room_bytes -= work_bytes
            else:
                groups.append([whole_file])
                room_bytes = split_bytes - work_bytes
        return [as_one_split(group) for group in groups]


Inputs = InputPlan | Sequence[InputName]


def plan_inputs(inputs: Inputs, expected: ExpectedInput | None = None) -> InputPlan:
    """Find the files and detect their layouts, unless `inputs` is a plan already. Raises BadFile."""
    if isinstance(inputs, InputPlan):
        return inputs
    expected = expected or ExpectedInput()
    given = expected.options
    files_are_devices = is_pattern(given.device)
    if expected.options.device == EACH_FILE:
        expected = replace(expected, options=replace(expected.options, device=""))
    with as_bad_file():
        paths = input_files(inputs, text=not expected.records)
        paths_to_read = expected.with_sheets(without_empty(paths, expected.is_table))
        layouts = _as_one_input(paths_to_read, expected.layouts_of(paths_to_read), given, expected.wanted)
        views = [layout and view(layout, expected.wanted) for layout in layouts]
        files = (
            FileSplit(
                path=pinned_name(path), start=0, end=path.stat().st_size, line=1, label=name, layout=layout
            )
            for path, name, layout in zip(paths_to_read, _distinct_names(paths_to_read), views, strict=True)
        )
        return InputPlan(
            tuple(paths), tuple(files), tuple(layouts), files_are_devices, read_paths=tuple(paths_to_read)
        )


def _as_one_input(
    paths: list[Path], layouts: list[Layout | None], options: TableOptions, wanted: Wanted
) -> list[Layout | None]:
    """Join the devices of dated files, and note which sheets are read together."""
    tables = {path: layout for path, layout in zip(paths, layouts, strict=True) if layout}
    if not tables:
        return layouts
    from gateway.tables.checking.dated_files import with_dated_devices  # noqa: PLC0415 (imports numpy)
    from gateway.tables.sheet_selection import with_sheet_notes  # noqa: PLC0415

    tables = with_dated_devices(tables, options, is_noted="device" in wanted.attributes)
    return list(map(with_sheet_notes(tables, options).get, paths))


def split_files(
    paths: Inputs, split_bytes: int = SPLIT_BYTES, expected: ExpectedInput | None = None
) -> list[FileSplit]:
    """Plan and split in one step, so that each split fits in a message of the engine. Raises BadFile."""
    splits = plan_inputs(paths, expected).splits(
        split_bytes, message_bytes=MESSAGE_BYTES_MAX // 2, tasks_min=CLUSTER_TASKS_MIN
    )
    for split in splits:
        if len(msgspec.msgpack.encode(split)) > FRAME_BYTES_MAX - MESSAGE_BYTES_MAX:
            problem = "has too many scattered copies of other rows for a network's workers"
            raise BadFile(problem, file=split.name, hint="use --executor local or dask")
    return splits


def matcher(pattern: str) -> Callable[[str], Any] | None:
    """Compile a glob that also matches its own text. Return None for `*`, which matches everything."""
    compiled: Pattern[str] = pattern_of(rf"{translate(pattern)}|{escape(pattern)}\Z")  # "Temp [C]" is a name
    return None if pattern == "*" else compiled.match


_CHOICE = pattern_of(r"\[(!?)(\]?[^]]*)\]")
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


def _distinct_names(paths: Sequence[Path]) -> list[str]:
    """Return each file's name, with enough parent folders to make it unique."""
    absolute_paths = [Path(os.path.abspath(path)) for path in paths]
    folders: dict[str, list[Path]] = {}
    for path in absolute_paths:
        folders.setdefault(path.name, []).append(path.parent)
    common = {name: os.path.commonpath(paths) for name, paths in folders.items()}
    names = (str(path.relative_to(common[path.name])) for path in absolute_paths)
    return list(map(with_sheet_name, names, paths))


def as_one_split(files: Sequence[FileSplit]) -> FileSplit:
    first, *others = files
    if not others:
        return first
    return FileGroup(**msgspec.structs.asdict(first), others=tuple(others))


def _work_bytes(whole_file: FileSplit) -> int:
    is_plain = whole_file.layout is None or whole_file.layout.in_place
    text_bytes = whole_file.size if is_plain else whole_file.size * PACKING_RATIO
    return max(FILE_BYTES_MIN, text_bytes)


def _is_large(whole_file: FileSplit, split_bytes: int) -> bool:
    """Whether to try dividing a file. Even a megabyte of Parquet can hold millions of rows."""
    is_parquet = whole_file.layout is not None and whole_file.layout.container == "parquet"
    if is_parquet and whole_file.size > BLOCK_BYTES:
        return True
    return _work_bytes(whole_file) > split_bytes


def _divided(split_bytes: int, whole_file: FileSplit) -> list[FileSplit]:
    with as_bad_file():
        if not whole_file.file.is_file():
            return [whole_file]  # on a worker without the file; its task reports that
        if whole_file.layout:
            extents = parts(whole_file.file, whole_file.layout, split_bytes)
        else:
            pieces = max(1, round(whole_file.size / split_bytes))
            boundaries = [whole_file.size * n // pieces for n in range(pieces + 1)]
            extents = []
            line = 1
            with unpacked(whole_file.file, "") as file:
                for start, end in pairwise(boundaries):
                    line += _line_ends(file, start)
                    extents.append((start, end, line))
    return cut_into(whole_file, extents)


def cut_into(whole_file: FileSplit, extents: Sequence[tuple[int, int, int]]) -> list[FileSplit]:
    """The splits of a file, given the start, end and first line of each."""
    # Each split ends at the line where the next one begins.
    last_lines = [*(line for _, _, line in extents[1:]), END]
    return [
        FileSplit(
            path=whole_file.path,
            start=start,
            end=end,
            line=line,
            label=whole_file.label,
            layout=_layout_between(whole_file.layout, line, last_line),
        )
        for (start, end, line), last_line in zip(extents, last_lines, strict=True)
    ]


def _layout_between(layout: Layout | None, first_line: int, last_line: int) -> Layout | None:
    """Restrict a layout's list of copies to the lines of one split.

    This is only done for plain text. A split of a Parquet file does not know its line numbers.
    """
    if not layout or not layout.copies or not layout.in_place:
        return layout
    return replace(layout, copies=layout.copies.between(first_line, last_line))


def _line_ends(file: IO[bytes], until: int) -> int:
    """Count the line ends from the file's position up to a byte."""
    ends = 0
    while block := file.read(min(BLOCK_BYTES, until - file.tell())):
        ends += count_lines(block)
    return ends
