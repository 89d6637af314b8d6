"""The SQL that formats a row as a line of CSV or JSON Lines.

`Table.csv` and `Table.json_lines` define both formats. These expressions give the same bytes, which DuckDB's
own writers do not: they differ in quotes, exponents and escapes, and leave spreadsheet formulas as they are.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from gateway.mapreduce.output.parquet import literal
from gateway.sql.result_times import TIME_TYPES
from underlay.support.formulas import FORMULA

_FORMULA = "^(?:" + FORMULA.pattern.replace(r"\s", r"[\t-\r\x1c-\x1f\x85\pZ]") + ")"
"""DuckDB's class of blanks has only five characters, so Python's is spelled out."""
_ESCAPED_WITH_LETTERS = (0x0B, 0x0E, 0x0F, *range(0x1A, 0x20))
"""The control characters whose escape in JSON has a hexadecimal letter."""


def csv_line(types: Mapping[str, str]) -> str:
    """The line for the columns `c0`, `c1`, ..., which have these names and types. Times are text already."""
    cells = [_csv_cell(f"c{at}", sql_type) for at, sql_type in enumerate(types.values())]
    if len(cells) == 1:  # readers skip an empty line
        cells = [f"""coalesce(nullif({cells[0]}, ''), '""')"""]
    separated = ", ',', ".join(cells)
    return f"concat({separated}, '\r\n')"  # `concat` skips NULL


def json_line(types: Mapping[str, str]) -> str:
    """Like `csv_line`, for JSON Lines."""
    members = []
    for at, (name, sql_type) in enumerate(types.items()):
        key = literal(msgspec.json.encode(name).decode() + ":")
        value = _json_value(f"c{at}", sql_type)
        members.append(f"{key}, coalesce({value}, 'null')")
    separated = ", ',', ".join(members)
    return f"concat('{{', {separated}, '}}\n')"


def _csv_cell(column: str, sql_type: str) -> str:
    if sql_type == "DOUBLE":  # DuckDB would show the sign of NaN
        return f"if(isnan({column}), 'nan', {column}::VARCHAR)"
    if sql_type != "VARCHAR":
        return f"{column}::VARCHAR"
    escaped = f"if(regexp_matches({column}, {literal(_FORMULA)}), '''' || {column}, {column})"
    in_quotes = f"""'"' || replace({escaped}, '"', '""') || '"'"""
    needs_quotes = " OR ".join(f"contains({column}, '{character}')" for character in '",\r\n')
    return f"if({needs_quotes}, {in_quotes}, {escaped})"


def _json_value(column: str, sql_type: str) -> str:
    if sql_type == "DOUBLE":
        return _json_number(column)
    if sql_type == "VARCHAR":
        return _json_string(column)
    if sql_type in TIME_TYPES:
        return f"""'"' || {column} || '"'"""
    return f"{column}::VARCHAR"


def _json_number(column: str) -> str:
    """An exponent has no plus and no leading zero. NaN and infinity are NULL."""
    return rf"""CASE
        WHEN {column} = 0 OR (abs({column}) >= 1e-5 AND abs({column}) < 1e16) THEN to_json({column})::VARCHAR
        WHEN isfinite({column}) THEN regexp_replace({column}::VARCHAR, 'e\+?(-?)0?', 'e\1')
    END"""


def _json_string(column: str) -> str:
    """Escapes are in lower case."""
    text = f"to_json({column})::VARCHAR"
    # An escaped backslash starts no further escape. It is set aside as a character that JSON cannot contain.
    lowered = rf"replace({text}, '\\', chr(1))"
    for code in _ESCAPED_WITH_LETTERS:
        lowered = rf"replace({lowered}, '\u{code:04X}', '\u{code:04x}')"
    return rf"if(regexp_matches({column}, '[\x00-\x1f]'), replace({lowered}, chr(1), '\\'), {text})"
