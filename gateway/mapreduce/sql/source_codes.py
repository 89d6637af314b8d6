"""Applies the rules for error codes to the columns of `source`, and to what a query reads of `readings`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.inputs.splits import AmbiguousFile
from gateway.mapreduce.output.parquet import literal
from gateway.mapreduce.sql.cell_table import CellTable
from gateway.mapreduce.sql.usage import QueryUsage
from underlay.data.tables.checking.doubtful_codes import (
    Doubt,
    about_doubts,
    code_question,
    doubts_among,
    unanswered,
)
from underlay.data.tables.checking.profile import SENTINELS
from underlay.data.tables.layout import Field, Layout
from underlay.data.tables.parsing.error_codes import (
    FoundCode,
    about_codes,
    codes_of,
    found_code,
    has_codes_by_kind,
    possible_codes,
)
from underlay.diagnostics import Diagnostic


class SourceCodes:
    """Turns the error codes of `source` into NULL, and collects those in the columns that a query reads.

    In an imported table, the import has decided about the fields, so only the other columns are changed.
    """

    def __init__(self, usage: QueryUsage, *, is_imported: bool = False) -> None:
        self._usage = usage
        self._is_imported = is_imported
        self._found: set[FoundCode] = set()
        self._doubts: list[Doubt] = []

    def without_codes(self, cells: CellTable, layout: Layout, at: int, name: str, number: str) -> str:
        """Wrap `number`, the SQL of the column `name`. Raises AmbiguousFile if the query reads a doubt."""
        roles = (layout.device, layout.kind, layout.sequence, layout.t_gen, *layout.tags, *layout.time)
        is_named = self._usage.refers_to(name.lower())
        fields = [field for field in layout.fields if field.at == at]
        if not layout.drops_codes or at in roles or (self._is_imported and fields):
            return number
        field = replace(fields[0] if fields else layout.columns[at], text=False)
        # A single-precision -999.9 equals the double only by way of its text.
        value = f"({number})::VARCHAR::DOUBLE" if cells.types[at] == "FLOAT" else f"({number})::DOUBLE"
        is_by_kind = has_codes_by_kind(layout, field)
        if not (is_named or is_by_kind or self._usage.may_select_all()):
            codes = codes_of(layout, field)
            return cells.null_if(at, _is_one_of(value, sorted(codes)), number) if codes else number

        kind_sql = f"coalesce(c{layout.kind}::VARCHAR, '')" if is_by_kind else "''"
        conditions = []
        for kind, sentinels, bounds in _sentinels_by_kind(cells, layout, kind_sql, value):
            left_out = sorted(codes_of(layout, field, kind).intersection(sentinels))
            if left_out:
                conditions.append(f"({kind_sql} = {literal(kind)} AND {_is_one_of(value, left_out)})")
            is_excluded = is_by_kind and self._usage.excludes(layout.names[layout.kind].lower(), [kind])
            if is_excluded or not (is_named or self._usage.may_select_all()):
                continue
            self._found.update(found_code(layout, field, kind, code) for code in left_out)
            counted = [*bounds, *(sentinel for sentinel in sentinels if sentinel not in left_out)]
            doubts = unanswered(doubts_among(counted, kind or _name_of(layout, field), left_out), [layout])
            if is_named and not self._is_imported:
                _ask(doubts, layout, self._usage)
            self._doubts += doubts
        return cells.null_if(at, " OR ".join(conditions), number) if conditions else number

    def diagnostics(self) -> list[Diagnostic]:
        return [*about_codes(self._found), *about_doubts(sorted(set(self._doubts)))]


def check_readings(findings: Findings | None, usage: QueryUsage) -> None:
    """Raise AmbiguousFile if a query over `readings` reads values that may be error codes."""
    if not findings or not usage.refers_to("value"):
        return
    layouts = [file.layout for file in findings.files if file.layout]
    if layouts and all(layout.drops_codes for layout in layouts):
        doubts = [doubt for doubt in findings.doubts if not usage.excludes("kind", [doubt.name])]
        _ask(unanswered(doubts, layouts), layouts[0], usage)


def _ask(doubts: Sequence[Doubt], layout: Layout, usage: QueryUsage) -> None:
    """A query that has the number itself, as in `nullif(co2, 999)`, needs no question."""
    written = {float(digits) for digits in re.findall(r"(?<![\w.])\d+(?:\.\d+)?", usage.query)}
    unhandled = [doubt for doubt in doubts if abs(doubt.number) not in written]
    if unhandled:
        raise AmbiguousFile(*code_question(unhandled, layout))


def _sentinels_by_kind(
    cells: CellTable, layout: Layout, kind: str, value: str
) -> Iterator[tuple[str, list[float], list[float]]]:
    """Each kind that has numbers such as -999, those numbers, and the least and greatest of its others."""
    is_sentinel = _is_one_of(value, [*SENTINELS, *possible_codes(layout)])
    if not cells.has(value, is_sentinel):
        return
    others = f"FILTER (NOT {is_sentinel})"
    figures = [
        f"list(DISTINCT {value}) FILTER ({is_sentinel})",
        f"min({value}) {others}",
        f"max({value}) {others}",
    ]
    for name, sentinels, low, high in cells.grouped(kind, figures):
        if sentinels:
            yield name, sentinels, [] if low is None else [low, high]


def _name_of(layout: Layout, field: Field) -> str:
    return field.name if layout.wide and field in layout.fields else layout.names[field.at]


def _is_one_of(value: str, numbers: Sequence[float]) -> str:
    listed = ", ".join(f"'{number!r}'::DOUBLE" for number in numbers)
    return f"{value} IN ({listed})"
