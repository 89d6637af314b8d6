"""Plans the input of `source`, which also takes tables without clear roles, such as one without times.

`source` is the SQL view of the files' own columns. A column's *role* is its meaning, such as time or device.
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
from underlay.data.tables.columns.views import Wanted
from underlay.data.tables.detecting.headers import below_units
from underlay.data.tables.detecting.totals import with_total
from underlay.data.tables.detecting.untimed import untimed_outline
from underlay.data.tables.layout import Field, Layout
from underlay.data.tables.options import TableOptions


def plan_source(paths: Sequence[Path], options: TableOptions) -> InputPlan:
    """Plan the input of a query that does not use `readings`. Raises BadFile."""
    # without "value", so that the user need not choose a value column
    wanted = Wanted(attributes=("device", "kind"))
    return plan_inputs(paths, _AnyTable(options, records=True, missed_keys="leave", wanted=wanted))


class _AnyTable(ExpectedInput, frozen=True):
    def layouts_of(self, paths: Sequence[Path]) -> list[Layout | None]:
        try:
            return ExpectedInput.layouts_of(self, paths)
        except BadFile:
            if self.options.schema or self.options.columns:
                raise
        # Try each file alone, so that only the unclear ones are read without roles.
        if len(paths) > 1:
            return [self.layouts_of([path])[0] for path in paths]
        with as_bad_file():
            layout = below_units(paths[0], untimed_outline(paths[0], self.options))
            layout = with_total(paths[0], layout)
        # The types stay open, so that the cells of all files decide them.
        columns = tuple(Field(name, at, numeric=False) for at, name in enumerate(layout.names))
        missing = tuple(map(str, self.options.missing))
        return [replace(layout, columns=columns, missing=missing, timezone=self.options.timezone)]
