"""Converts between DataFrames and the inputs and results of jobs. It needs no pyarrow."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime, tzinfo
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

from gateway.tables.parsing.cells import name_of
from gateway.times import zone_names
from underlay.errors import InputError

Columns = Mapping[str, tuple[type, list[Any]]]
"""The type and the cells of each column. The type is `object` if the cells differ."""
_SECONDS_TO_INTERVAL = "make_timestamp(({} * 1e6)::BIGINT) - epoch_ms(0)"
_CASTS = {
    "Duration": _SECONDS_TO_INTERVAL,
    "duration": _SECONDS_TO_INTERVAL,
    "timedelta": _SECONDS_TO_INTERVAL,
    "Int128": "{}::HUGEINT",
    "UInt128": "{}::UHUGEINT",
}
"""The SQL cast for each DataFrame type, by the start of the type's name."""


def is_frame(data: object) -> bool:
    """Whether this is a table of pandas or Polars. Neither library is imported to find out."""
    is_pandas = _is_instance(data, "pandas", "DataFrame", "Series")
    return is_pandas or _is_instance(data, "polars", "DataFrame", "LazyFrame")


def write_frame(frame: Any, path: Path) -> str:
    """Write a frame as Parquet, with NaN as a missing value. Returns the zone of its times, if any."""
    if _is_instance(frame, "pandas", "DataFrame", "Series"):
        return _write_pandas(frame, path)
    polars = sys.modules["polars"]
    try:
        frame = frame.lazy().fill_nan(None).collect()
        frame = polars.DataFrame([_for_parquet(column) for column in frame])
        frame.write_parquet(path)
    except polars.exceptions.PolarsError as error:
        raise InputError(f"the DataFrame cannot be read: {error}", key="data") from error
    for dtype in frame.dtypes:
        zone: str | None = getattr(dtype, "time_zone", None)
        if zone:
            return zone
    return ""


def sql_casts(frame: Any) -> dict[str, str]:
    """By heading, the SQL that restores a type that `write_frame` has replaced. `{}` is the column."""
    if _is_instance(frame, "pandas", "Series"):
        types = {frame.name or "value": frame.dtype}
    elif _is_instance(frame, "pandas", "DataFrame"):
        types = dict(frame.dtypes.items())
    else:
        types = frame.collect_schema()
    casts = {}
    for label, type_ in types.items():
        for prefix, cast in _CASTS.items():
            if str(type_).startswith(prefix):
                casts[name_of(_heading(label))] = cast
    return casts


def pandas_frame(columns: Columns, zone: tzinfo) -> Any:
    import pandas as pd

    if isinstance(zone, ZoneInfo):
        zone = ZoneInfo(zone.key)  # pandas looks up the key again, and would mix our rules with the system's

    def series(kind: type, cells: list[Any]) -> Any:
        if kind in (int, bool) and None in cells:  # NaN would turn them into floats or objects
            return pd.Series(pd.array(cells))
        if kind is datetime and _is_aware(cells):
            return pd.Series(cells, dtype=pd.DatetimeTZDtype("us", zone))
        if kind is float:
            return pd.Series(cells, dtype=float)
        if kind in (int, bool) and not cells:  # pandas cannot infer the type of an empty column
            return pd.Series(cells, dtype=kind)
        return pd.Series(cells)

    return pd.DataFrame({name: series(*column) for name, column in columns.items()})


def polars_frame(columns: Columns, zone: tzinfo) -> Any:
    import polars as pl

    def series(kind: Any, cells: list[Any]) -> Any:
        if kind is datetime and _is_aware(cells):
            microseconds = [cell and round(cell.timestamp() * 1e6) for cell in cells]
            name = str(zone) if str(zone) in zone_names() else "UTC"  # Polars has no fixed offsets
            return pl.Series(microseconds, dtype=pl.Int64).cast(pl.Datetime("us", name))
        if kind is float or all(cell is None for cell in cells):
            dtype = None if kind is object else kind
            return pl.Series(cells, dtype=dtype)
        if kind not in (object, dict, list):
            return pl.Series(cells)
        with suppress(TypeError, OverflowError, pl.exceptions.PolarsError):
            # Use a nested type only if it keeps every cell unchanged.
            nested = pl.Series(cells)
            if nested.to_list() == cells:
                return nested
        return pl.Series(cells, dtype=pl.Object)  # such as lists of text and numbers

    return pl.DataFrame({name: series(*column) for name, column in columns.items()})


def _for_parquet(column: Any) -> Any:
    """Convert a column to a type that survives in Parquet.

    Polars would write a duration without its unit, and a 128-bit integer as bytes.
    """
    polars = sys.modules["polars"]
    if column.dtype == polars.Duration:
        return column.dt.total_microseconds() / 1e6
    if str(column.dtype) in ("Int128", "UInt128"):
        try:
            return column.cast(polars.Int64)
        except polars.exceptions.InvalidOperationError:
            return column.cast(polars.String)
    return column


def _heading(label: object) -> str:
    if isinstance(label, tuple):
        return " ".join(map(str, label)).strip()
    return str(label)


def _write_pandas(frame: Any, path: Path) -> str:
    import duckdb
    import pandas as pd

    if isinstance(frame, pd.Series):
        frame = frame.to_frame(frame.name or "value")
    columns = {}
    zone = ""
    for label, cells in (*_index_columns(frame), *frame.items()):
        name = _heading(label)
        if name in columns:
            raise InputError(f"the DataFrame has two columns {name!r}", key="data", hint="rename one")
        column = pd.Series(cells).reset_index(drop=True)
        if isinstance(column.dtype, pd.CategoricalDtype):
            column = column.astype(object)
        elif isinstance(column.dtype, pd.PeriodDtype):
            column = column.dt.start_time
        # NumPy's kind `m` is a duration, and `M` is a timestamp.
        elif column.dtype.kind == "m" and label in frame.columns:
            column = column.dt.total_seconds()  # Parquet's intervals have no sign and no microseconds
        elif column.dtype.kind == "M" and column.dt.tz:
            zone = zone or _zone_name(column.dt.tz)
            column = column.dt.tz_convert("UTC")
        columns[name] = column
    try:
        # By default, DuckDB takes the type of a column of objects from a sample.
        with duckdb.connect(config={"pandas_analyze_sample": len(frame) + 1}) as connection:
            connection.from_df(pd.DataFrame(columns)).write_parquet(str(path))
    except duckdb.Error as error:
        raise InputError(f"the DataFrame cannot be read: {error}", key="data") from error
    return zone


def _index_columns(frame: Any) -> list[tuple[Any, Any]]:
    """The label and the cells of each level of a pandas index that should become a column."""
    import pandas as pd

    columns: list[tuple[Any, Any]] = []
    for position in range(frame.index.nlevels):
        level = frame.index.get_level_values(position)
        if level.name in frame.columns:
            continue
        if level.name:
            columns.append((level.name, level))
        elif isinstance(level, pd.DatetimeIndex | pd.PeriodIndex):
            columns.append(("time", level))
        elif level.dtype.kind not in "iu":  # unnamed integers only number the rows
            columns.append(("index", level))
    return columns


def _zone_name(zone: tzinfo) -> str:
    """Return a zone's name, or else its UTC offset. A dateutil zone's name is taken from its file path."""
    _, _, name = str(zone).rpartition("zoneinfo/")
    name = name.removesuffix("')")  # dateutil prints tzfile('/usr/share/zoneinfo/Europe/Berlin')
    if name in zone_names():
        return name
    return f"{datetime(2000, 1, 1, tzinfo=zone):%z}"


def _is_aware(times: list[Any]) -> bool:
    return all(time is None or time.tzinfo for time in times)


def _is_instance(data: object, library: str, *classes: str) -> bool:
    """Whether `data` has one of the library's classes. False if the library has not been imported."""
    module = sys.modules.get(library)
    return any(isinstance(data, getattr(module, name, ())) for name in classes)
