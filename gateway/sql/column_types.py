"""Converts the cells of `source` to one SQL type for each column.

`Layout.columns` says which columns are numbers. This module adds what SQL needs beyond that:

- Dates, times of day and truth values get their types, because as text they would sort or compare wrongly.
- The layout comes from a sample. Unless a schema pins the types, a column stays text if converting it would
  lose a later cell such as `007` or `12b`.

DuckDB converts only plainly written cells. The row reader's functions convert the distinct other ones.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property

from msgspec.structs import replace

from gateway.mapreduce.output.parquet import literal, quoted
from gateway.sql.cell_table import CellTable, is_present
from gateway.sql.database import distinct_names
from gateway.sql.source_codes import without_codes
from gateway.sql.usage import QueryUsage
from gateway.tables import rules
from gateway.tables.columns.column_types import type_of
from gateway.tables.columns.further_times import (
    CLOCK,
    DATE_FORMATS,
    DAY_LETTERS,
    keeps_clock_text,
    time_layout,
)
from gateway.tables.layout import Field, Layout
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import decimal_sign, name_of, number_of, value_parser
from underlay.diagnostics import Diagnostic, Rule
from underlay.errors import InputError

_SAMPLE_CELLS = 1000
_NUMBER_TYPES = re.compile(r"[A-Z]*INT(EGER)?|FLOAT|DOUBLE|DECIMAL\(.*\)")
_CONVERTED_TYPES = re.compile(rf"VARCHAR|TIMESTAMP(_\w+)?|{_NUMBER_TYPES.pattern}")
_PATTERNS = {"BOOLEAN": "(?i)true|false", "TIME": r"([01]?\d|2[0-3]):[0-5]\d(:[0-5]\d(\.\d+)?)?"}


def typed_columns(
    cells: CellTable,
    layout: Layout,
    options: TableOptions,
    known: dict[int, str] | None = None,
    files: Sequence[Layout] = (),
    usage: QueryUsage | None = None,
) -> tuple[list[str], list[Diagnostic]]:
    """Return an SQL expression for each column, named by its heading, and the warnings.

    `known` maps column indexes to expressions that the caller has already chosen. `files` has the
    layout of each file in `cells`, for their error codes. Raises Ambiguous if the query of `usage` names a
    column whose numbers, such as `3,301`, have two meanings. Any other such column stays text.
    """
    known = known or {}
    names = distinct_names(name or f"column{at + 1}" for at, name in enumerate(layout.names))
    columns = [_Column(cells, layout, options, at, name, usage) for at, name in enumerate(names)]
    typed = [known.get(at) or column.typed() for at, column in enumerate(columns)]
    expressions = []
    for at, column in enumerate(columns):
        if column.has_numbers:  # This needs the column of kinds in its final form.
            typed[at] = without_codes(cells, files, at, typed[at])
        expressions.append(f"{typed[at]} AS {quoted(column.name)}")
    return expressions, [diagnostic for column in columns for diagnostic in column.diagnostics]


def _is_bigint(number: float) -> bool:
    return isinstance(number, int) and abs(number) < 1 << 63


class _Column:
    """One column. Each method `_as_...` returns an expression, or None if the type does not apply."""

    def __init__(
        self,
        cells: CellTable,
        layout: Layout,
        options: TableOptions,
        at: int,
        name: str,
        usage: QueryUsage | None,
    ) -> None:
        self._usage = usage
        self._cells = cells
        self._layout = layout
        self._options = options
        self._at = at
        self._cell = f"c{at}"
        self._type = cells.types[at]
        self._is_from_text = layout.container != "parquet"
        self.name = name
        self.has_numbers = False
        self.diagnostics: list[Diagnostic] = []

    def typed(self) -> str:
        cell = self._cell
        if not _CONVERTED_TYPES.fullmatch(self._type):
            return cell
        self._clean()
        sample = self._cells.distinct(f"{cell}::VARCHAR", is_present(cell), _SAMPLE_CELLS)
        if _NUMBER_TYPES.fullmatch(self._type):
            return self._as_time(sample) or self._without_markers(f"if(isnan({cell}), NULL, {cell})")
        if not sample:
            return self._as_empty() or cell
        return self._as_time(sample) or self._as_pattern(sample) or self._as_number(sample) or cell

    def _clean(self) -> None:
        """Trim the cells, and clear those of --missing."""
        cells, cell = self._cells, self._cell
        if self._is_from_text and not self._has_only_plain_numbers:
            # Only cells with outer blanks or with characters beyond printable ASCII go to Python.
            unusual = cells.distinct(cell, f"NOT regexp_full_match({cell}, '[!-~]([ -~]*[!-~])?')")
            cells.replace(cell, {text: name_of(text) or None for text in unusual})
        if self._type == "VARCHAR" and self._layout.missing:
            words = ", ".join(literal(word.lower()) for word in self._layout.missing)
            markers = cells.distinct(cell, f"lower({cell}) IN ({words})")
            cells.replace(cell, dict.fromkeys(markers, None))

    def _as_empty(self) -> str | None:
        """Return NULL for an empty column, so that other files decide its type.

        Returns None if the column has a word such as `unknown`, which may be a real value.
        """
        is_word = f"lower({self._cell}) IN ('none', 'unknown', 'missing', 'unavailable')"
        has_markers = self._is_from_text or not self._layout.columns  # the store keeps a log's `NA`
        is_real_value = is_word if has_markers else "true"
        if self._cells.has(self._cell, is_real_value):
            return None
        return "NULL"

    def _as_pattern(self, sample: list[str]) -> str | None:
        cell = self._cell
        for type_, pattern in _PATTERNS.items():
            differs = f"NOT regexp_full_match({cell}, '{pattern}') AND {cell} != 'NA'"
            if re.fullmatch(pattern, sample[0]) and not self._cells.has(cell, differs):
                return f"try_cast({cell} AS {type_})"
        return None

    def _warn(self, rule: Rule, problem: str, hint: str = "") -> None:
        self.diagnostics.append(rule(problem, hint, key=self.name))

    # -- numbers

    def _as_number(self, sample: list[str]) -> str | None:
        """The SQL that converts the column to numbers, or None if it is no column of numbers.

        DuckDB converts plain numbers itself. Python parses the other cells, and replaces them by plain ones.
        """
        field = self._number_field(sample)
        if not field:
            return None
        decimal = self._decimal()
        if not decimal:
            return None
        cells, cell = self._cells, self._cell
        is_plain = self._is_plain(decimal)
        parse = value_parser(
            replace(self._layout.keeping_codes(), decimal=decimal), replace(field, numeric=True)
        )
        parsed = {text: parse(text) for text in self._not_plain(decimal)}
        numbers = {text: value for text, value in parsed.items() if isinstance(value, int | float)}
        has_fraction = f"contains({cell}, '{decimal}') AND {is_plain}"
        is_whole = all(map(_is_bigint, numbers.values())) and not cells.has(cell, has_fraction)

        words = [text for text, value in parsed.items() if isinstance(value, str)]
        if words:
            may_be_names = is_whole and self._may_be_names(words)
            if not field.numeric or may_be_names:
                self._warn_of_word(words[0], "the column is text")
                return None
            self._warn_of_word(words[0], "it is NULL")
        replacements: dict[str, str | None] = dict.fromkeys(parsed, None)
        for text, number in numbers.items():
            replacements[text] = str(number)
        cells.replace(cell, replacements)
        sql_type = "BIGINT" if is_whole else "DOUBLE"
        return self._without_markers(f"replace({cell}, ',', '.')::{sql_type}")

    def _warn_of_word(self, word: str, effect: str) -> None:
        problem = f"{word!r:.40} is not a number, so {effect}"
        self._warn(rules.NON_NUMERIC, problem, "If it means no value, use --missing.")

    def _number_field(self, sample: list[str]) -> Field | None:
        """Return the column's `Field` if it holds numbers.

        Cells beyond the layout's sample are checked too.
        """
        if not self._is_from_text:
            return None
        field = self._layout.columns[self._at]
        if field.text:
            return None
        if self._options.schema:
            return field
        unusual = self._not_plain(".,", _SAMPLE_CELLS)
        column_type = type_of(self.name, sample + unusual)
        if column_type.identifies:
            return None
        if column_type.text and not self._is_reading():
            return None
        return replace(field, numeric=column_type.numeric, unit=column_type.unit or field.unit)

    def _may_be_names(self, words: list[str]) -> bool:
        """Whether words among whole numbers may be values, like `12b`, and not markers, like `ERR`."""
        if self._options.schema:
            return False
        has_digits = any(re.search(r"\d", word) for word in words)
        return has_digits or not self._is_reading()

    def _is_reading(self) -> bool:
        layout, at = self._layout, self._at
        is_field = any(field.at == at for field in layout.fields)
        return is_field and layout.shape == "readings" and layout.columns[at].numeric

    def _decimal(self) -> str | None:
        """The decimal sign. The layout's was detected from the readings, and other columns may differ."""
        if self._options.schema or self._options.decimal or self._is_reading():
            return self._options.decimal or self._layout.decimal
        fractions = self._cells.distinct(self._cell, f"regexp_matches({self._cell}, '[.,]')", _SAMPLE_CELLS)
        try:
            return decimal_sign(fractions, self._layout.separator)
        except InputError as error:
            if self._usage and self._usage.refers_to(self.name.lower()):
                raise
            self._warn(rules.AMBIGUOUS_NUMBER, _stays_text(error))
            return None

    @cached_property
    def _has_only_plain_numbers(self) -> bool:
        """True for most columns of numbers, which then need no further search for unusual cells."""
        return not self._cells.has(self._cell, f"NOT {self._is_plain('.')}")

    def _not_plain(self, decimals: str, rows: int | None = None) -> list[str]:
        """The cells that are not plain numbers. `rows` is as in `CellTable.distinct`."""
        if "." in decimals and self._has_only_plain_numbers:
            return []
        return self._cells.distinct(self._cell, f"NOT {self._is_plain(decimals)}", rows)

    def _is_plain(self, decimals: str) -> str:
        """The SQL condition for a number without leading zeros, and with at most 15 whole digits."""
        return rf"regexp_full_match({self._cell}, '-?(0|[1-9]\d{{0,14}})([{decimals}]\d+)?')"

    def _without_markers(self, number: str) -> str:
        """Wrap a number's SQL so that the markers of missing values become NULL.

        With --missing=-1, the cell `-1.0` is missing too.
        """
        self.has_numbers = True
        markers = []
        for word in self._layout.missing:
            with suppress(ValueError):
                markers.append(f"'{number_of(word)}'::DOUBLE")
        if not markers:
            return number
        return self._cells.null_if(self._at, f"{number} IN ({', '.join(markers)})", number)

    # -- times

    def _as_time(self, sample: list[str]) -> str | None:
        def days() -> list[str]:
            return self._cells.distinct(f"left({self._cell}::VARCHAR, {DAY_LETTERS})")

        if self._at in self._layout.time and keeps_clock_text(self._layout, self._options):
            return None
        try:
            layout = time_layout(self._layout, self._options, self._at, sample, days)
        except InputError as error:
            self._warn(rules.AMBIGUOUS_TIME, _stays_text(error))
            return None
        if not layout:
            return None
        has_clock = f"regexp_matches({self._cell}::VARCHAR, '{CLOCK}')"
        is_date = layout.time_format in DATE_FORMATS and not self._cells.has(self._cell, has_clock)
        if is_date:
            layout = replace(layout, timezone="")
        time_s, errors = self._cells.add_times(layout)
        # A bad cell keeps any other column as text. In the table's column of times it becomes NULL.
        if errors and self._at not in self._layout.time:
            self._warn(rules.MALFORMED_ROW, f"{errors[0]}; the column is text")
            return None
        if errors:
            self._warn(rules.MALFORMED_ROW, f"{errors[0]}; {len(errors):,} such cells are NULL")
        if is_date:
            return f"epoch_ms(({time_s} * 1000)::BIGINT)::DATE"
        return f"to_timestamp({time_s})"


def _stays_text(error: InputError) -> str:
    """Give the flags that settle a question. An ambiguity's own text has Python's arguments instead."""
    hint = f" ({error.hint})" if error.hint else ""
    return f"stays text: {error.problem}{hint}"
