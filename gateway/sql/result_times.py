"""The SQL that shows a result's dates and times as ISO 8601, as `iso_time` does for jobs.

Offsets come from Python's rules for the zone, because DuckDB's may differ (see `zone_rules`).
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import duckdb

from gateway.mapreduce.output.parquet import literal
from gateway.mapreduce.output.results import iso_time
from gateway.times import zone_of

TIME_TYPES = ("DATE", "TIMESTAMP", "TIMESTAMPTZ")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND = timedelta(microseconds=1)
_DAY_US = 86_400_000_000
_FIRST = "TIMESTAMP '0001-01-01'"
_LAST = "TIMESTAMP '9999-12-31 23:59:59.999999'"


class Period(NamedTuple):
    """A time during which a zone has one offset. It lasts until the next period starts."""

    start_us: int
    offset_us: int
    suffix: str


def periods_of(rows: duckdb.DuckDBPyRelation, columns: Sequence[str], timezone: str) -> list[Period]:
    """The zone's offsets at the times in these columns. Raises OverflowError if Python cannot hold a time."""
    if not columns:
        return []
    moments = rows.project(f"unnest([{', '.join(columns)}]) AS moment").filter("moment IS NOT NULL")
    times = moments.project(f"{_unix_us('moment')} AS time_us")
    days = times.aggregate("min(time_us), max(time_us)", f"time_us // {_DAY_US}").fetchall()
    return _periods(sorted(days), timezone)


def time_text(column: str, sql_type: str, periods: Sequence[Period]) -> str:
    """The expression for a column. Infinity becomes the first or last time that Python has."""
    if sql_type == "DATE":
        return _finite(column, column, f"{_FIRST}::DATE", f"{_LAST}::DATE") + "::VARCHAR"
    if sql_type == "TIMESTAMP":
        time = _finite(column, column, _FIRST, _LAST)
        return f"if({time} BETWEEN {_FIRST} AND {_LAST}, {_iso(time)}, {column}::VARCHAR)"
    if not periods:
        return "NULL::VARCHAR"
    offset_us = _lookup(column, [(period.start_us, str(period.offset_us)) for period in periods])
    suffix = _lookup(column, [(period.start_us, literal(period.suffix)) for period in periods])
    return _iso(f"make_timestamp({_unix_us(column)} + {offset_us})") + f" || {suffix}"


def _unix_us(column: str) -> str:
    return _finite(column, f"epoch_us({column})", f"epoch_us({_FIRST})", f"epoch_us({_LAST})")


def _finite(column: str, usual: str, first: str, last: str) -> str:
    return f"(CASE {column} WHEN '-infinity' THEN {first} WHEN 'infinity' THEN {last} ELSE {usual} END)"


def _iso(time: str) -> str:
    return f"replace(strftime({time}, '%Y-%m-%dT%H:%M:%S.%f'), '.000000', '')"


def _periods(days: Iterable[tuple[int, int]], timezone: str) -> list[Period]:
    """Find the offsets, given the first and last time of each day. No zone changes twice in a day."""
    zone = zone_of(timezone)

    def offset_us(time_us: int) -> int:
        offset = _moment(time_us).astimezone(zone).utcoffset()
        assert offset is not None
        return offset // _MICROSECOND

    def change_us(first_us: int, last_us: int) -> int:
        times_us = range(first_us, last_us)
        return first_us + bisect_left(times_us, True, key=lambda at: offset_us(at) == offset_us(last_us))

    def period(start_us: int) -> Period:
        text = iso_time(_moment(start_us).replace(microsecond=0), timezone)
        return Period(start_us, offset_us(start_us), suffix=text[len("1970-01-01T00:00:00") :])

    periods: list[Period] = []
    for first_us, last_us in days:
        if not periods or offset_us(first_us) != periods[-1].offset_us:
            periods.append(period(first_us))
        if offset_us(last_us) != periods[-1].offset_us:
            periods.append(period(change_us(first_us, last_us)))
    return periods


def _moment(time_us: int) -> datetime:
    try:
        return _EPOCH + time_us * _MICROSECOND
    except OverflowError as error:
        raise OverflowError("a time is outside the years 1 to 9999") from error


def _lookup(column: str, values: Sequence[tuple[int, str]]) -> str:
    """A binary search for the value that applies at a time. Each value comes with its start."""
    if len(values) == 1:
        return values[0][1]
    half = len(values) // 2
    earlier, later = _lookup(column, values[:half]), _lookup(column, values[half:])
    start_us, _ = values[half]
    return f"CASE WHEN {column} < make_timestamptz({start_us}) THEN {earlier} ELSE {later} END"
