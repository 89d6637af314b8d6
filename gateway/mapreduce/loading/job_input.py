"""Finds out what a job expects of its files, and which names it needs from the store."""

from __future__ import annotations

import csv
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress

import msgspec

from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.inputs.bounds import BOUNDS
from gateway.mapreduce.inputs.splits import ExpectedInput, Selection
from gateway.mapreduce.inputs.stored.imported_kinds import ImportedNames, live_kinds
from gateway.mapreduce.inputs.stored.long_kinds import names_for_job
from gateway.mapreduce.loading.job_loading import is_added_bound, load, takes_parameter
from gateway.mapreduce.loading.job_modules import own_size_bytes
from gateway.mapreduce.loading.job_text import NAME_LENGTH_MAX, shown_strings
from gateway.mapreduce.loading.usage import wanted_of
from gateway.mapreduce.model.getters import Export, attributes_of, getters_of, names_of_fields
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import (
    IMPORTED_PARAMETER,
    SAME_INSTANT_PARAMETER,
    SOURCE_BYTES_MAX,
    Job,
    JobSource,
    is_count,
)
from gateway.storage.import_records.tables import ImportedTable
from gateway.tables.options import MissedKeys, TableOptions


def with_imported(
    source: JobSource,
    tables: tuple[ImportedTable, ...],
    stored_kinds: tuple[str, ...] = (),
    interval_series: Sequence[tuple[str, str]] = (),
    full_kinds: Mapping[str, str] | None = None,
) -> JobSource:
    """Add `IMPORTED_PARAMETER`. The gateway never executes a job, so any string in it may be a name.

    `full_kinds` has the full names of long kinds, by stored name. Raises JobFailed.
    """
    names = list(dict.fromkeys(shown_strings(source)))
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
    shown = names_for_job(full_kinds or {}, names)
    imported = msgspec.structs.replace(imported, kinds=(*imported.kinds, *live), full_kinds=shown)
    imported = imported.with_intervals(interval_series)
    if not tables and not live and not interval_series and not shown:
        return source
    parameters = {**source.parameters, IMPORTED_PARAMETER: msgspec.json.encode(imported).decode()}
    return msgspec.structs.replace(source, parameters=parameters)


def with_names(source: JobSource) -> JobSource:
    """Append the names that a job computes or imports to its text, where `with_imported` finds them."""
    try:
        wanted = wanted_of(source, load(source))
    except JobFailed:  # its modules may be installed only on the workers
        return source
    shown = set(shown_strings(source))
    hidden = [name for name in dict.fromkeys((*wanted.kind_names, *wanted.columns)) if name not in shown]
    text = source.text + "".join(f"\n{name!r}\n" for name in hidden if len(name) <= NAME_LENGTH_MAX)
    if own_size_bytes(text) > SOURCE_BYTES_MAX:
        return source
    return msgspec.structs.replace(source, text=text)


def expected_input(source: JobSource) -> ExpectedInput:
    job = load(source)
    takes_records = _takes_records(job)
    if takes_records is False and any(is_added_bound(source, name) for name in BOUNDS):
        raise JobFailed(f"job {source.name}: since and until do not apply, because it reads lines of text")
    is_glob = re.search(r"[*?[]", job.source.kind)
    kind = "" if is_glob else job.source.kind
    wanted = wanted_of(source, job)
    missed_keys = _missed_keys(source, job)
    if takes_parameter(source, "kind") and not source.parameters.get("kind"):
        wanted = msgspec.structs.replace(wanted, has_default_kind=True)
    if is_count(job):
        wanted = msgspec.structs.replace(wanted, counts=True)
        missed_keys = "leave"
    return ExpectedInput(job.table, kind, takes_records, job.needs_sequence, missed_keys, wanted=wanted)


def _takes_records(job: Job) -> bool | None:
    """True for records, False for lines of text, or None to let the file's suffix decide."""
    if job.records:
        return job.records != "lines"
    getters = getters_of(job.does)
    attributes = attributes_of(getters)
    describes_table = msgspec.structs.replace(job.table, encoding="") != TableOptions()
    names_columns = job.kinds or job.columns or names_of_fields(getters) or isinstance(job.does, Export)
    if describes_table or names_columns or job.counts_rows or attributes & {"device", "kind", "t_event"}:
        return True
    if attributes & {"text", "file", "offset"}:
        return False
    return True if job.source != Selection() else None


def _missed_keys(source: JobSource, job: Job) -> MissedKeys:
    """Decide what the table reader does with additional columns that separate a device's series.

    A job that groups by a field or declares `columns` may separate the series itself.
    """
    if source.parameters.get(SAME_INSTANT_PARAMETER) == "keep":
        return "keep"
    if isinstance(job.operator, Grouping) and job.operator.time_weighted:
        return "add-or-stop"  # time weighting needs each series to be complete and separate
    if isinstance(job.operator, Grouping) and names_of_fields(job.operator.key_parts):
        return "leave"
    # A query or a function may tell the other rows apart.
    return "add" if job.columns or isinstance(job.does, Export) else "add-or-stop"
