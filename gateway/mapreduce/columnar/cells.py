"""Has DuckDB read the columns of a chunk: plain numbers as doubles, all other cells as a dictionary.

DuckDB's casts are too generous: they read `1_0` as 10, `+-1` as -1 and `epoch` as a time. So it converts only
cells that match a strict pattern. Columns are addressed by position, and no text of the file becomes SQL.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import nan
from typing import Any

import numpy as np

from gateway.mapreduce.columnar.batch import Integers, Texts, Values

_INTEGERS = ("TINYINT", "SMALLINT", "INTEGER", "BIGINT", "UTINYINT", "USMALLINT", "UINTEGER", "UBIGINT")


class Cells:
    """The columns of a relation. Ask for all that are needed, `load` them in one pass, then fetch them."""

    def __init__(self, database: Any, rows: Any, size: int) -> None:
        self._database, self._rows, self.size = database, rows, size
        self.types = list(map(str, rows.types))
        self._names: dict[str, str] = {}
        self._texts: dict[str, Texts] = {}

    def ask(self, expression: str) -> str:
        """Return the name under which an expression can be fetched."""
        return self._names.setdefault(expression, f"e{len(self._names)}")

    def ask_numbers(self, at: int, decimal: str) -> tuple[str, str, str]:
        """Return the arguments of `values` for a column in which most cells are numbers."""
        column = f"#{at + 1}"
        if self.types[at] in _INTEGERS:
            return self.ask(f"{column}::double"), "true", ""
        text = f"{column}::varchar"
        if self.types[at] == "DOUBLE" and decimal == ".":
            plain, number, whole = f"isfinite({column})", column, "false"
        else:
            sign, pointed = (",", f"replace({text}, ',', '.')") if decimal == "," else (".", text)
            integer, fraction = r"\d{1,19}|-[1-9]\d{0,18}", rf"-?\d{{1,19}}[{sign}]\d+(?:[eE][-+]?\d\d?)?"
            plain = f"regexp_full_match({text}, ' *(?:{integer}|{fraction})')"
            number, whole = (
                f"try_cast({pointed} as double)",
                f"coalesce(not contains({text}, '{sign}'), false)",
            )
            whole = self.ask(whole)
        return self.ask(number), whole, self.ask(f"if({plain}, null, {text})")

    def load(self) -> None:
        self._rows.create_view("chunk_rows")
        columns = ", ".join(f"{expression} as {name}" for expression, name in self._names.items())
        ((size,),) = self._run(
            f"create or replace temp table chunk_cells as select {columns} from chunk_rows"
        )
        assert size == self.size, "every row needs its line number"

    def close(self) -> None:
        self._run("drop table chunk_cells")

    def array(self, name: str) -> Any:
        return self._database.sql(f"select {name} as it from chunk_cells").fetchnumpy()["it"]

    def texts(self, name: str) -> Texts:
        """Fetch text that is never NULL."""
        if name not in self._texts:
            values = self._distinct(name)
            self._texts[name] = Texts(
                values, self._codes(name) if len(values) > 1 else constant(0, self.size)
            )
        return self._texts[name]

    def values(self, number: str, whole: str, other: str) -> Values:
        """Fetch the plain numbers, and the text of the other cells. An empty cell has neither."""
        numbers = np.ma.filled(self.array(number), nan)
        texts = Texts([], constant(-1, self.size))
        if other and (others := self._distinct(other)):
            texts = Texts(others, self._codes(other))
            numbers = np.where(texts.codes < 0, numbers, nan)
        return Values(numbers, self.array(whole) & ~np.isnan(numbers), texts)

    def _distinct(self, name: str) -> list[str]:
        distinct = f"select distinct {name} from chunk_cells where {name} is not null"
        self._run(f"create or replace type chunk_text as enum ({distinct})")
        return list(self._run("select enum_range(null::chunk_text)")[0][0])

    def _codes(self, name: str) -> Any:
        return self.array(f"coalesce(enum_code({name}::chunk_text)::integer, -1)")

    def _run(self, statement: str) -> Any:
        return self._database.execute(statement).fetchall()


def text_of(at: int) -> str:
    """SQL for a column's cells as the row reader gets them."""
    return f"coalesce(#{at + 1}::varchar, '')"


def constant(code: int, size: int) -> Integers:
    return np.full(size, code, np.int32)


def combinations(columns: Sequence[Texts]) -> tuple[list[tuple[str, ...]], Integers]:
    """Return the distinct rows of some columns, and each row's index among them."""
    found: list[tuple[str, ...]] = [(text,) for text in columns[0].values]
    codes = columns[0].codes
    for column in columns[1:]:
        size = len(column.values)
        used: Integers = np.arange(len(found))
        if size > 1:
            used, codes = _renumbered(codes.astype(np.int64) * size + column.codes, len(found) * size)
        found = [(*found[code // size], column.values[code % size]) for code in used.tolist()]
    return found, codes


def _renumbered(codes: Integers, limit: int) -> tuple[Integers, Integers]:
    """Like `np.unique` with its inverse, but without sorting if the codes are small."""
    if limit > 4 * len(codes):
        return np.unique(codes, return_inverse=True)
    is_used = np.zeros(limit, bool)
    is_used[codes] = True
    return np.flatnonzero(is_used), (np.cumsum(is_used, dtype=np.int32) - 1)[codes]
