"""Formats figures for tables, charts, sentences and CSV files."""

from __future__ import annotations

import csv
import io
from collections.abc import Mapping, Sequence
from datetime import datetime
from math import floor, inf, isclose, isinf

import msgspec

from underlay.power.energy import YEAR_S
from underlay.support.formulas import escape_formula
from underlay.wording import counted, links_and_channels

SUSTAINED_S = 100 * YEAR_S
"""The life that a run reports if panels sustain all its batteries, so that runs can still be ranked."""


def percent(ratio: float) -> str:
    """Format a ratio. Only exact values are shown as 0 % or 100 %.

    >>> percent(0.5), percent(0.9996), percent(1.0), percent(0.0004)
    ('50 %', '99.9 %', '100 %', '0.1 %')
    >>> percent(-0.5), percent(-2.5), percent(1.02), percent(2.5)
    ('-50 %', '-250 %', '102 %', '250 %')
    """
    if ratio <= -0.1 or ratio >= 1.01 or isclose(ratio, 1.0, rel_tol=1e-12):
        return f"{ratio * 100:.0f} %"
    if ratio > 1:
        return f"{max(ratio * 100, 100.1):.1f} %"
    if ratio < 0:
        return f"{min(ratio * 100, -0.1):.1f} %"
    if ratio == 0:
        return "0 %"
    shown = min(max(ratio * 100, 0.1), 99.9)
    if 10 <= shown <= 90:
        return f"{shown:.0f} %"
    return f"{shown:.1f} %"


_UNITS_S = {"ms": 1e-3, "s": 1, "min": 60, "h": 3600, "days": 86_400}
SECONDS_MAX = 600
"""Longer time axes are labelled in minutes, hours and days."""
_MINUTES_FROM_S = 120
"""Times in a run have minutes from here on, so "5 min 25 s" stands beside "20 min 25 s"."""


def seconds(value_s: float) -> str:
    """Three digits at most, in the unit that fits.

    >>> seconds(0.0153), seconds(1.234), seconds(9.004), seconds(7200), seconds(float("inf"))
    ('15 ms', '1.2 s', '9 s', '2.0 h', '∞')
    """
    if isinf(value_s):
        return "∞"
    if value_s == 0:
        return "0 s"
    if value_s < 0.01:
        return f"{value_s * 1000:.1f} ms"
    if value_s < 0.9995:
        return f"{value_s * 1000:.0f} ms"
    if value_s < 600:
        tenths = round(value_s, 1)
        needs_decimal = tenths < 10 and tenths % 1 != 0
        return f"{tenths:.1f} s" if needs_decimal else f"{tenths:.0f} s"
    if value_s < 90 * 60:
        return f"{value_s / 60:.0f} min"
    if value_s < 48 * 3600:
        return f"{value_s / 3600:.1f} h"
    return f"{value_s / 86_400:.0f} days"


def rounded_down_s(value_s: float) -> float:
    """The longest time up to `value_s` that `seconds` shows exactly, so that a lower bound stays true.

    >>> [seconds(rounded_down_s(value_s)) for value_s in (0.4996, 0.7, 1.26, 12.6, 659)]
    ['499 ms', '700 ms', '1.2 s', '12 s', '10 min']
    """
    steps_s = {0.01: 0.0001, 1: 0.001, 10: 0.1, 600: 1, 90 * 60: 60, 48 * 3600: 360, inf: 86_400}
    step_s = next(step_s for below_s, step_s in steps_s.items() if value_s < below_s)
    return floor(round(value_s / step_s, 6)) * step_s


def battery_life(value_s: float) -> str:
    """
    >>> battery_life(864_000), battery_life(SUSTAINED_S)
    ('10 days', 'sustained')
    """
    return "sustained" if isclose(value_s, SUSTAINED_S) else seconds(value_s)


def exact_seconds(value_s: float) -> str:
    """Like `seconds`, for a setting, which must not be rounded.

    >>> exact_seconds(0.25), exact_seconds(750), exact_seconds(720), exact_seconds(12.5), exact_seconds(7200)
    ('250 ms', '750 s', '12 min', '12.5 s', '2.0 h')
    """
    text = seconds(value_s)
    number, _, unit = text.partition(" ")
    # Keep the short form only if it converts back to the same value.
    if not unit or isclose(float(number) * _UNITS_S[unit], value_s):
        return text
    return f"{value_s:.10g} s"


def run_time(at_s: float, digits: int | None = None) -> str:
    """A time in a run. The first two minutes are in seconds, with `digits` decimals or all of them.

    >>> run_time(12.5), run_time(12.34, 1), run_time(750), run_time(7200), run_time(93_630.25)
    ('12.5 s', '12.3 s', '12 min 30 s', '2 h', '1 d 2 h 0 min 30.25 s')
    """
    if not _MINUTES_FROM_S <= at_s < inf:
        return f"{at_s:.10g} s" if digits is None else f"{at_s:.{digits}f} s"
    if digits is None:
        digits = 3
    minutes, rest_s = divmod(round(at_s, digits), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    parts = {"d": days, "h": hours, "min": minutes, "s": round(rest_s, 3)}
    # A zero between other parts stays, because "1 h 41 s" is easily read as 1 h 41 min.
    units = list(parts)
    used = [index for index, amount in enumerate(parts.values()) if amount]
    return " ".join(f"{parts[unit]:g} {unit}" for unit in units[used[0] : used[-1] + 1])


def run_span(start_s: float, end_s: float, digits: int | None = None, between: str = " to ") -> str:
    """
    >>> run_span(5, 35), run_span(40.2, 65, 0, "–"), run_span(600, 604_800)
    ('5 to 35 s', '40–65 s', '10 min to 7 d')
    """
    start = run_time(start_s, digits)
    end = run_time(end_s, digits)
    if end_s >= _MINUTES_FROM_S:
        return f"{start} to {end}"
    return f"{start.removesuffix(' s')}{between}{end}"


def watts(value_w: float) -> str:
    """
    >>> watts(0.000042), watts(0.01234), watts(2.5)
    ('42 µW', '12.3 mW', '2.5 W')
    """
    for factor, unit in ((1e6, "µW"), (1e3, "mW")):
        if value_w * factor < 999.5:
            return f"{value_w * factor:.3g} {unit}"
    return f"{value_w:.3g} W"


def age(value_s: float) -> str:
    """Format an age of information, to a tenth of a second at most.

    >>> age(0.692), age(13.04), age(250.0)
    ('0.7 s', '13.0 s', '250 s')
    """
    return f"{value_s:.1f} s" if value_s < 100 else seconds(value_s)


def bit_rate(value_kbps: float) -> str:
    """
    >>> bit_rate(0.25), bit_rate(980.4), bit_rate(999.7), bit_rate(94_120)
    ('0.25 kbit/s', '980 kbit/s', '1 Mbit/s', '94.1 Mbit/s')
    """
    if value_kbps < 999.5:
        scaled = value_kbps
        unit = "kbit/s"
    else:
        scaled = value_kbps / 1e3
        unit = "Mbit/s"
    return f"{scaled:.3g} {unit}" if scaled < 100 else f"{scaled:.0f} {unit}"


def joules(value_j: float) -> str:
    """Format an energy.

    >>> joules(0.0123), joules(24.0)
    ('12 mJ', '24.0 J')
    """
    if value_j < 0.9995:
        return f"{value_j * 1000:.0f} mJ"
    return f"{value_j:.1f} J" if value_j < 99.95 else f"{value_j:.0f} J"


def per_second(value_per_s: float) -> str:
    """
    >>> per_second(1234.6), per_second(2.54)
    ('1235/s', '2.5/s')
    """
    return f"{value_per_s:.0f}/s" if value_per_s >= 10 else f"{value_per_s:.2g}/s"


def dollars(value_usd: float) -> str:
    """
    >>> dollars(0.3), dollars(0.045)
    ('$0.30', '$0.045')
    """
    return f"${value_usd:.2f}" if value_usd >= 0.1 else f"${value_usd:.3f}"


def short_key(key: str) -> str:
    """The last part of a dotted key. An index keeps the name of its list.

    >>> short_key("link.0.delay_ms"), short_key("program.ping.argv.2")
    ('delay_ms', 'argv.2')
    """
    parts = key.split(".")
    return ".".join(parts[-2:]) if parts[-1].isdigit() else parts[-1]


def plain(value: float) -> str:
    """Format a number without a unit."""
    return f"{value:.2f}" if abs(value) < 10 else f"{value:.1f}"


def significant(value: float) -> str:
    """Format a number of any size, with at least three significant digits.

    >>> significant(0.012345), significant(41.26), significant(1923.4)
    ('0.0123', '41.3', '1,923')
    """
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def count(value: float) -> str:
    """Format a count or a mean of counts."""
    return f"{value:.0f}" if value == int(value) else f"{value:.1f}"


def cell_text(value: object) -> str:
    """Format any value of a result table."""
    if value is None:
        return "–"
    if isinstance(value, float):
        if 1e5 <= abs(value) < 1e15:
            return f"{value:.3f}".rstrip("0").rstrip(".")
        return f"{value:.6g}"
    if isinstance(value, datetime):
        from gateway.mapreduce.output.results import iso_time  # reading a spec must not load MapReduce

        return iso_time(value)
    return msgspec.json.encode(value).decode() if isinstance(value, dict | list) else str(value)


def csv_text(rows: Sequence[Mapping[str, object]], line_end: str = "\r\n") -> str:
    """Rows as CSV, with the columns in order of first mention. None or a missing key is an empty field.

    >>> csv_text([{"a": 1}, {"b": 2, "a": None}]).split()
    ['a,b', '1,', ',2']

    Text that a spreadsheet would run as a formula is escaped, but a negative number is not.

    >>> csv_text([{"@name": "=1+1", "margin_db": -3}]).split()
    ["'@name,margin_db", "'=1+1,-3"]
    """
    text = io.StringIO()
    columns = dict.fromkeys(column for row in rows for column in row)
    writer = csv.writer(text, lineterminator=line_end)
    writer.writerow(map(escape_formula, columns))
    for row in rows:
        writer.writerow(escape_formula(row.get(column)) for column in columns)
    return text.getvalue()


def time_lapse(speed: float) -> str:
    """A clause about a `replay_speed` other than 1."""
    return f"the data is a time-lapse, with {speed:,.10g} s in each second of the run"


def link_count(private_links: int, channel_links: int, channels: int) -> str:
    """The size of a network. Two neighbours on a channel count as a link, as in a spec and on a map.

    >>> link_count(1, 6, 2)
    '7 links, 6 of them on 2 channels'
    """
    if not channels:
        return links_and_channels(private_links, channels)
    total = counted(private_links + channel_links, "link")
    return f"{total}, {channel_links:,} of them on {counted(channels, 'channel')}"
