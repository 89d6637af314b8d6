"""Finds the units in which tables and imports have the series of `readings`, before their conversion."""

from __future__ import annotations

from typing import Any

from gateway.mapreduce.model.inputs import Selection
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.unit_trials.queries import WrittenRow

# The records of a gateway of release 0.4.0 have no `conversion`.
_JOB_FILE = """
from dataclasses import replace
from math import inf
from gateway.mapreduce import Min, Observations
from gateway.mapreduce.model.inputs import Selection

def series(record):
    try:
        units = record.conversion or ("", "")
    except AttributeError:
        units = ("", "")
    return (record.kind, record.device, *units)

firsts = Observations().key(series).value("t_event").aggregate(first_s=Min())
job = replace(firsts, source=Selection(since_s={since_s!r}, until_s={until_s!r}))
"""


def series_source(selection: Selection) -> JobSource:
    """The job that lists each series with its units and its first time."""
    return JobSource("sql", "sql.py", _JOB_FILE.format(since_s=selection.since_s, until_s=selection.until_s))


def written_rows(database: Any, series: Result) -> list[list[WrittenRow]]:
    """For each converted kind and its unit, the first row of each series. `series` is that job's result."""
    listed: list[Any] = [(*key[0], row["first_s"]) for key, row in series.rows()]
    converted = sorted({(kind, target) for kind, _, unit, target, _ in listed if unit != target})
    if not converted:
        return []
    rows = database.execute(
        """
        SELECT kind, target, unit, arg_min(exported.rowid, t_event) FROM exported JOIN (
            SELECT unnest(?) AS kind, unnest(?) AS device, unnest(?) AS unit, unnest(?) AS target,
                unnest(?) AS first_s
        ) USING (kind, device) WHERE t_event >= first_s AND isfinite(value)
        GROUP BY kind, device, unit, target ORDER BY ALL
        """,
        [list(column) for column in zip(*listed, strict=True)],
    ).fetchall()
    groups = [
        [
            WrittenRow(row, unit or target, target)
            for name, given, unit, row in rows
            if name == kind and given in ("", target)
        ]
        for kind, target in converted
    ]
    return [group for group in groups if group]
