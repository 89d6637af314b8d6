"""Answers a request for a percentile that the ready-made job lacks with an SQL command."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence

from gateway.mapreduce.model.query import column_list
from underlay.errors import InputError

_REQUEST = re.compile(r"[pq]\d*|pct|percent(iles?)?|quantiles?")
_CALENDAR_WINDOWS = {"1d": "day", "1w": "week", "1mo": "month", "1y": "year"}


def check_percentile(parameters: Mapping[str, str], input_flags: Sequence[str]) -> None:
    """Raise InputError if a parameter of the job `percentiles` tries to choose the percentile."""
    name = next(filter(_REQUEST.fullmatch, parameters), None)
    if name is None:
        return
    number = re.search(r"\d*\.?\d+", f"{name} {parameters[name]}")
    share = float(number[0]) if number else 0.95
    if share >= 1:
        share /= 100
    command = ["birdhouse", "job", "sql", _query(parameters, share), *input_flags]
    for flag in ("since", "until", "timezone"):
        if flag in parameters:
            command += [f"--{flag}", parameters[flag]]
    raise InputError(
        f"job percentiles: there is no parameter {name!r}. For other percentiles than 50, 90 and 99, use:\n"
        f"  {' '.join(map(_quoted, command))}"
    )


def _query(parameters: Mapping[str, str], share: float) -> str:
    names = dict.fromkeys([*column_list(parameters.get("by", "device")), "kind"])
    keys = [name if name.isidentifier() else f'"{name}"' for name in names]
    window = parameters.get("window")
    time, shift = "time", ""
    if "offset" in parameters:
        time = f"time - interval '{parameters['offset']}'"
        shift = f" + interval '{parameters['offset']}'"
    if window in _CALENDAR_WINDOWS:
        keys.append(f"date_trunc('{_CALENDAR_WINDOWS[window]}', {time}){shift} as start")
    elif window:
        keys.append(f"time_bucket('{window.replace('mo', 'mon')}', {time}){shift} as start")
    query = f"select {', '.join(keys)}, quantile_cont(value, {share:g}) as percentile from readings"
    kind = parameters.get("kind") or parameters.get("value", "value")
    if kind != "value":
        operator = "glob" if "*" in kind else "="
        literal = kind.replace("'", "''")
        query += f" where kind {operator} '{literal}'"
    return f"{query} group by all order by all"


def _quoted(word: str) -> str:
    """Quote for a shell. Double quotes keep SQL's strings readable."""
    if "'" in word and not re.search(r'["$`\\!]', word):
        return f'"{word}"'
    return shlex.quote(word)
