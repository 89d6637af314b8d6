"""Has DuckDB read the columns of a chunk: plain numbers as doubles, all other cells as a dictionary.

DuckDB's casts are too generous: they read `1_0` as 10, `+-1` as -1 and `epoch` as a time. So it casts only to
doubles, and cells that it would misread stay text. Columns are addressed by position, so that no text of the
file becomes SQL.

A *chunk* is a bounded number of rows in DuckDB (`chunks`). The *row reader*
(`gateway.tables.parsing.rows`) is the slower path, which defines what a row means.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import cache, cached_property, partial
from math import nan
from typing import Any, NamedTuple, TypeVar

import numpy as np

from gateway.mapreduce.columnar.batch import NO_TEXT, Integers, Texts, Values

T = TypeVar("T")
Reserved = tuple[float, ...]
"""Numbers that may have another meaning, such as -999. A cell with one of them counts as text."""

INTEGERS = ("TINYINT", "SMALLINT", "INTEGER", "BIGINT", "UTINYINT", "USMALLINT", "UINTEGER", "UBIGINT")
_FLOAT, _WHOLE, _TEXT = range(3)
"""The types of cell in a column of numbers."""
_NAME = re.compile(r"\be\d+\b")
"""Matches the names that `Cells.named` gives: e0, e1 and so on."""
_SEPARATE_COLUMNS_MAX = 32
"""DuckDB's time to plan a query grows with the square of its expressions. So more columns of one type than
this are *stacked*: they are read as one long column, with one set of expressions."""


class Numbers(NamedTuple):
    """SQL for a column of numbers. Where `is_text` is true, only the row reader can interpret the cell."""

    number: str
    is_whole: str
    text: str
    is_text: str


class Cells:
    """The columns of a relation. Ask for all that are needed, `load` them in one pass, then fetch them."""

    def __init__(self, database: Any, rows: Any, size: int) -> None:
        self._database = database
        self._rows = rows
        self.size = size
        self.types = list(map(str, rows.types))
        self._names: dict[str, str] = {}
        self._stored: dict[str, str] = {}
        self._of_numbers: list[str] = []
        self._of_other_cells: list[str] = []
        self._texts: dict[str, Texts] = {}
        self._asked_texts: dict[int, None] = {}
        self._asked_numbers: dict[tuple[str, str, Reserved], dict[int, None]] = {}
        """The columns of each type, decimal sign and reserved numbers."""
        self._fetch_texts: dict[int, Callable[[], Texts]] = {}
        self._fetch_numbers: dict[tuple[int, str, Reserved], Callable[[], Values]] = {}

    def first_texts(self, at: int, count: int) -> list[str]:
        """The cells of a column of text in the first rows, without the empty ones."""
        return [text for (text,) in self._rows.project(text_of(at)).limit(count).fetchall() if text]

    def ask(self, expression: str) -> str:
        """Return the name under which an expression can be fetched."""
        return self._store(self.named(expression))

    def ask_texts(self, at: int) -> Callable[[], Texts]:
        """Return a function that fetches a column's cells as the row reader gets them."""
        self._asked_texts[at] = None
        return lambda: self._fetch_texts[at]()  # noqa: PLW0108 (`load` adds the entry)

    def ask_numbers(self, at: int, decimal: str, reserved: Reserved = ()) -> Callable[[], Values]:
        """Return a function that fetches a column's plain numbers, and the text of its other cells.

        An empty cell has neither.
        """
        self._asked_numbers.setdefault((self.types[at], decimal, reserved), {})[at] = None
        return lambda: self._fetch_numbers[at, decimal, reserved]()  # noqa: PLW0108 (`load` adds the entry)

    def numbers(self, at: int, decimal: str, reserved: Reserved = ()) -> Numbers:
        cell = self._cast(at, decimal)
        return cell._replace(is_text=f"{cell.is_text} or {is_among(cell.number, reserved)}")

    def _cast(self, at: int, decimal: str) -> Numbers:
        column = f"#{at + 1}"
        if self.types[at] in INTEGERS:
            number = self.named(f"{column}::double")
            text = f"{self.named(column)}::varchar"
            return Numbers(number, is_whole=f"{number} is not null", text=text, is_text="false")
        if self.types[at] == "DOUBLE" and decimal == ".":
            number = self.named(column)
            return Numbers(
                number, is_whole="false", text=f"{number}::varchar", is_text=f"not isfinite({number})"
            )
        text = self.named(f"{column}::varchar")
        if decimal == ",":
            decimal_mark = ","
            text_with_point = f"replace({column}::varchar, ',', '.')"
        else:
            decimal_mark = "."
            text_with_point = f"{column}::varchar"
        number = self.named(f"try_cast({text_with_point} as double)")
        whole = f"if({number} = trunc({number}), not contains({text}, '{decimal_mark}'), false)"
        # One regular expression for plain numbers would take as long as reading the file.
        text_conditions = [
            f"{number} is null and {text} is not null",
            f"not isfinite({number})",
            f"contains({text}, '_')",
            # Text that starts with `+` or a space sorts before `-`, so most cells skip the search.
            f"if({text} < '-', contains({text}, '+-'), false)",
            f"if({whole}, regexp_matches({text}, '[eE]|-0'), false)",  # 1e3 is a float, and -0 is 0
        ]
        if decimal == ",":
            text_conditions.append(f"contains({text}, '.')")
        return Numbers(number, is_whole=whole, text=text, is_text=" or ".join(text_conditions))

    def named(self, expression: str) -> str:
        """Name an intermediate result. It is computed once, and not stored."""
        return self._names.setdefault(expression, f"e{len(self._names)}")

    def query(self, rows: str = "chunk_rows") -> str:
        """A subquery with all named expressions. `rows` may be other SQL for the same rows.

        Each is one level above those that it uses. Within a level, DuckDB would copy them for each use.
        """
        self._rows.create_view("chunk_rows")
        level_of: dict[str, int] = {}
        levels: dict[int, list[str]] = {0: []}
        for expression, name in self._names.items():
            used_levels = [level_of[used] for used in names_in(expression) if used in level_of]
            level_of[name] = max(used_levels, default=-1) + 1
            levels.setdefault(level_of[name], ["*"]).append(f"{expression} as {name}")
        query = rows
        for columns in levels.values():
            query = f"(select {', '.join(columns)} from {query})"
        return query

    def load(self) -> None:
        self._plan_texts(list(self._asked_texts))
        for (_, decimal, reserved), columns in self._asked_numbers.items():
            self._plan_numbers(list(columns), decimal, reserved)
        stored = ", ".join(f"{expression} as {name}" for expression, name in self._stored.items())
        ((size,),) = self.run(
            f"create or replace temp table chunk_cells as select {stored} from {self.query()}"
        )
        assert size == self.size, "every row needs its line number"

    def close(self) -> None:
        self.run("drop table chunk_cells")
        self.run("drop table if exists chunk_texts")

    def array(self, name: str, rows: str = "chunk_cells") -> Any:
        return self._database.sql(f"select {name} as it from {rows}").fetchnumpy()["it"]

    def texts(self, name: str) -> Texts:
        """Fetch text. NULL is the empty cell."""
        if name not in self._texts:
            ((first,),) = self.run(f"select {name} from chunk_cells limit 1")
            # DuckDB's statistics usually answer this without a scan.
            is_varied = self.run(f"select 1 from chunk_cells where {name} is distinct from ? limit 1", first)
            if is_varied:
                self._texts[name] = self._encoded(f"coalesce({name}, '')", where="true")
            else:
                self._texts[name] = Texts([first or ""], constant(0, self.size))
        return self._texts[name]

    def _plan_texts(self, columns: list[int]) -> None:
        if len(columns) <= _SEPARATE_COLUMNS_MAX:
            self._fetch_texts = {at: partial(self.texts, self.ask(text_of(at))) for at in columns}
            return
        texts = self._stacked(list(map(text_of, columns)), lambda cells: cells.ask_texts(0))
        for n, at in enumerate(columns):
            self._fetch_texts[at] = cache(partial(_texts_of_column, texts, n, len(columns)))

    def _plan_numbers(self, columns: list[int], decimal: str, reserved: Reserved) -> None:
        if len(columns) <= _SEPARATE_COLUMNS_MAX:
            for at in columns:
                self._fetch_numbers[at, decimal, reserved] = self._ask_values(
                    *self.numbers(at, decimal, reserved)
                )
            return
        values = self._stacked(
            [f"#{at + 1}" for at in columns], lambda cells: cells.ask_numbers(0, decimal, reserved)
        )
        for n, at in enumerate(columns):
            self._fetch_numbers[at, decimal, reserved] = partial(_values_of_column, values, n, len(columns))

    def _stacked(self, columns: list[str], ask: Callable[[Cells], Callable[[], T]]) -> T:
        """Fetch the cells of several columns, row by row. Call it before this object's own table exists."""
        self._rows.create_view("wide_rows")
        rows = self._database.sql(f"select unnest([{', '.join(columns)}]) from wide_rows")
        cells = Cells(self._database, rows, self.size * len(columns))
        fetch = ask(cells)
        cells.load()
        fetched = fetch()
        cells.close()
        return fetched

    def _store(self, expression: str) -> str:
        return self._stored.setdefault(expression, f"s{len(self._stored)}")

    def _ask_values(self, number: str, is_whole: str, text: str, is_text: str) -> Callable[[], Values]:
        cell_type = f"(case when {is_text} then {_TEXT} when {is_whole} then {_WHOLE} else {_FLOAT} end)"
        number_column = self._store(or_nan(number))
        type_column = self._store(f"{cell_type}::tinyint")
        text_column = self._store(f"if({type_column} = {_TEXT}, {text}, null)")
        self._of_numbers += [number_column, type_column]
        self._of_other_cells.append(text_column)
        return partial(self._values, number_column, type_column, text_column)

    def _values(self, number_column: str, type_column: str, text_column: str) -> Values:
        numbers = self._numbers[number_column]
        types = self._numbers[type_column]
        are_texts = types == _TEXT
        if not are_texts.any():
            return Values(numbers, types == _WHOLE, Texts([], constant(NO_TEXT, self.size)))
        if text_column in self._only_texts:
            texts = Texts([self._only_texts[text_column]], np.where(are_texts, 0, NO_TEXT).astype(np.int32))
        else:
            if text_column not in self._texts:
                self._texts[text_column] = self._encoded(text_column, where=f"{type_column} = {_TEXT}")
            texts = self._texts[text_column]
        return Values(np.where(are_texts, nan, numbers), types == _WHOLE, texts)

    @cached_property
    def _only_texts(self) -> dict[str, str]:
        """The text of each column of numbers that has only one, such as `NA`. One query finds them all."""
        names = self._of_other_cells
        only_texts = ", ".join(f"if(min({name}) = max({name}), min({name}), null)" for name in names)
        (texts,) = self.run(f"select {only_texts} from chunk_cells")
        return {name: text for name, text in zip(names, texts, strict=True) if text is not None}

    @cached_property
    def _numbers(self) -> Any:
        """All numeric columns, fetched with one query because a table may have hundreds."""
        return self._database.sql(
            f"select {', '.join(dict.fromkeys(self._of_numbers))} from chunk_cells"
        ).fetchnumpy()

    def _encoded(self, text: str, where: str) -> Texts:
        self.run(f"""
            create or replace temp table chunk_texts as
            select {text} as cell, list(rowid::integer) as places from chunk_cells where {where} group by 1
        """)
        values, counts = self._database.sql("select cell, len(places) from chunk_texts").fetchnumpy().values()
        codes = constant(NO_TEXT, self.size)
        # `places` lists the rows of each distinct text. Write the text's index to all of them.
        rows = self.array("unnest(places)", "chunk_texts")
        codes[rows] = np.arange(len(values), dtype=np.int32).repeat(counts)
        return Texts(values.tolist(), codes)

    def run(self, statement: str, *parameters: str | None) -> Any:
        return self._database.execute(statement, parameters).fetchall()


def _texts_of_column(stacked: Texts, number: int, width: int) -> Texts:
    """One of `width` stacked columns, with a dictionary of only its own cells."""
    used, codes = np.unique(stacked.codes[number::width], return_inverse=True)
    if len(used) and used[0] == NO_TEXT:
        used, codes = used[1:], codes + NO_TEXT
    return Texts([stacked.values[code] for code in used.tolist()], codes.astype(np.int32))


def _values_of_column(stacked: Values, number: int, width: int) -> Values:
    rows = slice(number, None, width)
    texts = _texts_of_column(stacked.texts, number, width)
    return Values(stacked.numbers[rows].copy(), stacked.whole[rows].copy(), texts)


def names_in(sql: str) -> list[str]:
    """The results of `Cells.named` that some SQL uses. A string in it may add a false one."""
    return list(dict.fromkeys(_NAME.findall(sql)))


def text_of(at: int) -> str:
    """SQL for a column's cells as the row reader gets them."""
    return f"#{at + 1}::varchar"


def is_among(number: str, numbers: Sequence[float]) -> str:
    """SQL for whether a double is one of some numbers."""
    if not numbers:
        return "false"
    listed = ", ".join(f"'{other!r}'::double" for other in numbers)
    # Most values are above all error codes, and comparing is faster than searching.
    return f"({number} <= '{max(numbers)!r}'::double and {number} in ({listed}))"


def or_nan(number: str) -> str:
    """SQL for a double that is NaN in place of NULL."""
    return f"coalesce({number}, 'nan'::double)"


def constant(code: int, size: int) -> Integers:
    return np.full(size, code, np.int32)


def combinations(columns: Sequence[Texts]) -> tuple[list[tuple[str, ...]], Integers]:
    """Return the distinct rows of some columns, and each row's index among them."""
    distinct: list[tuple[str, ...]] = [(text,) for text in columns[0].values]
    codes = columns[0].codes
    for column in columns[1:]:
        size = len(column.values)
        # Pack the combination so far and this column's code into one integer. `//` and `%` undo that.
        pairs = codes.astype(np.int64) * size + column.codes if size > 1 else codes
        used, codes = _renumbered(pairs, len(distinct) * size)
        distinct = [(*distinct[code // size], column.values[code % size]) for code in used.tolist()]
    return distinct, codes


def _renumbered(codes: Integers, limit: int) -> tuple[Integers, Integers]:
    """Like `np.unique` with its inverse, but without sorting if the codes are small."""
    if limit > 4 * len(codes):
        return np.unique(codes, return_inverse=True)
    is_used = np.zeros(limit, bool)
    is_used[codes] = True
    if not is_used.all():
        codes = (np.cumsum(is_used, dtype=np.int32) - 1)[codes]
    return np.flatnonzero(is_used), codes
