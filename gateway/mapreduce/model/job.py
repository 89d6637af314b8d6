"""Defines `Job`, and `JobSource`, which holds a job's file and its parameters."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from typing import Any
from zlib import crc32

import msgspec

from gateway.mapreduce.aggregates.windows import Windows
from gateway.mapreduce.data.keys import Key
from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.mapreduce.inputs.splits import BadFile, Selection
from gateway.mapreduce.inputs.stored.imported_kinds import ImportedNames
from gateway.mapreduce.inputs.stored.long_kinds import fits
from gateway.mapreduce.inputs.stored.stored_view import stored_kind
from gateway.mapreduce.inputs.units import AS_WRITTEN, UNIT_RULE_PARAMETER, UNIT_RULES, Conversions
from gateway.mapreduce.model.filling import Filling
from gateway.mapreduce.model.getters import may_read_payloads, sides_of
from gateway.mapreduce.model.grouping import Field, Grouping, lag_of
from gateway.mapreduce.model.operators import Combiner, Functions, Mapper, Operator, Reducer
from gateway.meaning import unit_name
from gateway.observations.formats.full_kinds import ANY_SHORTENED
from gateway.tables.options import TableOptions

SOURCE_BYTES_MAX = 40 * 1024
"""A job file has to fit in one message."""
REDUCES = 4
_FAILED_RECORDS_MAX = 100
TABLE_PARAMETER = "input.table"
"""The parameter that overrides `Job.table`, as JSON. No function can have a parameter of this name."""
SAME_INSTANT_PARAMETER = "input.same_instant"
"""If it is set, a series in the input files may have several values at one instant. With `keep`, every
copy of a reading counts. With `once`, equal readings count once even within a file. See `duplicates`."""
IMPORTED_PARAMETER = "input.imported"
"""`Job.imported` as JSON. The gateway adds it from its catalogue."""
INTERVAL_PARAMETER = "input.interval_s"
"""Set if the files' times end intervals: their length, or 0 if the job needs none. See `interval_files`."""
ZONE_PARAMETER = "input.zone"
"""The zone of the windows and bounds that name none. It comes from `--timezone` or from the files' times."""
UNIT_PARAMETER = "input.unit."
"""Followed by a kind: the unit to which its stored readings are converted."""


Plain = str | int | float | bool | None
Partition = Callable[[Any, int], Any]


@dataclass(frozen=True)
class Job:
    """A MapReduce job. Give either `mapper` and `reducer`, or `operator`.

    Args:
        mapper, reducer, combiner: user functions, as described in `operators.Functions`.
        operator: the aggregation that `Observations.aggregate` builds.
        source: the observations to read. Ignored for text files.
        reduces: the number of reduce tasks and result partitions, R.
        partition: `partition(key, reduces)` gives a key's partition. Default: CRC-32 of the packed key.
        bad_records_max: records that fail twice are left out. The job fails if there are more than this,
            including the input's bad rows. By default, 100 records may fail, and bad rows have the limit
            of `--bad-rows-max`.
        deadline_s: the time limit of one attempt.
        memory_mb: the memory limit of one attempt, in addition to the interpreter's own memory.
        key_names: column names for the components of the key.
        window_s: the window length if the key's last component is a window start, else 0.
        timezone: the zone in which window starts are shown. The default is UTC.
        column_types: SQL types of result columns for Parquet, such as `{"mean": "DOUBLE"}`.
        filling: adds the windows without readings. `Observations.window` builds it.
        table: how to read input files, such as which column is which.
        needs_sequence: refuse input files without a column of sequence numbers.
        counts_rows: read a row as one record, even if it has a column for each kind, unless an
            aggregation selects or groups by kinds.
        in_zone: moves the job's windows and bounds to a time zone. `Observations` sets it if they name none.
        imported: the imported series and columns that the job may name. The gateway sets it.
        rebuilds_rows: whether tasks join imported readings to rows. It follows from `imported`.
        units: `"convert"` gives the job each kind in one unit. With `"keep"`, each reading has the unit
            in which it was written.
        records: whether a table with a column for each kind gives a record for each of its `"rows"`, or for
            each of its `"readings"`. A job with functions must state it for such a table, unless it names a
            kind. With `"lines"`, a mapper gets the lines of text of a file such as `.tsv`.
        kinds: the kinds with which its functions compare `record.kind`, as they spell them. This selects
            nothing.
        columns: the columns that its functions read from `record.fields`.
    """

    mapper: Mapper | None = None
    reducer: Reducer | None = None
    combiner: Combiner | None = None
    source: Selection = field(default_factory=Selection)
    reduces: int = REDUCES
    partition: Partition | None = None
    bad_records_max: int | None = None
    deadline_s: float = 600.0
    memory_mb: int = 512
    operator: Operator | None = None
    key_names: tuple[str, ...] = ("key",)
    window_s: float = 0.0
    timezone: str = ""
    column_types: Mapping[str, str] = field(default_factory=dict, hash=False)
    filling: Filling | None = None
    table: TableOptions = field(default_factory=TableOptions, hash=False)
    needs_sequence: bool = False
    counts_rows: bool = False
    in_zone: Callable[[Job, str], Job] | None = field(default=None, compare=False, repr=False)
    imported: ImportedNames = field(default_factory=ImportedNames, repr=False, hash=False)
    rebuilds_rows: bool = field(default=False, repr=False)
    units: str = ""
    records: str = ""
    kinds: Sequence[str] = field(default=(), hash=False)
    columns: Sequence[str] = field(default=(), hash=False)

    def __post_init__(self) -> None:
        has_functions = self.mapper is not None and self.reducer is not None
        has_operator = self.operator is not None
        if has_functions == has_operator:  # both or neither
            raise TypeError("a job needs a mapper and a reducer, or else an operator")
        for name in ("mapper", "reducer", "combiner", "partition"):
            function = getattr(self, name)
            if function is not None and not callable(function):
                raise TypeError(f"{name} must be a function, not {function!r}")
        if self.units not in ("", *UNIT_RULES):
            raise ValueError(f'units must be "convert" or "keep", not {self.units!r}')
        if self.records not in ("", "rows", "readings", "lines"):
            raise ValueError(f'records must be "rows", "readings" or "lines", not {self.records!r}')
        for name, names in (("kinds", self.kinds), ("columns", self.columns)):
            if not isinstance(names, list | tuple) or not all(isinstance(item, str) for item in names):
                raise TypeError(f'{name} must be a list of names such as ["rain"], not {names!r}')
        if self.records == "rows" and self.source.kind != "*":
            raise ValueError('records="rows" cannot select a kind; read its column from record.fields')
        if not 1 <= self.reduces <= 1000:
            raise ValueError(f"reduces must be between 1 and 1000, not {self.reduces}")
        if not 0 <= self.failed_records_max <= 1000:
            raise ValueError(f"bad_records_max must be between 0 and 1000, not {self.bad_records_max}")
        for name in ("deadline_s", "memory_mb"):
            if getattr(self, name) <= 0:
                raise ValueError(f"{name} must be above 0, not {getattr(self, name)}")

    @property
    def failed_records_max(self) -> int:
        """`bad_records_max`, or its default."""
        return _FAILED_RECORDS_MAX if self.bad_records_max is None else self.bad_records_max

    @property
    def does(self) -> Operator:
        """The operator that tasks run."""
        if self.operator is not None:
            return self.operator
        assert self.mapper is not None
        assert self.reducer is not None
        return Functions(self.mapper, self.reducer, self.combiner)

    @property
    def groups_by_heading(self) -> bool:
        """Whether the key has a column of an imported table. `unit` is also a field of any reading."""
        if not isinstance(self.operator, Grouping):
            return False
        names = {part.name for part in self.operator.key_parts if isinstance(part, Field)} - {"unit"}
        return not names.isdisjoint(self.imported.headings)

    @property
    def key_ranges(self) -> KeyRanges:
        """The stored keys that the job needs. A join needs those of both its sides."""
        source = self.source
        sides = [side.selection for side in sides_of(self.does)] or [source]
        # An import may have stored a kind under another name than the job uses.
        imported = []
        for side in sides:
            kinds = [
                stored_kind(side.kind),
                *(alias.kind for alias in self.imported.kinds if alias.name == side.kind),
            ]
            full_kinds = self.imported.full_kinds.items()
            if any(fits(side.kind, name) and not fits(side.kind, kind) for kind, name in full_kinds):
                kinds.append(ANY_SHORTENED)
            imported += [Selection(kind, side.device) for kind in kinds]
        patterns = [side.stored.pattern for side in (*sides, *imported)]
        if self.rebuilds_rows:
            for side in sides:
                patterns += [Selection(kind, side.stored.device).pattern for kind in self.imported.row_kinds]
        ranges = KeyRanges.of(
            patterns,
            since_s=max(source.since_s, min(side.since_s for side in sides)),
            until_s=min(source.until_s, max(side.until_s for side in sides)),
        )
        return msgspec.structs.replace(
            ranges,
            whole_pictures=may_read_payloads(self.operator or self.does),
            whole_rows=self.rebuilds_rows,
        )

    def part_of(self, key: Key, packed: bytes) -> int:
        """Return a key's partition. Raises ValueError if `partition` returns an invalid one."""
        if self.partition is None:
            return crc32(packed) % self.reduces
        part = self.partition(key, self.reduces)
        if not isinstance(part, int) or not 0 <= part < self.reduces:
            raise ValueError(f"the partition of {key!r} is {part!r}, but must be 0 to {self.reduces - 1}")
        return part


class JobSource(msgspec.Struct, frozen=True, array_like=True):
    """A job file's text and parameters, as sent to workers."""

    name: str
    file: str
    """For error messages; not opened."""
    text: str
    parameters: dict[str, Plain] = {}


def with_bounds(job: Job, selection: Selection) -> Job:
    """Narrow a job to a selection. A time-weighted job also reads what holds before and follows after."""
    filling, grouping = job.filling, job.operator
    stamped = selection.shifted(lag_of(grouping))
    if filling is None:
        return replace(job, source=stamped)
    since_s = max(selection.since_s, filling.since_s)
    until_s = min(selection.until_s, filling.until_s)
    filling = replace(filling, since_s=since_s, until_s=until_s)
    if not filling.time_weighted:
        return replace(job, source=stamped, filling=filling)
    assert isinstance(grouping, Grouping)
    windows = msgspec.structs.replace(filling.windows, since_s=since_s, until_s=until_s)
    return replace(
        job,
        source=msgspec.structs.replace(
            selection, since_s=filling.first_needed_s, until_s=filling.needed_until_s
        ),
        operator=Grouping(grouping.key_parts, grouping.columns, grouping.where, windows),
        filling=filling,
    )


def stated_selection(job: Job) -> Selection:
    """Invert `with_bounds`."""
    if job.filling and job.filling.time_weighted:
        return msgspec.structs.replace(job.source, since_s=job.filling.since_s, until_s=job.filling.until_s)
    return job.source.shifted(-lag_of(job.operator))


def stated_selections(job: Job) -> list[Selection]:
    """`stated_selection`, followed by the selections of a join's sides."""
    return [stated_selection(job), *(side.selection for side in sides_of(job.does))]


def slide_s(job: Job) -> float:
    """The time between the starts of a job's windows, or 0 if it has none."""
    if isinstance(job.operator, Grouping) and job.operator.windows:
        return job.operator.windows.slide_s
    return job.window_s


def with_windows(job: Job, windows: Windows, selection: Selection) -> Job:
    """Give a job that has windows other ones, and a new selection."""
    grouping = job.operator
    assert isinstance(grouping, Grouping)
    windows = msgspec.structs.replace(windows, since_s=-inf, until_s=inf)
    filling = job.filling and replace(job.filling, windows=windows, since_s=-inf, until_s=inf)
    operator = Grouping(grouping.key_parts, grouping.columns, grouping.where, windows)
    return with_bounds(replace(job, operator=operator, filling=filling), selection)


def with_table(source: JobSource, table: TableOptions) -> JobSource:
    """Add options for reading files. They override those in the job file."""
    if table == TableOptions():
        return source
    parameters = {**source.parameters, TABLE_PARAMETER: msgspec.json.encode(table).decode()}
    return msgspec.structs.replace(source, parameters=parameters)


def with_zone(source: JobSource, zone: str) -> JobSource:
    """Give a zone to the windows and bounds that name none."""
    return msgspec.structs.replace(source, parameters={**source.parameters, ZONE_PARAMETER: zone})


def unit_rule(parameters: Mapping[str, Plain]) -> str:
    """The rule that the parameters state, or an empty string. Raises BadFile."""
    for name, value in parameters.items():
        if name == UNIT_RULE_PARAMETER:
            if value not in (*UNIT_RULES, AS_WRITTEN):
                raise BadFile(f"must be convert or keep, not {value!r}", key=name)
        elif name.startswith(UNIT_PARAMETER) and value in (*UNIT_RULES, AS_WRITTEN):
            raise BadFile("must be a unit", key=name, hint=f"use --set '{UNIT_RULE_PARAMETER}={value}'")
    rule = str(parameters.get(UNIT_RULE_PARAMETER, ""))
    return "keep" if rule == AS_WRITTEN else rule


def target_units(source: JobSource) -> Conversions:
    """The conversions that the user has chosen with `UNIT_PARAMETER`."""
    return tuple(
        (name.removeprefix(UNIT_PARAMETER), unit_name(str(unit)))
        for name, unit in source.parameters.items()
        if name.startswith(UNIT_PARAMETER) and name != UNIT_RULE_PARAMETER
    )


def has_file_options(source: JobSource) -> bool:
    """Whether options were added that apply only to files. A time zone also applies to the bounds."""
    options = msgspec.json.decode(str(source.parameters.get(TABLE_PARAMETER, "{}")))
    return bool(options.keys() - {"timezone"})


def is_count(job: Job) -> bool:
    return job.counts_rows and isinstance(job.operator, Grouping) and not job.needs_sequence
