"""Writes a table as a logger would export it: in several files that share rows."""

import csv
import json
from pathlib import Path
from random import Random

from tests.matrix.tables import Row, Table


def exports(table: Table, random: Random) -> list[list[Row]]:
    """Two lists of rows that together are the table. Both have the clock change."""
    end_s = table.midnight_s(table.change_s, days_later=1)
    first = [row for row in table.rows if row.time_s < end_s]
    if random.random() < 0.5:
        start_s = table.midnight_s(table.change_s)
        return [first, [row for row in table.rows if row.time_s >= start_s]]
    # A growing log may be copied between two equal rows.
    return [table.rows[: len(first) + random.randrange(4)], table.rows]


def write_exports(table: Table, folder: Path, random: Random) -> list[Path]:
    style = random.choice(["commas", "numbered", "semicolons", "json"])
    time_pattern = random.choice(["%Y-%m-%d %H:%M:%S", "%d.%m.%Y %H:%M", "%Y-%m-%dT%H:%M:%S%z"])
    paths = []
    for number, rows in enumerate(exports(table, random), start=1):
        lines = [
            {table.time_heading: table.local(row.time_s).strftime(time_pattern), **row.cells} for row in rows
        ]
        if style == "json":
            path = folder / f"week{number}.jsonl"
            path.write_text("".join(json.dumps(line) + "\n" for line in lines))
        else:
            path = folder / f"week{number}.csv"
            _write_csv(path, lines, style)
        path.chmod(0o644)
        paths.append(path)
    return paths


def _write_csv(path, lines, style):
    separator, decimal = (";", ",") if style == "semicolons" else (",", ".")
    if style == "numbered":  # each export counts from 1, so the copies of a row have different numbers
        lines = [{"#": number, **line} for number, line in enumerate(lines, start=1)]
    with path.open("w", encoding="utf-8", newline="") as file:
        writer = csv.writer(file, delimiter=separator)
        writer.writerow(lines[0])
        for line in lines:
            writer.writerow(
                f"{cell:g}".replace(".", decimal) if isinstance(cell, float) else cell
                for cell in line.values()
            )
