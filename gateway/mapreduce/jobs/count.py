"""How many rows are there for each value of some columns, such as species per day?"""

from dataclasses import replace
from typing import Any

from gateway.mapreduce import Count, Job, Observations, Sum
from gateway.mapreduce.model.query import column_list


def job(
    by: str = "device",
    window: str | None = None,
    sum: str = "",  # noqa: A002 (the name that users type)
    kind: str = "*",
    device: str = "*",
    timezone: str = "",
    fill: str | None = None,
    offset: str = "0h",
) -> Job:
    """`by` has headings with commas between them. `sum` names a column to add up as well."""
    keys = column_list(by)
    rows = Observations(kind, device).key(*keys)
    if window:
        rows = rows.window(window, timezone=timezone, offset=offset, fill=fill)
    elif fill is not None or offset != "0h":
        raise ValueError("fill and offset need a window, such as window=1d")
    columns: dict[str, Any] = {"rows" if "n" in keys else "n": Count()}
    if sum:
        columns["sum"] = (sum, Sum())
    return replace(rows.aggregate(**columns), counts_rows=True)
