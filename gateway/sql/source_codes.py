"""Turns the error codes of `source` into NULL, and reports those that a query reads."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence

from msgspec.structs import replace

from gateway.mapreduce.inputs.splits import FileSplit, as_bad_file
from gateway.mapreduce.output.parquet import literal
from gateway.sql.cell_table import CellTable
from gateway.sql.usage import QueryUsage
from gateway.tables.checking.doubtful_codes import about_codes, ask_about_codes
from gateway.tables.layout import Code, Layout
from gateway.tables.parsing.error_codes import (
    codes_of,
    field_at,
    has_codes_by_kind,
    kind_of,
    possible_codes,
)
from underlay.diagnostics import Diagnostic


def without_codes(cells: CellTable, layouts: Sequence[Layout], at: int, number: str) -> str:
    """Wrap `number`, the SQL of a column. `layouts` has the layout of each file in `cells`."""
    # A single-precision -999.9 equals the double only by way of its text.
    value = f"({number})::VARCHAR::DOUBLE" if cells.types[at] == "FLOAT" else f"({number})::DOUBLE"
    files_by_condition = defaultdict(list)
    kinds: dict[int, list[str]] = {}
    for file, layout in enumerate(layouts):
        if not possible_codes(layout):
            continue
        field = replace(field_at(layout, at), text=False)
        kind_cell = f"c{layout.kind}::VARCHAR"
        is_by_kind = has_codes_by_kind(layout, field)
        if is_by_kind and layout.kind not in kinds:
            kinds[layout.kind] = cells.distinct(kind_cell)
        for kind in kinds[layout.kind] if is_by_kind else [""]:
            listed = ", ".join(f"'{code!r}'::DOUBLE" for code in sorted(codes_of(layout, field, kind)))
            if listed:
                of_kind = f" AND {kind_cell} = {literal(kind)}" if is_by_kind else ""
                files_by_condition[f"{value} IN ({listed}){of_kind}"].append(file)
    conditions = [
        condition if len(files) == len(layouts) else f"{condition} AND file IN {files}"
        for condition, files in files_by_condition.items()
    ]
    return cells.null_if(at, " OR ".join(conditions), number) if conditions else number


def check_query_codes(
    tables: Sequence[FileSplit], usage: QueryUsage, *, reads_source: bool, reads_readings: bool
) -> list[Diagnostic]:
    """Raise AmbiguousFile if the query names a column with a doubtful number.

    A query that has the number itself, as in `nullif(co2, 999)`, needs no question.
    """
    layouts = [table.layout for table in tables if table.layout]
    written = {float(digits) for digits in re.findall(r"(?<![\w.])\d+(?:\.\d+)?", usage.query)}

    def is_named(layout: Layout, code: Code) -> bool:
        kind = kind_of(layout, code)
        if reads_readings and kind and usage.refers_to("value"):
            return not usage.excludes("kind", [kind, layout.kind_aliases.get(kind, kind)])
        if code.kind and usage.excludes(layout.names[layout.kind].lower(), [kind]):
            return False
        is_visible = reads_source or not kind
        return is_visible and usage.refers_to(layout.names[code.at].lower() or f"column{code.at + 1}")

    def is_read(layout: Layout, code: Code) -> bool:
        changes_rows = reads_readings and layout.wide and not usage.excludes("kind", [kind_of(layout, code)])
        return changes_rows or usage.may_select_all() or is_named(layout, code)

    with as_bad_file():
        ask_about_codes(
            layouts, lambda layout, code: is_named(layout, code) and abs(code.number) not in written
        )
    return about_codes(layouts, is_read)
