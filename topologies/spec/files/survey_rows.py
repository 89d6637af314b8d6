"""Finds the measurements among the columns of a table of links, and parses its rows."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from datetime import UTC
from functools import cache, partial
from typing import NamedTuple

from gateway.tables.parsing.cells import number_of
from gateway.times import parse_iso
from topologies.spec.files.quantities import Meaning, convert, meaning_of

MISSING = ("", "-", "na", "n/a", "#n/a", "nan", "null", "none")
_COLUMNS = {
    "delivery": r"(mean|avg)?(pdr|prr|(packet)?(delivery|reception))(ratio|rate)?(%|pct|percent)?",
    "signal": r"(mean|avg)?(rssi|signal(strength)?)(dbm)?",
    "time": r"(time|timestamp|datetime|date)(ms|s|min|h|utc)?",
    "channel": r"ch|(chan|channels?)(id|no|nr|num|number)?",
}
_UNITS_S = {"ms": 1e-3, "min": 60.0, "h": 3600.0}
_SERIAL_DAY_MIN = 30_000
_SERIAL_DAY_MAX = 60_000
"""The years 1982 to 2064, as spreadsheets count them."""


class Row(NamedTuple):
    time_s: float
    delivery_ratio: float | None
    signal_dbm: float | None
    channel: int | None


class Survey:
    """The measurements of a table by sender and receiver. `columns` is empty if it has none.

    Args:
        rounds: whether a sender's rows list all receivers that heard it at that time, as in K7.
    """

    def __init__(self, names: Sequence[str], *, rounds: bool) -> None:
        self.rounds = rounds
        self.rows: dict[tuple[str, str], list[Row]] = {}
        self.columns = _columns(names)
        self._names = names
        headings = {kind: names[column] for kind, column in self.columns.items()}
        self._parsers: dict[str, Callable[[str], float]] = {
            "time": cache(partial(_time_s, _key(headings.get("time", "")))),
            "delivery": cache(partial(_delivery_ratio, headings.get("delivery", ""))),
            "signal": cache(_signal_dbm),
            "channel": cache(_channel),
        }

    def add(self, hop: tuple[str, str], cells: Sequence[str], line: int) -> None:
        """Parse a row, and keep it if it has a measurement. Raises ValueError."""
        values = {}
        for kind, column in self.columns.items():
            if column < len(cells) and cells[column].lower() not in MISSING:
                try:
                    values[kind] = self._parsers[kind](cells[column])
                except ValueError as error:
                    raise ValueError(f"line {line}: {self._names[column]}: {error}") from error
        rows = self.rows.setdefault(hop, [])
        if "delivery" in values or "signal" in values:
            if "time" in self.columns and "time" not in values:
                raise ValueError(f"line {line} has no time")
            channel = int(values["channel"]) if "channel" in values else None
            rows.append(Row(values.get("time", 0.0), values.get("delivery"), values.get("signal"), channel))


def is_loss(name: str) -> bool:
    meaning = meaning_of(name)
    return meaning is not None and meaning.key == "loss_ratio"


def _key(name: str) -> str:
    return re.sub(r"[^\w%]|_", "", name.lower())


def _columns(names: Sequence[str]) -> dict[str, int]:
    """Find the columns of measurements, by kind. Empty if the table is not a survey.

    A loss alone is an ordinary link value. Beside a time or a signal it is a measurement.

    A table with rates or delays describes its links itself, so it is a survey only with a delivery ratio.
    """
    keys = list(map(_key, names))
    columns: dict[str, list[int]] = {}
    for kind, pattern in _COLUMNS.items():
        matches = [column for column, key in enumerate(keys) if re.fullmatch(pattern, key)]
        if matches:
            columns[kind] = matches
    quantities = {meaning.key for meaning in map(meaning_of, names) if meaning}
    if "delivery" not in columns and quantities & {"rate_kbps", "delay_ms"}:
        return {}
    losses = [at for at, name in enumerate(names) if is_loss(name)]
    if losses and columns.keys() & {"time", "signal"}:
        columns.setdefault("delivery", losses)
    if not columns.keys() & {"delivery", "signal"}:
        return {}
    for kind, matches in columns.items():
        if len(matches) > 1:
            first, second = matches[:2]
            raise ValueError(f"{names[first]} and {names[second]} both give the {kind}; use one column")
    return {kind: matches[0] for kind, matches in columns.items()}


def _delivery_ratio(name: str, cell: str) -> float:
    loss = meaning_of(name)
    if loss:
        ratio, has_unit = convert(cell, loss)
        if loss.assumed and not has_unit:
            raise ValueError("the unit is unclear; name the column loss_ratio or loss_percent")
        return 1.0 - ratio
    unit = "%" if re.search("%|pct|percent", name.lower()) else "ratio"
    try:
        ratio, _ = convert(cell.replace(",", "."), Meaning("loss_ratio", unit))
    except ValueError:
        raise ValueError(f"{cell!r} must be 0 to 1, or 0 to 100 in a column named pdr_percent") from None
    return ratio


def _signal_dbm(cell: str) -> float:
    signal_dbm = number_of(cell.lower().removesuffix("dbm").replace(",", "."))
    if not -200 <= signal_dbm <= 0:
        raise ValueError(f"{cell!r} is outside -200 to 0 dBm")
    return signal_dbm


def _time_s(key: str, cell: str) -> float:
    if re.fullmatch(r"[1-9]\d{0,2},\d{3}", cell):
        raise ValueError(f"{cell!r} is ambiguous: use a decimal point and no thousands separator")
    try:
        time_s = number_of(cell.replace(",", "."))
    except ValueError:
        return parse_iso(cell, UTC).timestamp()
    # Spreadsheets store a date as a number of days.
    if key.startswith("date") and _SERIAL_DAY_MIN < time_s < _SERIAL_DAY_MAX:
        return round(time_s * 86_400, 3)
    time_s *= _unit_s(key)
    if not 0 <= time_s < 1e11:
        raise ValueError(f"{cell!r} is not a time in seconds")
    return time_s


def _unit_s(key: str) -> float:
    """The unit at the end of a time column's name, in seconds."""
    for unit, scale in _UNITS_S.items():
        if key.endswith(unit):
            return scale
    return 1.0


def _channel(cell: str) -> int:
    number = re.fullmatch(r"\[?(\d{1,10})([.,]0+)?\]?", cell)
    if not number:
        raise ValueError(f"{cell!r} is not the number of one channel")
    return int(number[1])
