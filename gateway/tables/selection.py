"""Gives a job the layouts of its files. Whoever reads readings starts here.

`series` finds what the tables mean, without knowing the job. It may leave questions open, such as whether a
column names devices. A job stops at those that affect its result, and selects from the rest with `views`.

`missed` says what to do with columns that separate series but are not in the device's name (see
`options.MissedKeys`).
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from gateway.tables import job_names
from gateway.tables.ambiguity import Ambiguous, Question
from gateway.tables.checking.code_verdicts import with_codes
from gateway.tables.checking.file_rules import apart
from gateway.tables.columns.column_types import no_numbers_error
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.spellings import with_one_spelling
from gateway.tables.columns.stated_columns import has_columns
from gateway.tables.columns.time_columns import NoTimeColumn
from gateway.tables.columns.views import (
    EVERYTHING,
    Wanted,
    columns_read,
    possible_values,
    value_question,
    with_spellings,
)
from gateway.tables.detecting.headers import first_rows
from gateway.tables.detecting.mixed_zones import offset_question
from gateway.tables.detecting.notations import shown_decimal
from gateway.tables.detecting.sniffing import blaming
from gateway.tables.detecting.untimed import note_empty_time_column, untimed_layout
from gateway.tables.layout import Layout
from gateway.tables.opening.per_file import each_file
from gateway.tables.options import MissedKeys, TableOptions
from gateway.tables.parsing.cells import AmbiguousNumber, decimal_sign
from gateway.tables.parsing.undated import checked_clock, checked_year, needs_leap_year
from gateway.tables.parsing.yearless import in_leap_year
from gateway.tables.series import in_one_unit, meanings_of
from underlay.errors import InputError


def layouts_for(
    paths: Sequence[Path],
    options: TableOptions,
    kind: str = "",
    missed: MissedKeys = "add-or-stop",
    wanted: Wanted = EVERYTHING,
) -> list[Layout]:
    """The layouts of a job's tables, ready for `view`. It selects `kind`, if given. Raises InputError."""
    layouts = []
    try:
        meanings = _meanings(paths, options, needs_time=wanted.time)
    except NoTimeColumn:
        # A table without a header needs the number of its column of values, which the job may have given.
        numbered = [name for name in wanted.numbers if name.isdecimal()]
        if not numbered or options.columns or options.schema:
            raise
        return layouts_for(paths, replace(options, columns=f"value={numbered[0]}"), kind, missed, wanted)
    except AmbiguousNumber:
        signs = _decimal_signs_read(paths, options, kind, wanted)
        if len(signs) > 1 or not wanted.is_complete:
            raise
        options = replace(options, decimal=min(signs, default="."))
        meanings = _meanings(paths, options, needs_time=wanted.time)
    meanings = job_names.with_likely_keys(paths, meanings, options, missed, wanted)
    if not options.schema:
        meanings = with_one_spelling(meanings, options.column_map(), dict(wanted.stored_kinds))
    if not wanted.time:
        meanings = list(each_file(note_empty_time_column, paths, meanings))
    is_leap = not options.time_format and any(each_file(needs_leap_year, paths, meanings))
    for path, meaning in zip(paths, meanings, strict=True):
        if wanted.time and not meaning.time:
            raise NoTimeColumn("the schema has no column with the role t_event", file=path)
        layout = job_names.with_kinds_for_job(path, meaning, options, kind, wanted)
        layout = job_names.with_devices_for_job(path, layout, missed, wanted)
        if is_leap:
            layout = replace(layout, time_format=in_leap_year(layout.time_format))
        if wanted.time:
            layout = checked_clock(path, layout, needs_order=wanted.gaps)
            layout = checked_year(path, layout)
        question = _open_question(layout, options, missed, wanted)
        if question:
            raise _error_of(question, path, meanings)
        if layout.kind_name == EVENT_KIND and kind not in ("", EVENT_KIND) and not options.kind:
            with blaming(path):
                raise no_numbers_error(layout.names, zip(*first_rows(path, layout), strict=False))
        layouts.append(with_spellings(replace(layout, questions=()), wanted))
    may_drop = not options.schema or wanted.has_remembered_schema
    layouts = list(each_file(partial(with_codes, may_drop=may_drop, computed=wanted.numbers), paths, layouts))
    return in_one_unit(paths, apart(paths, layouts, options, missed), options, wanted)


def recorded_layout(path: Path, options: TableOptions, kind: str) -> Layout:
    """The layout of a file that sensors replay under their own names. Raises InputError."""
    return layouts_for([path], options, kind, wanted=Wanted(attributes=("kind", "value")))[0]


def _meanings(paths: Sequence[Path], options: TableOptions, *, needs_time: bool) -> list[Layout]:
    try:
        return meanings_of(paths, options)
    except NoTimeColumn:
        if needs_time:
            raise
    # Some file has no times, and the job needs none. Read each file on its own.
    if len(paths) == 1:
        return [untimed_layout(paths[0], options)]
    return [_meanings([path], options, needs_time=False)[0] for path in paths]


def _decimal_signs_read(paths: Sequence[Path], options: TableOptions, kind: str, wanted: Wanted) -> set[str]:
    """The decimal signs in the columns that a job reads. Raises AmbiguousNumber."""
    signs = set()
    layouts = _meanings(paths, replace(options, decimal="."), needs_time=wanted.time)
    for path, layout in zip(paths, layouts, strict=True):
        layout = with_spellings(job_names.with_kinds_for_job(path, layout, options, kind, wanted), wanted)
        read = columns_read(layout, wanted)
        fields = tuple(field for field in layout.fields if field.at in read)
        with blaming(path):
            sign, number = shown_decimal(path, replace(layout, fields=fields), first_rows(path, layout))
            if number:
                signs.add(sign or decimal_sign([number], layout.separator))
    return signs


def _open_question(
    layout: Layout, options: TableOptions, missed: MissedKeys, wanted: Wanted
) -> Question | None:
    """The first question that affects the job."""
    questions = list(layout.questions)
    if layout.partial_zone:
        questions.append(offset_question(layout))
    if not options.schema:
        values = possible_values(layout, wanted)
        if len(values) > 1:
            questions.append(value_question(layout, values))
    return next((question for question in questions if _affects(question, layout, missed, wanted)), None)


def _error_of(question: Question, path: Path, layouts: Sequence[Layout]) -> InputError:
    """Offer only the choices that fit all files, because an option applies to each of them."""
    choices = [
        choice
        for choice in question.choices
        if all(has_columns(layout.names, choice.options) for layout in layouts)
    ]
    if question.choices and not choices:
        hint = "other files lack these columns, so read this file on its own"
        return InputError(question.problem, file=path, hint=hint)
    return Ambiguous(question.problem, choices, file=path)


def _affects(question: Question, layout: Layout, missed: MissedKeys, wanted: Wanted) -> bool:
    if question.columns and layout.wide and wanted.is_complete:
        read = columns_read(layout, wanted)
        if read and read.isdisjoint(question.columns):
            return False
    if question.about == "channel":
        return True
    if question.about == "date":
        return wanted.needs_dates
    if question.about == "time":
        return wanted.time
    if question.about == "time column":
        return wanted.time and not wanted.ignores_times
    if question.about == "value":
        return "value" in wanted.attributes
    if missed == "add":
        return bool(question.likely)
    return missed in ("stop", "add-or-stop")
