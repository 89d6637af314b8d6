"""Ensures that DuckDB and Python give one local time for each row.

Birdhouse reads and shows times by the rules of the package tzdata. SQL functions such as `hour` use the copy
that is compiled into DuckDB, which cannot be replaced. If a country has changed its clocks between the two
releases, one row would get two different hours.
"""

from __future__ import annotations

from datetime import datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo

import duckdb

from gateway.times import zone_of
from underlay.errors import InputError
from underlay.support.install_hints import library_command

_WEEK_S = 7 * 86_400
_YEAR_2050_S = 2_524_608_000


def check_zone_rules(connection: duckdb.DuckDBPyConnection, timezone: str) -> None:
    """Raise InputError if the rules differ at a time in a view. The connection must be set to the zone."""
    zone = zone_of(timezone)
    if not isinstance(zone, ZoneInfo):
        return
    if not _first_difference(connection, zone, f"FROM range(0, {_YEAR_2050_S}, {_WEEK_S})"):
        return  # the usual case, which needs no pass over the rows
    columns = connection.sql(
        "SELECT table_name, column_index FROM duckdb_columns "
        "WHERE table_name IN ('readings', 'source') AND data_type = 'TIMESTAMP WITH TIME ZONE'"
    )
    for view, at in columns.fetchall():
        quarter_hours = f"SELECT DISTINCT floor(epoch(#{at}) / 900) * 900 FROM {view}"
        moment = _first_difference(connection, zone, quarter_hours)
        if moment:
            upgrade = library_command("duckdb", "tzdata", upgrade=True)
            raise InputError(
                f"the packages duckdb and tzdata have different rules for {timezone} on {moment:%Y-%m-%d}",
                key="--timezone",
                hint=f"run `{upgrade}`, or give an offset such as +02:00",
            )


def _first_difference(connection: duckdb.DuckDBPyConnection, zone: tzinfo, query: str) -> datetime | None:
    """Compare the offsets from UTC at the Unix times that the query selects."""
    offsets = connection.sql(
        f"SELECT time_s, timezone(to_timestamp(time_s)) FROM ({query}) AS times(time_s) "
        f"WHERE time_s BETWEEN 0 AND {_YEAR_2050_S} ORDER BY time_s"
    )
    for time_s, offset_s in offsets.fetchall():
        moment = datetime.fromtimestamp(time_s, zone)
        if moment.utcoffset() != timedelta(seconds=offset_s):
            return moment
    return None
