"""Plans the input of `source`, which also takes tables without clear roles, such as one without times.

`source` is the SQL view of the files' own columns. A column's *role* is its meaning, such as time or device.

The rule: each file is planned as for a job, with its roles. If that fails, the file is read as plain columns
under its headings. The error stands only if the user has stated roles, with a schema or `--columns`, or if
only some times have a zone.

For example, `SELECT sum(nests) FROM source` reads both of these files. The first gets a time column, and the
second gets no roles:

    time,nests                  species,nests
    2025-05-01T10:00Z,3         robin,4
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from msgspec.structs import replace

from gateway.mapreduce.inputs.splits import (
    BadFile,
    ExpectedInput,
    InputPlan,
    as_bad_file,
    plan_inputs,
)
from gateway.tables.checking.code_verdicts import with_codes
from gateway.tables.columns.views import Wanted
from gateway.tables.detecting.headers import skip_unit_rows
from gateway.tables.detecting.mixed_zones import MIXED_ZONES
from gateway.tables.detecting.sniffing import blaming
from gateway.tables.detecting.totals import note_total_rows
from gateway.tables.detecting.untimed import untimed_outline
from gateway.tables.layout import Field, Layout
from gateway.tables.options import TableOptions, states_no_times

_WANTED_BY_SOURCE = Wanted(attributes=("device", "kind"), ignores_times=True)
"""The planner asks what a job reads. This omits `value`, so that the user need not choose a value column."""


def plan_source(paths: Sequence[Path], options: TableOptions) -> InputPlan:
    """Plan the input of a query that does not use `readings`. Raises BadFile."""
    wanted = replace(_WANTED_BY_SOURCE, time=not states_no_times(options))
    # A query tells its rows apart itself. So if a column separates several series of one device, the planner
    # must "leave" it: neither add it to the device's name, nor ask the user.
    expected = _InputWithOptionalRoles(options, records=True, missed_keys="leave", wanted=wanted)
    return plan_inputs(paths, expected)


class _InputWithOptionalRoles(ExpectedInput, frozen=True):
    def layouts_of(self, paths: Sequence[Path]) -> list[Layout | None]:
        try:
            return ExpectedInput.layouts_of(self, paths)
        except BadFile as error:
            # Without roles, the times that lack a zone would be read as UTC.
            if self.options.schema or self.options.columns or error.problem == MIXED_ZONES:
                raise
        # Try each file alone, so that only the unclear ones are read without roles.
        if len(paths) > 1:
            return [self.layouts_of([path])[0] for path in paths]
        return [_layout_without_roles(paths[0], self.options)]


def _layout_without_roles(path: Path, options: TableOptions) -> Layout:
    """Find only a file's header and its rows of data. Raises BadFile."""
    with as_bad_file(), blaming(path):
        layout = untimed_outline(path, options)
        layout = skip_unit_rows(path, layout)
        layout = note_total_rows(path, layout)
    # The types stay open, so that the cells of all files decide them.
    columns = tuple(Field(name, at, numeric=False) for at, name in enumerate(layout.names))
    layout = replace(layout.with_missing(options), columns=columns, timezone=options.timezone)
    with as_bad_file():
        return with_codes(path, layout, may_drop=True)
