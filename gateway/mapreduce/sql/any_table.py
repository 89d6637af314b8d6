"""Plans the input of `source`, which also takes tables without clear roles, such as one without times."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from msgspec.structs import replace

from gateway.mapreduce.model.inputs import (
    BadFile,
    ExpectedInput,
    InputPlan,
    as_bad_file,
    plan_inputs,
)
from underlay.data.tables.blocks import blocks
from underlay.data.tables.cells import QUANTITY
from underlay.data.tables.headers import below_units
from underlay.data.tables.layout import Field, Layout
from underlay.data.tables.options import TableOptions
from underlay.data.tables.rows import aligned_cells
from underlay.data.tables.sniffing import outline
from underlay.data.tables.times import is_date


def plan_source(paths: Sequence[Path], options: TableOptions) -> InputPlan:
    """Plan the input of a query that does not use `readings`. Raises BadFile."""
    return plan_inputs(paths, _AnyTable(options, records=True, missed_keys="leave"))


class _AnyTable(ExpectedInput, frozen=True):
    def layouts_of(self, paths: Sequence[Path]) -> list[Layout | None]:
        try:
            return ExpectedInput.layouts_of(self, paths)
        except BadFile:
            if self.options.schema or self.options.columns:
                raise
        if len(paths) > 1:
            return [self.layouts_of([path])[0] for path in paths]
        with as_bad_file():
            layout = below_units(paths[0], _outline(paths[0], self.options))
        # The types stay open, so that the cells of all files decide them.
        columns = tuple(Field(name, at, numeric=False) for at, name in enumerate(layout.names))
        missing = tuple(map(str, self.options.missing))
        return [replace(layout, columns=columns, missing=missing, timezone=self.options.timezone)]


def _outline(path: Path, options: TableOptions) -> Layout:
    """Without times, any row of words looks like a header. So the first row of full width is taken."""
    if options.header_line:
        return outline(path, options)
    numbered = outline(path, replace(options, columns="t_event=1", header_line=0))
    if numbered.container not in ("text", "workbook") or options.header_line == 0:
        return numbered
    if numbered.separator == " " and not options.separator and ".csv" in path.suffixes:
        return _outline(path, replace(options, separator=","))  # one column, such as of species
    width = len(numbered.names)
    for line, cells in aligned_cells(next(blocks(path, numbered)), numbered):
        filled = list(filter(str.strip, cells))
        is_full = 2 * len(filled) > width or (filled and len(cells) == width == 2)
        if is_full and not filled[0].startswith("# "):
            is_data = any(map(is_date, filled)) or all(map(QUANTITY.fullmatch, filled))
            if is_data:
                return replace(numbered, first_line=line)
            return outline(path, replace(options, header_line=line))
    return numbered
