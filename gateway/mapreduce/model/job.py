"""Defines `Job` and loads job files.

A job file is Python that defines `job`: a `Job`, or a function that takes parameters and returns one. The
file is sent to workers as text, not pickled, so that errors can name its lines.
"""

from __future__ import annotations

import ast
import csv
import inspect
import linecache
import re
import sys
import warnings
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import inf
from types import ModuleType
from typing import Any
from zlib import crc32

import msgspec

from gateway.mapreduce.model.bounds import BOUNDS, narrowed
from gateway.mapreduce.model.errors import OBJECT_FILE, JobFailed, describe_error
from gateway.mapreduce.model.filling import Filling
from gateway.mapreduce.model.inputs import BadFile, ExpectedInput, Selection, as_bad_file
from gateway.mapreduce.model.intervals import refusal
from gateway.mapreduce.model.joining import NearestJoin
from gateway.mapreduce.model.key_ranges import KeyRanges
from gateway.mapreduce.model.keys import Key
from gateway.mapreduce.model.operators import (
    Combiner,
    Field,
    Functions,
    Grouping,
    Mapper,
    Operator,
    Reducer,
    lag_of,
)
from gateway.mapreduce.model.printing import printing_to_stderr
from gateway.mapreduce.model.stored.imported_kinds import ImportedNames, live_kinds
from gateway.mapreduce.model.stored.stored_view import stored_kind
from gateway.mapreduce.model.units import AS_WRITTEN, UNIT_RULE_PARAMETER, UNIT_RULES, Conversions
from gateway.mapreduce.model.usage import DeclaresUsage, Usage, find_usage, find_wanted, may_read_payloads
from gateway.storage.import_records.tables import ImportedTable
from underlay.data.meaning import unit_name
from underlay.data.tables.columns.views import Wanted
from underlay.data.tables.options import MissedKeys, TableOptions
from underlay.errors import suggestion
from underlay.support.bounded import BoundedMap

SOURCE_BYTES_MAX = 40 * 1024
"""A job file has to fit in one message."""
REDUCES = 4
BAD_RECORDS_MAX = 100
TABLE_PARAMETER = "input.table"
"""The parameter that overrides `Job.table`, as JSON. No function can have a parameter of this name."""
SAME_INSTANT_PARAMETER = "input.same_instant"
"""If it is set, a series in the input files may have several values at one instant. With `keep`, every
copy of a reading counts. With `once`, equal readings count once even within a file. See `duplicates`."""
IMPORTED_PARAMETER = "input.imported"
"""`Job.imported` as JSON. The gateway adds it from its catalogue."""
DIRECTIONS_PARAMETER = "input.directions"
"""The kinds in the job's files whose values look like directions, as JSON."""
UNIT_PARAMETER = "input.unit."
"""Followed by a kind: the unit to which its stored readings are converted."""

_NAME_LENGTH_MAX = 200
_LINE_ATTRIBUTES = frozenset(("text", "file", "offset", "number"))
_RECORD_ATTRIBUTES = frozenset(("device", "kind", "t_event", "fields"))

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
        bad_records_max: records that fail twice are left out. The job fails if there are more than this.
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
        in_zone: moves the job's windows to a time zone. `Observations.window` sets it if they name none.
        imported: the imported series and columns that the job may name. The gateway sets it.
        rebuilds_rows: whether tasks join imported readings to rows. It follows from `imported`.
        units: `"convert"` gives the job each kind in one unit. With `"keep"`, each reading has the unit
            in which it was written.
    """

    mapper: Mapper | None = None
    reducer: Reducer | None = None
    combiner: Combiner | None = None
    source: Selection = field(default_factory=Selection)
    reduces: int = REDUCES
    partition: Partition | None = None
    bad_records_max: int = BAD_RECORDS_MAX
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
        if not 1 <= self.reduces <= 1000:
            raise ValueError(f"reduces must be between 1 and 1000, not {self.reduces}")
        if not 0 <= self.bad_records_max <= 1000:
            raise ValueError(f"bad_records_max must be between 0 and 1000, not {self.bad_records_max}")
        for name in ("deadline_s", "memory_mb"):
            if getattr(self, name) <= 0:
                raise ValueError(f"{name} must be above 0, not {getattr(self, name)}")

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
        if isinstance(self.mapper, NearestJoin):
            sides = [self.mapper.left.selection, self.mapper.right.selection]
        else:
            sides = [source]
        # An import may have stored a kind under another name than the job uses.
        imported = []
        for side in sides:
            kinds = [
                stored_kind(side.kind),
                *(alias.kind for alias in self.imported.kinds if alias.name == side.kind),
            ]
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


_loaded = BoundedMap[bytes, Job](32)


def load(source: JobSource) -> Job:
    """Execute a job file and return its job, with caching. Raises JobFailed if the file is invalid."""
    cache_key = msgspec.msgpack.encode(source)
    job = _loaded.get(cache_key)
    if job is None:
        job = _load_uncached(source)
        _loaded.put(cache_key, job)
    return job


@printing_to_stderr()
def _load_uncached(source: JobSource) -> Job:
    # Birdhouse's parameters are removed one by one. The rest go to the job's function.
    parameters = {
        name: value for name, value in source.parameters.items() if not name.startswith(UNIT_PARAMETER)
    }
    parameters.pop("input.copy_minutes", None)  # a hint that clients of release 0.3.0 send
    parameters.pop(DIRECTIONS_PARAMETER, None)
    same_instant = parameters.pop(SAME_INSTANT_PARAMETER, "keep")
    table_json = str(parameters.pop(TABLE_PARAMETER, "{}"))
    imported_json = str(parameters.pop(IMPORTED_PARAMETER, "{}"))
    if same_instant not in ("keep", "once"):
        raise JobFailed(f"job {source.name}: {SAME_INSTANT_PARAMETER} can only be set to keep or once")
    try:
        table = msgspec.json.decode(table_json, type=TableOptions)
    except msgspec.DecodeError as error:
        raise JobFailed(f"job {source.name}: {TABLE_PARAMETER}: {error}") from error
    try:
        imported = msgspec.json.decode(imported_json, type=ImportedNames)
    except msgspec.DecodeError as error:
        raise JobFailed(f"job {source.name}: {IMPORTED_PARAMETER}: {error}") from error

    module = _execute(source)
    # `since` and `until` narrow the selection, unless the job's function takes them itself.
    bounds: dict[str, Plain] = {}
    for name in BOUNDS:
        if name in parameters and not _declares(module, name):
            bounds[name] = parameters.pop(name)
    job = _job_of(msgspec.structs.replace(source, parameters=parameters), module)

    with as_bad_file():
        job = replace(job, table=TableOptions.updated(job.table, table), imported=imported)
    if (
        job.filling
        and job.filling.holds_until_next
        and imported.selects_interval_ends(wanted_of(source, job))
    ):
        raise BadFile(f"job {source.name}: in an imported table, {refusal()}")
    # As a parameter, `keep` leaves tables converted, because jobs of release 0.4.0 rely on that.
    if unit_rule(source.parameters) == "convert":
        job = replace(job, units="convert")
    elif source.parameters.get(UNIT_RULE_PARAMETER) == AS_WRITTEN:
        job = replace(job, units="keep")
    if IMPORTED_PARAMETER in source.parameters:
        wanted = wanted_of(source, job)
        # The gateway could not look up a computed kind, so tasks need the tables to check it.
        shown = {*_strings_in(source.text), *source.parameters.values()}
        hides_kinds = source.file != OBJECT_FILE and not shown.issuperset(wanted.kinds)
        job = replace(job, rebuilds_rows=hides_kinds or imported.needs_rows(wanted))
        # The job may ask for any cell of a row, or needs the cell with the row's unit.
        is_tried = (
            not job.units and imported.selects_converted(job.source.kind) and _has_own_code(source, job)
        )
        if find_usage(job.does, source.text).may_read_fields or job.units == "keep" or is_tried:
            job = replace(
                job, rebuilds_rows=True, imported=msgspec.structs.replace(imported, row_kinds=("*",))
            )
    if bounds:
        job = _bounded(source, job, bounds)
    if same_instant == "once" and not isinstance(job.operator, Grouping):
        raise JobFailed(f"job {source.name}: {SAME_INSTANT_PARAMETER}=once needs .aggregate()")
    return job


def with_imported(
    source: JobSource,
    tables: tuple[ImportedTable, ...],
    stored_kinds: tuple[str, ...] = (),
    interval_series: Sequence[tuple[str, str]] = (),
) -> JobSource:
    """Add `IMPORTED_PARAMETER`. The gateway never executes a job, so any string in it may be a name."""
    names = _strings_in(source.text)
    if source.file != OBJECT_FILE:  # its parameters hold its pickle
        names += [value for value in source.parameters.values() if isinstance(value, str) and value]
    names = list(dict.fromkeys(names))
    columns = dict.fromkeys(names)
    for name in names:
        with suppress(csv.Error):  # a list, as in `by=site,depth`
            items = next(csv.reader([name], skipinitialspace=True))
            columns |= dict.fromkeys(item.strip() for item in items)
    # These names mean attributes of a record. Only through `.fields` can `device` or `kind` be a column.
    attributes = {"value"} if ".fields" in source.text else {"value", "device", "kind"}
    fields = [name for name in columns if name and name not in attributes]
    imported = ImportedNames.of(tables, names, fields)
    live = live_kinds(tables, names, stored_kinds)
    imported = msgspec.structs.replace(imported, kinds=(*imported.kinds, *live))
    imported = imported.with_intervals(interval_series)
    if not tables and not live and not interval_series:
        return source
    parameters = {**source.parameters, IMPORTED_PARAMETER: msgspec.json.encode(imported).decode()}
    return msgspec.structs.replace(source, parameters=parameters)


def with_names(source: JobSource) -> JobSource:
    """Append the names that a job computes or imports to its text, where `with_imported` finds them."""
    try:
        wanted = wanted_of(source, load(source))
    except JobFailed:  # its modules may be installed only on the workers
        return source
    shown = {*_strings_in(source.text), *source.parameters.values()}
    hidden = [
        name for name in dict.fromkeys((*wanted.kinds, *wanted.columns, *wanted.words)) if name not in shown
    ]
    text = source.text + "".join(f"\n{name!r}\n" for name in hidden if len(name) <= _NAME_LENGTH_MAX)
    if len(text.encode(errors="replace")) > SOURCE_BYTES_MAX:
        return source
    return msgspec.structs.replace(source, text=text)


def _strings_in(text: str) -> list[str]:
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse(text[:SOURCE_BYTES_MAX])
    except (SyntaxError, ValueError, RecursionError, MemoryError):  # loading the job will report it
        return []
    constants = (node.value for node in ast.walk(tree) if isinstance(node, ast.Constant))
    return [
        constant
        for constant in constants
        if isinstance(constant, str) and 0 < len(constant) <= _NAME_LENGTH_MAX
    ]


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
        source=msgspec.structs.replace(selection, since_s=filling.first_needed_s, until_s=inf),
        operator=Grouping(grouping.key_parts, grouping.columns, grouping.where, windows),
        filling=filling,
    )


def with_table(source: JobSource, table: TableOptions) -> JobSource:
    """Add options for reading files. They override those in the job file."""
    if table == TableOptions():
        return source
    parameters = {**source.parameters, TABLE_PARAMETER: msgspec.json.encode(table).decode()}
    return msgspec.structs.replace(source, parameters=parameters)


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


def _has_own_code(source: JobSource, job: Job) -> bool:
    """Whether the user's functions get the records, and so could convert their units."""
    if isinstance(job.does, DeclaresUsage):
        return False
    return may_read_payloads(job.does) and bool(find_usage(job.does, source.text).attributes)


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


def usage_of(source: JobSource) -> Usage:
    """What a job reads of its records or lines."""
    job = load(source)
    return find_usage(job.operator or job.does, source.text)


def wanted_of(source: JobSource, job: Job) -> Wanted:
    """The kinds and columns that a job names."""
    parameters = [value for name, value in source.parameters.items() if name != IMPORTED_PARAMETER]
    if source.file == OBJECT_FILE:  # its parameters hold its pickle
        parameters = []
    wanted = find_wanted(job.operator or job.does, job.source, source.text, parameters)
    uses_kinds = bool(wanted.kinds) or "kind" in wanted.attributes
    counts_by_kind = _is_count(job) and uses_kinds
    gaps = bool(job.filling and job.filling.time_weighted)
    return msgspec.structs.replace(
        wanted,
        rows=wanted.rows or (job.counts_rows and not counts_by_kind),
        gaps=gaps,
        keeps_units=job.units == "keep",
        holds_until_next=bool(job.filling and job.filling.holds_until_next),
    )


def takes_parameter(source: JobSource, name: str) -> bool:
    """Whether the file's `job` is a function with this parameter."""
    load(source)
    return _declares(sys.modules[module_name(source)], name)


def is_added_bound(source: JobSource, name: str) -> bool:
    """Whether `since` or `until` is given to a job that has no parameter of that name."""
    return name in source.parameters and not takes_parameter(source, name)


def expected_input(source: JobSource) -> ExpectedInput:
    """What a job expects of its files. A job that uses attributes of `Line` parses a .tsv file itself."""
    job = load(source)
    takes_records = _takes_records(job, usage_of(source))
    if takes_records is False and any(is_added_bound(source, name) for name in BOUNDS):
        raise JobFailed(f"job {source.name}: since and until do not apply, because it reads lines of text")
    is_glob = re.search(r"[*?[]", job.source.kind)
    kind = "" if is_glob else job.source.kind
    wanted = wanted_of(source, job)
    missed_keys = _missed_keys(source, job)
    if takes_parameter(source, "kind") and not source.parameters.get("kind"):
        wanted = msgspec.structs.replace(wanted, has_default_kind=True)
    if _is_count(job):
        wanted = msgspec.structs.replace(wanted, counts=True)
        missed_keys = "leave"
    return ExpectedInput(job.table, kind, takes_records, job.needs_sequence, missed_keys, wanted=wanted)


def _takes_records(job: Job, usage: Usage) -> bool | None:
    """True for records, False for lines of text, or None to let the file's suffix decide."""
    attributes = usage.declared | usage.attributes
    # The strongest evidence comes first.
    if job.table != TableOptions() or job.counts_rows or usage.declared & _RECORD_ATTRIBUTES:
        return True
    if attributes & _LINE_ATTRIBUTES:
        return False
    if job.source != Selection() or (attributes | usage.strings) & _RECORD_ATTRIBUTES:
        return True
    return None


def _is_count(job: Job) -> bool:
    return job.counts_rows and isinstance(job.operator, Grouping) and not job.needs_sequence


def _missed_keys(source: JobSource, job: Job) -> MissedKeys:
    """Decide what the table reader does with additional columns that separate a device's series.

    A job that groups by a field or reads `record.fields` may separate the series itself.
    """
    if source.parameters.get(SAME_INSTANT_PARAMETER) == "keep":
        return "keep"
    if isinstance(job.operator, Grouping) and job.operator.time_weighted:
        return "add-or-stop"  # time weighting needs each series to be complete and separate
    reads_fields = "fields" in usage_of(source).attributes
    if isinstance(job.operator, Grouping):
        if any(isinstance(part, Field) for part in job.operator.key_parts):
            return "leave"
    elif job.operator is not None and reads_fields:
        return "add"  # SQL, whose query may tell the other rows apart
    return "leave" if reads_fields else "add-or-stop"


def module_name(source: JobSource) -> str:
    """The name of a loaded job file in `sys.modules`."""
    return f"birdhouse_job_{crc32(source.text.encode(errors='replace')):08x}"


def _execute(source: JobSource) -> ModuleType:
    if len(source.text.encode(errors="replace")) > SOURCE_BYTES_MAX:
        raise JobFailed(f"{source.file}: a job file may have at most {SOURCE_BYTES_MAX} bytes")
    module = ModuleType(module_name(source))
    module.__file__ = source.file
    lines = source.text.splitlines(keepends=True)
    # This lets tracebacks show the job's lines, although the file may not exist here.
    linecache.cache[source.file] = (len(source.text), None, lines, source.file)
    sys.modules[module.__name__] = module  # dataclasses of a job look their module up
    try:
        exec(compile(source.text, source.file, "exec", dont_inherit=True), module.__dict__)
    except Exception as error:
        hint = ""
        if isinstance(error, ModuleNotFoundError):
            hint = " (is it installed on every worker?)"
        raise JobFailed(f"job {source.name}: {describe_error(error, source.file)}{hint}") from error
    except SystemExit as error:
        raise JobFailed(f"job {source.name}: {source.file} calls exit() while it is loaded") from error
    return module


def _declares(module: ModuleType, parameter: str) -> bool:
    make = module.__dict__.get("job")
    return callable(make) and parameter in inspect.signature(make).parameters


def _bounded(source: JobSource, job: Job, bounds: Mapping[str, Plain]) -> Job:
    try:
        selection = narrowed(
            job.source.shifted(-lag_of(job.operator)), bounds, job.timezone or job.table.timezone
        )
    except ValueError as error:
        raise JobFailed(f"job {source.name}: {error}") from error
    return with_bounds(job, selection)


def _job_of(source: JobSource, module: ModuleType) -> Job:
    definition = module.__dict__.get("job")
    if definition is None:
        names = [name for name, value in vars(module).items() if isinstance(value, Job)]
        hint = f"; it defines {names[0]}" if names else ""
        raise JobFailed(f"job {source.name}: {source.file} defines no `job`{hint}")
    if isinstance(definition, Job):
        if source.parameters:
            raise JobFailed(f"job {source.name}: it takes no parameters, because `job` is not a function")
        return definition
    if not callable(definition):
        raise JobFailed(
            f"job {source.name}: `job` must be a Job or a function that returns one, not {definition!r}"
        )
    return _called(source, definition)


def _called(source: JobSource, make: Callable[..., Any]) -> Job:
    known = inspect.signature(make).parameters
    for name in source.parameters:
        if name not in known:
            hint = suggestion(name, known, f"it takes {', '.join(known) or 'none'}")
            raise JobFailed(f"job {source.name}: there is no parameter {name!r} ({hint})")
    arguments = _typed(source, known)
    try:
        job = make(**arguments)
    except Exception as error:
        raise JobFailed(f"job {source.name}: {describe_error(error, source.file)}") from error
    if not isinstance(job, Job):
        raise JobFailed(f"job {source.name}: `job()` must return a Job, not {job!r}")
    return job


def _typed(source: JobSource, known: Mapping[str, inspect.Parameter]) -> dict[str, Plain]:
    """Convert string parameters to numbers if their defaults are numbers."""
    arguments: dict[str, Plain] = {}
    for name, value in source.parameters.items():
        default = known[name].default
        default_type = type(default)
        if isinstance(value, str) and default_type in (int, float):
            try:
                value = default_type(value)
            except ValueError:
                raise JobFailed(
                    f"job {source.name}: {name} must be a number such as {default}, not {value!r}"
                ) from None
        arguments[name] = value
    return arguments
