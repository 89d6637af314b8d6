"""Gives each column of `source` one SQL type, judging by all its cells.

DuckDB converts only plainly written cells. The row reader's functions convert the distinct other ones.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from itertools import count
from typing import Any

import numpy as np
from msgspec.structs import replace

from gateway.mapreduce.columnar.batch import Doubles
from gateway.mapreduce.columnar.cells import Cells
from gateway.mapreduce.columnar.times import ask_times
from gateway.mapreduce.output.parquet import literal, quoted
from gateway.mapreduce.sql.database import distinct_names
from underlay.data import rules
from underlay.data.tables import times
from underlay.data.tables.cells import MISSING_WORDS, decimal_sign, name_of, number_of, value_parser
from underlay.data.tables.column_types import type_of
from underlay.data.tables.layout import Field, Layout
from underlay.data.tables.options import TableOptions
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

_SAMPLE_CELLS = 1000
_WHOLE = r"-?(0|[1-9]\d{0,14})"
_PATTERNS = {"BOOLEAN": "(?i)true|false", "TIME": r"([01]?\d|2[0-3]):[0-5]\d(:[0-5]\d(\.\d+)?)?"}
_DATE = re.compile(r"(?=.*(\d{4}|:)).*\d\W.*\d")
"""A version such as 1.2.10 and a number such as 20240601 are dates only in the table's column of times."""


class TypedColumns:
    """Converts the columns `c0`, `c1`, ... of a table. `later` marks the rows of `Layout.second_pass`."""

    def __init__(self, database: Any, table: str, layout: Layout, options: TableOptions) -> None:
        self._database, self._table, self._layout, self._options = database, table, layout, options
        self._names = distinct_names([name or f"column{at + 1}" for at, name in enumerate(layout.names)])
        self._types = list(map(str, database.table(table).types))
        self._helpers = (f"{table}_{n}" for n in count())
        self._joined = [table]
        self.diagnostics: list[Diagnostic] = []

    def select(self, *more: str) -> str:
        """The query of the typed columns under their headings, and of further expressions."""
        columns = [f"{self._typed(at)} AS {quoted(name)}" for at, name in enumerate(self._names)]
        return f"SELECT {', '.join((*columns, *more))} FROM {' POSITIONAL JOIN '.join(self._joined)}"

    def row_time(self) -> str:
        """An expression for each row's `t_event`."""
        return self._attached(self._times_s(self._layout)[0])

    def _typed(self, at: int) -> str:
        cell, type_, layout = f"c{at}", self._types[at], self._layout
        is_number = bool(re.fullmatch(r"[A-Z]*INT(EGER)?|FLOAT|DOUBLE|DECIMAL\(.*\)", type_))
        if not is_number and not re.fullmatch(r"VARCHAR|TIMESTAMP(_\w+)?", type_):
            return cell
        is_text = layout.container != "parquet"
        if is_text:
            self._trim(cell)
        if type_ == "VARCHAR" and layout.missing:
            self._clear(
                cell, f"lower({cell}) IN ({', '.join(literal(each.lower()) for each in layout.missing)})"
            )
        sample = self._distinct(f"{cell}::VARCHAR", _is_present(cell), _SAMPLE_CELLS)
        if sample and (time := self._as_time(at, sample)):
            return time
        if is_number:
            return self._without_markers(f"if(isnan({cell}), NULL, {cell})")
        for name, pattern in _PATTERNS.items():
            fits = f"regexp_full_match({cell}::VARCHAR, '{pattern}')"
            if (
                sample
                and re.fullmatch(pattern, sample[0])
                and not self._distinct(cell, f"NOT {fits} AND {cell} != 'NA'", 1)
            ):
                return f"try_cast({cell} AS {name})"
        is_word = f"lower({cell}) IN ('none', 'unknown', 'missing', 'unavailable')" if is_text else "true"
        if not sample and not self._distinct(cell, is_word, 1):
            return "NULL"  # it takes the type that other files give the column
        return (is_text and self._as_number(at, sample)) or cell

    def _as_number(self, at: int, sample: list[str]) -> str:
        """Empty if the column stays text."""
        cell, layout, name = f"c{at}", self._layout, self._names[at]
        detected = layout.columns[at] if layout.columns else Field(name, at, numeric=False)
        is_pinned = bool(self._options.schema)
        if (detected.text and is_pinned) or not (detected.numeric or type_of(name, sample).has_numbers):
            return ""
        # A late cell such as 007 or 41000012E3 shows that the numbers above it are names.
        odd = self._distinct(cell, rf"NOT regexp_full_match({cell}, '{_WHOLE}([.,]\d+)?')", _SAMPLE_CELLS)
        found = type_of(name, sample + odd)
        is_measured = (
            detected.numeric and any(each.at == at for each in layout.fields) and layout.shape == "readings"
        )
        if not is_pinned and (
            found.identifies or (found.text and not is_measured) or at in (layout.device, layout.kind)
        ):
            return ""
        if not is_pinned and not is_measured:
            fractions = self._distinct(cell, f"regexp_matches({cell}, '[.,]')", _SAMPLE_CELLS)
            try:
                layout = replace(
                    layout, decimal=self._options.decimal or decimal_sign(fractions, layout.separator)
                )
            except InputError as error:
                self.diagnostics.append(rules.AMBIGUOUS_NUMBER(f"stays text: {error}", key=name))
                return ""
        plain = rf"regexp_full_match({cell}, '{_WHOLE}([{layout.decimal}]\d+)?')"
        parse = value_parser(layout, Field(name, at, found.unit or detected.unit))
        parsed = {each: parse(each) for each in self._distinct(cell, f"NOT {plain}")}
        numbers = {each: str(value) for each, value in parsed.items() if isinstance(value, int | float)}
        is_whole = float not in map(type, parsed.values())
        is_whole = is_whole and not self._distinct(
            cell, f"contains({cell}, '{layout.decimal}') AND {plain}", 1
        )
        if words := [each for each, value in parsed.items() if isinstance(value, str)]:
            stays = not is_pinned and (is_whole or not found.numeric)  # names such as 12 and 12b, or states
            problem = f"{words[0]!r:.40} is not a number, so " + (
                "the column is text" if stays else "it is NULL"
            )
            self.diagnostics.append(
                rules.NON_NUMERIC(problem, "If it means no value, use --missing.", key=name)
            )
            if stays:
                return ""
        self._replace(cell, {each: numbers.get(each) for each in parsed})
        type_ = (
            "BIGINT" if is_whole and all(abs(int(each)) < 1 << 63 for each in numbers.values()) else "DOUBLE"
        )
        return self._without_markers(f"replace({cell}, ',', '.')::{type_}")

    def _without_markers(self, number: str) -> str:
        markers = []
        for word in self._layout.missing:
            with suppress(ValueError):
                markers.append(f"'{number_of(word)}'::DOUBLE")
        return f"if({number} IN ({', '.join(markers)}), NULL, {number})" if markers else number

    def _as_time(self, at: int, sample: list[str]) -> str:
        """Empty if the column has no dates."""
        layout, name = self._layout, self._names[at]
        is_main, form = layout.time == (at,), layout.time_format
        if is_main:
            is_stated = name == "t_event" or self._options.time_format
            if form == "s" and not is_stated and not any(re.match(r"\d{9}", each) for each in sample):
                return ""  # a year, or the seconds since a start
        elif not all(
            (at in layout.time or _DATE.match(each)) and times.is_date(each) for each in sample[:20]
        ):
            return ""
        elif (form := self._options.time_format or form) not in ("dmy", "mdy", "ymd"):
            try:
                form = times.detect_format(sample, self._distinct(f"left(c{at}::VARCHAR, 11)"), unix=False)
            except InputError as error:
                self.diagnostics.append(rules.AMBIGUOUS_TIME(f"stays text: {error}", key=name))
                return ""
        has_clock = rf"regexp_matches(c{at}::VARCHAR, ':|\d{{9}}|\dT\d|\d+\W+\w+\W+\d+\W+\d')"
        is_date = form in ("iso", "dmy", "mdy", "ymd") and not self._distinct(f"c{at}", has_clock, 1)
        zone = (
            layout.timezone
            if is_main
            else times.zone_in_heading(name) or self._options.timezone or layout.timezone
        )
        times_s, failed = self._times_s(
            replace(layout, time=(at,), time_format=form, timezone="" if is_date else zone)
        )
        if failed:
            effect = f"{len(failed):,} such cells are NULL" if at in layout.time else "the column is text"
            self.diagnostics.append(rules.MALFORMED_ROW(f"{failed[0]}; {effect}", key=name))
            if at not in layout.time:
                return ""
        time_s = self._attached(times_s)
        return f"epoch_ms(({time_s} * 1000)::BIGINT)::DATE" if is_date else f"to_timestamp({time_s})"

    def _times_s(self, layout: Layout) -> tuple[Doubles, list[str]]:
        """Each row's time or NaN, and an error for each cell that is neither a time nor missing."""
        rows, failed = self._database.table(self._table), list[str]()
        later = rows.project("later").fetchnumpy()["later"]
        if not len(later):
            return np.empty(0), failed
        cells = Cells(self._database, rows, len(later))
        compute = ask_times(cells, layout)
        cells.load()
        times_s = np.array(compute(later))
        cells.close()
        self._database.register("undecided", {"place": np.flatnonzero(np.isnan(times_s))})
        text, parse = (
            f"concat_ws(' ', {', '.join(f'c{at}' for at in layout.time)})",
            times.time_parser(layout.time_format, layout.timezone),
        )
        rest = (
            f"SELECT rowid, {text} FROM {self._table} WHERE rowid IN (FROM undecided) AND {_is_present(text)}"
        )
        for row, cell in self._database.execute(rest).fetchall():
            try:
                times_s[row] = parse(cell)
            except times.RepeatedTime as repeated:
                times_s[row] = repeated.moments_s[int(later[row])]
            except ValueError as error:
                failed.append(str(error))
        return times_s, failed

    def _attached(self, numbers: Doubles) -> str:
        """Add a column, in which NaN becomes NULL."""
        self._joined.append(name := next(self._helpers))
        self._database.register(name, {"number": numbers})
        return f"{name}.number"

    def _trim(self, cell: str) -> None:
        unusual = self._distinct(cell, f"NOT regexp_full_match({cell}, '[!-~]([ -~]*[!-~])?')")
        self._replace(cell, {each: name_of(each) or None for each in unusual})

    def _clear(self, cell: str, condition: str) -> None:
        self._database.execute(f"UPDATE {self._table} SET {cell} = NULL WHERE {condition}")

    def _replace(self, cell: str, replacements: Mapping[str, str | None]) -> None:
        if pairs := [(old, new) for old, new in replacements.items() if old != new]:
            listed = """(SELECT unnest(from_json(?, '[["VARCHAR"]]')) AS pair)"""
            update = f"UPDATE {self._table} SET {cell} = pair[2] FROM {listed} WHERE {cell} = pair[1]"
            self._database.execute(update, [json.dumps(pairs)])

    def _distinct(self, cell: str, condition: str = "true", rows: int | None = None) -> list[str]:
        """The distinct cells of the first `rows` that meet a condition, in the file's order."""
        found = f"{cell} FROM {self._table} WHERE {cell} IS NOT NULL AND {condition}"
        query = f"SELECT {found} LIMIT {rows}" if rows else f"SELECT DISTINCT {found} ORDER BY 1"
        return list(dict.fromkeys(each for (each,) in self._database.execute(query).fetchall()))


def _is_present(cell: str) -> str:
    return f"lower({cell}::VARCHAR) NOT IN ('', {', '.join(map(literal, sorted(MISSING_WORDS)))})"
