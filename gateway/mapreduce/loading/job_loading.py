"""Loads job files.

A job file is Python that defines `job`: a `Job`, or a function that takes parameters and returns one. The
file is sent to workers as text, not pickled, so that errors can name its lines.
"""

from __future__ import annotations

import inspect
import linecache
import sys
from collections.abc import Callable, Mapping
from dataclasses import replace
from math import inf
from types import ModuleType
from typing import Any
from zlib import crc32

import msgspec

from gateway.mapreduce.data.bad_rows_limit import BAD_ROWS_PARAMETER, BadRowsLimit
from gateway.mapreduce.data.errors import JobFailed, describe_error
from gateway.mapreduce.inputs.bounds import BOUNDS, narrowed
from gateway.mapreduce.inputs.splits import as_bad_file
from gateway.mapreduce.inputs.stored.imported_kinds import ImportedNames
from gateway.mapreduce.inputs.units import AS_WRITTEN, UNIT_RULE_PARAMETER
from gateway.mapreduce.jobs import is_ready_made
from gateway.mapreduce.loading.job_imports import builtins_for
from gateway.mapreduce.loading.job_modules import own_size_bytes
from gateway.mapreduce.loading.job_text import may_read_other_cells, shown_strings
from gateway.mapreduce.loading.printing import printing_to_stderr
from gateway.mapreduce.loading.usage import wanted_of
from gateway.mapreduce.model.grouping import lag_of
from gateway.mapreduce.model.interval_ends import (
    DATES,
    NO_LENGTH,
    adds_up,
    depends_on_intervals,
    needs_length,
    unstated_error,
    with_interval_ends,
)
from gateway.mapreduce.model.job import (
    IMPORTED_PARAMETER,
    INTERVAL_PARAMETER,
    SAME_INSTANT_PARAMETER,
    SOURCE_BYTES_MAX,
    TABLE_PARAMETER,
    UNIT_PARAMETER,
    ZONE_PARAMETER,
    Job,
    JobSource,
    Plain,
    unit_rule,
    with_bounds,
)
from gateway.tables.options import TableOptions
from underlay.errors import suggestion
from underlay.support.bounded import BoundedMap

_loaded = BoundedMap[bytes, Job](32)
_JOB_FORM = (
    "add `from birdhouse import Job` and `job = Job(mapper, reducer)`; "
    "`mapper(record)` yields keys with values, and `reducer(key, values)` yields results"
)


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
    # Stored job logs of releases 0.3.0 and 0.5.0 have these hints.
    parameters.pop("input.copy_minutes", None)
    parameters.pop("input.directions", None)
    with as_bad_file():
        BadRowsLimit.parse(parameters.pop(BAD_ROWS_PARAMETER, None))
    same_instant = parameters.pop(SAME_INSTANT_PARAMETER, "keep")
    table_json = str(parameters.pop(TABLE_PARAMETER, "{}"))
    imported_json = str(parameters.pop(IMPORTED_PARAMETER, "{}"))
    interval_s = parameters.pop(INTERVAL_PARAMETER, None)
    zone = str(parameters.pop(ZONE_PARAMETER, ""))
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
    if zone and job.in_zone:
        try:
            job = job.in_zone(job, zone)
        except ValueError as error:
            raise JobFailed(f"job {source.name}: {error}") from error
    # As a parameter, `keep` leaves tables converted, because jobs of release 0.4.0 rely on that.
    if unit_rule(source.parameters) == "convert":
        job = replace(job, units="convert")
    elif source.parameters.get(UNIT_RULE_PARAMETER) == AS_WRITTEN:
        job = replace(job, units="keep")
    if IMPORTED_PARAMETER in source.parameters:
        wanted = wanted_of(source, job)
        job = replace(job, rebuilds_rows=imported.needs_rows(wanted))
        # The gateway could not look up a computed kind. A task checks it, even if no stored key matches it.
        hides_kinds = not set(shown_strings(source)).issuperset(wanted.kind_names)
        # The job may ask for any cell of a row, or needs the cell with the row's unit.
        if hides_kinds or may_read_other_cells(source, job) or job.units == "keep":
            job = replace(
                job, rebuilds_rows=True, imported=msgspec.structs.replace(imported, row_kinds=("*",))
            )
    if depends_on_intervals(job):
        job = _with_intervals(source, job, interval_s)
    if bounds:
        job = _bounded(source, job, bounds, job.timezone or zone or job.table.timezone)
    return job


def takes_parameter(source: JobSource, name: str) -> bool:
    """Whether the file's `job` is a function with this parameter."""
    load(source)
    return _declares(sys.modules[module_name(source)], name)


def is_added_bound(source: JobSource, name: str) -> bool:
    """Whether `since` or `until` is given to a job that has no parameter of that name."""
    return name in source.parameters and not takes_parameter(source, name)


def module_name(source: JobSource) -> str:
    """The name of a loaded job file in `sys.modules`."""
    return f"birdhouse_job_{crc32(source.text.encode(errors='replace')):08x}"


def _execute(source: JobSource) -> ModuleType:
    if own_size_bytes(source.text) > SOURCE_BYTES_MAX:
        raise JobFailed(f"{source.file}: a job file may have at most {SOURCE_BYTES_MAX} bytes")
    module = ModuleType(module_name(source))
    module.__file__ = source.file
    vars(module)["__builtins__"] = builtins_for(source)
    lines = source.text.splitlines(keepends=True)
    # This lets tracebacks show the job's lines, although the file may not exist here.
    linecache.cache[source.file] = (len(source.text), None, lines, source.file)
    sys.modules[module.__name__] = module  # dataclasses of a job look their module up
    try:
        exec(compile(source.text, source.file, "exec", dont_inherit=True), module.__dict__)
    except Exception as error:
        raise JobFailed(f"job {source.name}: {describe_error(error, source.file)}") from error
    except SystemExit as error:
        raise JobFailed(f"job {source.name}: {source.file} calls exit() while it is loaded") from error
    return module


def _declares(module: ModuleType, parameter: str) -> bool:
    make = module.__dict__.get("job")
    return callable(make) and parameter in inspect.signature(make).parameters


def _with_intervals(source: JobSource, job: Job, interval_s: Plain) -> Job:
    """Adapt the job if the times of its files, or of the imports that it selects, end intervals."""
    if interval_s is not None:
        if not isinstance(interval_s, int | float) or not 0 <= interval_s < inf:
            raise JobFailed(f"job {source.name}: {INTERVAL_PARAMETER} is internal; set interval_end instead")
        return with_interval_ends(job, interval_s)
    if not job.imported.intervals:
        return job
    tables = job.imported.selected_intervals(wanted_of(source, job))
    if not adds_up(job):
        tables = [table for table in tables if table.implied_s is None]
    if any(table.has_dates for table in tables):
        raise unstated_error(DATES)
    if tables and needs_length(job):
        length_s = tables[0].implied_s
        if not length_s or any(table.implied_s != length_s for table in tables):
            raise unstated_error(NO_LENGTH)
        return with_interval_ends(job, length_s)
    return with_interval_ends(job) if tables else job


def _bounded(source: JobSource, job: Job, bounds: Mapping[str, Plain], zone: str) -> Job:
    try:
        selection = narrowed(job.source.shifted(-lag_of(job.operator)), bounds, zone)
    except ValueError as error:
        raise JobFailed(f"job {source.name}: {error}") from error
    return with_bounds(job, selection)


def _job_of(source: JobSource, module: ModuleType) -> Job:
    definition = module.__dict__.get("job")
    if definition is None:
        names = [name for name, value in vars(module).items() if isinstance(value, Job)]
        hint = f"; it defines {names[0]}" if names else f" ({_JOB_FORM})"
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
        if isinstance(error, ValueError | TypeError) and is_ready_made(source):
            # The mistake is in a parameter, so a line of our file would not help.
            raise JobFailed(f"job {source.name}: {error}") from error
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
