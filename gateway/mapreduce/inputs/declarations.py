"""Stops a job with functions if its result depends on something that it has not declared.

Each error has the lines to add. `Wanted.mentions` are the job's undeclared strings. One of them may be a
label, or the name of a kind or a column. Only the user knows which, so it leads to an error, and never to
another result.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from functools import lru_cache
from pathlib import Path

from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.row_kinds import stored_kinds_called
from gateway.mapreduce.inputs.splits import BadFile, InputPlan
from gateway.meaning import key_of, unit_name
from gateway.tables.columns.views import (
    Wanted,
    columns_called,
    find_column,
    is_generic_kind,
    must_state_records,
)
from gateway.tables.layout import Field, Layout


def check_files(plan: InputPlan, wanted: Wanted, undecided: Sequence[str]) -> None:
    """Raise BadFile if the job must declare more for these files. `undecided` is for `check_columns`."""
    tables = []
    for path, layout in zip(plan.read_paths, plan.layouts, strict=True):
        if layout and not layout.has_payloads:
            if must_state_records(layout, wanted):
                raise records_question(wanted, path)
            # A job that declares this kind gets the thermometers of a column such as `state` (`job_names`).
            if (
                is_generic_kind(layout.kind_name)
                and "temperature" in wanted.mentions
                and not wanted.kind_names
            ):
                choices = {
                    _line("kinds", "temperature"): "they are temperatures",
                    _line("kinds", layout.kind_name): "they keep their kind",
                }
                raise _question(f"the readings have the kind {layout.kind_name!r}", choices, path)
            check_series_columns(layout, wanted, layout.added_to_device)
            tables.append(layout)
    check_columns(tables, wanted, undecided)


def records_question(wanted: Wanted, file: Path | None = None) -> BadFile:
    """The error for a job that must state its `records`."""
    reads = (
        "the job has not said which it takes"
        if wanted.has_code
        else "the job reads both a column and `value`"
    )
    choices = {
        'records="rows"': "one record for each row, if the job reads columns from record.fields",
        'records="readings"': "one record for each number in a row, if it reads record.kind or record.value",
    }
    return _question(f"the table can be read by row or by reading, and {reads}", choices, file)


def with_checked_kinds(records: Iterable[Record], wanted: Wanted, *, compares: bool) -> Iterator[Record]:
    """Yield the records. Raises BadFile at a kind that the job spells in another way.

    A kind that the job selects is checked only if the job `compares` kinds.
    """
    checked = set(wanted.compared_kinds if compares else wanted.kind_names)
    for record in records:
        if record.kind not in checked:
            checked.add(record.kind)
            _check_spelling(record.kind, wanted)
        yield record


def with_checked_fields(records: Iterable[Record], wanted: Wanted) -> Iterator[Record]:
    """Yield stored records. Raises BadFile at a field that the job finds only if it declares its spelling."""
    checked = set()
    for record in records:
        yield record
        fields = vars(record).get("fields", {})  # absent unless the payload has been decoded
        if tuple(fields) not in checked:
            checked.add(tuple(fields))
            for name in wanted.mentions:
                if columns_called(name, list(map(str, fields))) and name not in fields:
                    raise column_question(name, "which a stored record spells in another way")


@lru_cache(maxsize=1024)
def check_skipped(fields: tuple[object, ...], mentions: tuple[str, ...]) -> None:
    """Raise BadFile if a skipped record has a column that the job mentions. Declaring it keeps the record."""
    for name in mentions:
        if name != "unit" and columns_called(name, list(map(str, fields))):
            raise column_question(name, "and would skip records that have it")


def check_bad_row(place: str, reason: str, undeclared: Collection[str]) -> None:
    """Raise BadFile if a row is bad only for a job that reads one of these attributes of a record."""
    for name in undeclared:
        if reason.startswith(f"the {name} "):
            choices = {_line("columns", name): "such rows are left out"}
            raise _question(f"{place}: {reason}, and the job's text has `.{name}`", choices)


def mentioned_columns(layout: Layout, wanted: Wanted) -> list[Field]:
    """The columns that the job may read without having declared them."""
    names = [name for name in wanted.mentions if name not in wanted.compared_kinds]
    return list(filter(None, (find_column(layout, name) for name in names)))


def check_columns(layouts: Sequence[Layout], wanted: Wanted, undecided: Sequence[str] = ()) -> None:
    """Raise BadFile if a function may read a column with several units, and has not said how.

    `undecided` are the declared columns of a job that states no rule for units.
    """
    if wanted.keeps_units:
        return
    units: dict[str, str] = {}
    for layout in layouts:
        kinds = {field.at: field.name for field in layout.fields} if layout.wide else {}
        declared = filter(None, (find_column(layout, name) for name in undecided))
        for field in (*mentioned_columns(layout, wanted), *declared):
            if field.name == kinds.get(field.at) and not wanted.rows and field.name not in undecided:
                continue  # it may be compared with `record.kind`; `row_fields` refuses it as a column
            unit = unit_name(field.unit)
            differs = bool(unit) and units.setdefault(field.name, unit) != unit
            # `layout.units` has the kinds that are converted, and `layout.unit` is the column of units.
            is_converted = kinds.get(field.at) in layout.units or (field.at == layout.unit and layout.units)
            if differs or (kinds and is_converted):
                convert = f'{_line("columns", field.name)}, units="convert"'
                choices = {
                    'units="keep"': "each value is as its file has it",
                    convert: "all values get one unit, whatever a heading says",
                }
                raise _question(f"the quantity in the column {field.name!r} has several units", choices)


def check_series_columns(layout: Layout, wanted: Wanted, separating: Collection[int] = ()) -> None:
    """Raise BadFile if the job mentions a column that decides about its series, and has not declared it."""
    for field in mentioned_columns(layout, wanted):
        if field.at in separating:
            choices = {_line("columns", field.name): "the devices keep these names, unless --device sets one"}
            raise _question(f"the job has the text {field.name!r}, whose column names the devices", choices)
        if wanted.gaps and field.at not in (layout.device, layout.kind):
            raise column_question(field.name, "which a time-weighted job needs in advance")


def column_question(name: str, why: str) -> BadFile:
    choices = {_line("columns", name): "its functions read this column"}
    return _question(f"the job has not declared the column {name!r}, {why}", choices)


def tables_question(name: str) -> BadFile:
    choices = {
        f'records="rows", {_line("columns", name)}': "only the rows of the tables with this column",
        'records="readings"': "all readings, also those without it",
    }
    return _question(f"only some of the stored records have the column {name!r}", choices)


def _check_spelling(kind: str, wanted: Wanted) -> None:
    for name in wanted.mentions:
        if not key_of(name) or fnmatchcase(kind, name) or name == kind:
            continue
        is_alias = bool(stored_kinds_called(name, [kind]))
        if is_alias or key_of(name) == key_of(kind):
            choices = {}
            if is_alias and not wanted.kinds and name not in wanted.compared_kinds:
                choices[_line("kinds", name)] = "records get this spelling"
            if name not in wanted.compared_kinds:
                choices[_line("columns", name)] = "it is a column in record.fields"
            choices[_line("kinds", kind)] = f"the job compares kinds with {kind!r}, and never with {name!r}"
            raise _question(f"the job has the text {name!r}, but the kind is spelled {kind!r}", choices)


def _line(declaration: str, name: str) -> str:
    return f"{declaration}={json.dumps([name], ensure_ascii=False)}"


def _question(problem: str, choices: dict[str, str], file: Path | None = None) -> BadFile:
    width = max(map(len, choices))
    lines = "".join(f"\n  {line:{width}}  {meaning}" for line, meaning in choices.items())
    which = "one of these" if len(choices) > 1 else "this"
    return BadFile(f"{problem}. Add {which} to its Job(...) or Observations(...):{lines}", file=file)
