"""Decides which of a schema's rules for skipping rows apply to a file. `row_repairs` follows them."""

from __future__ import annotations

from pathlib import Path

from msgspec.structs import replace

from gateway.tables.detecting.distinct import distinct_rows
from gateway.tables.layout import Layout
from underlay.errors import InputError


def with_skipped_rows(path: Path, layout: Layout) -> Layout:
    """Decide each rule. For Parquet, that takes a pass over the file. Raises InputError."""
    decided = []
    for rule in layout.skip_rules:
        applies = True
        if layout.container == "parquet":
            rows = distinct_rows(path, replace(layout, skip_rules=()), [rule.at], rule.at)
            cells = {row[rule.at].strip() for row in rows}
            applies = rule.cell in cells
        which = f"rows whose {layout.names[rule.at]} is {rule.cell!r}"
        if applies and layout.container == "parquet":  # DuckDB reads it directly
            raise InputError(f"{which} cannot be skipped in Parquet", hint="remove them, or use the CSV file")
        decided.append(replace(rule, applies=applies))
    return replace(layout, skip_rules=tuple(decided))
