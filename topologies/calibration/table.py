"""Reads a table that has a row for each reception, with its sequence number."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from itertools import groupby, pairwise
from typing import NamedTuple, TypeVar

import numpy as np
from msgspec.structs import replace

from gateway.tables.detecting.named_header import Header, find_header
from gateway.tables.parsing.cells import name_of
from gateway.tables.parsing.rows import cells_of
from gateway.tables.parsing.times import PER_SECOND, detect_format, time_parser
from topologies.calibration.clock_times import is_clock_time, since_midnight_s, with_days
from topologies.calibration.counters import Entry, period_of, unwrapped
from topologies.calibration.frames import log_of
from topologies.calibration.log import Log
from topologies.rules.studies import IRREGULAR_LOG
from underlay.errors import InputError, suggestion, unknown

T = TypeVar("T")

_HEADINGS = {
    "sequence": r"(icmp)?seq(uence)?(n[or]|num|number)?|fcnt(up)?|(frame|packet)?counter|framecount|packetid",
    "time": r"(t|ts|time|timestamp|datetime|epoch|receivedat)(s|ms|us|ns|utc)?|millis",
    "date": r"date",
    "gateway": r"(gateway|gw|receiver)(id|eui|name)?",
    "device": r"(device|dev|node|sender)(id|eui|name)?",
    "received": r"received|delivered|success|ok",
    "lost": r"lost|dropped",
}
_HEAD_ROWS = 50
_FLAGS = {"1": True, "true": True, "yes": True, "0": False, "false": False, "no": False}
_WHOLE = re.compile(r"(\d{1,3}(?:[,.' \xa0\u202f]\d{3}){1,5}|\d{1,18})(?:[.,]00?)?")


class Rows(NamedTuple):
    headings: list[str]
    cells: list[tuple[int, list[str]]]
    """Each row with its line number."""


def delimited_rows(lines: list[str], sequence_heading: str | None) -> Rows:
    """Split the lines below the header. Raises InputError."""

    def refuse(line: int, problem: str) -> None:
        raise InputError(problem, key=f"line {line}", hint="correct or remove the row")

    header = _header(lines, sequence_heading)
    headings = [cell.strip() for cell in header.cells]
    body = "\n".join(lines[header.next_line - 1 :]).encode()
    rows: list[tuple[int, list[str]]] = []
    for number, cells in cells_of((header.next_line, body), header.separator, refuse):
        row = [cell.strip() for cell in cells]
        # Skip empty rows, repeated headings and comments.
        if any(row) and row != headings and not row[0].startswith("#"):
            rows.append((number, row))
    return Rows(headings, rows)


def read_table(
    rows: Rows, columns: Mapping[str, str | None], device: str | None, period_s: float | None
) -> Log:
    """Build a log from a table. `columns` has the user's heading for each role, or None to detect it."""
    table = _Table(rows, columns)
    table.select(device)
    entries = _rising(table.entries())
    if table.has_only_clock_times():
        entries = with_days(entries, period_s)
    entries = _in_order(entries)
    period_s = period_s or period_of(entries)
    if period_s is None:
        raise InputError(
            "does not show the time between frames", hint="set --period SECONDS, or --time-column NAME"
        )
    highest = max(entry.number for entry in entries)
    # Assume the narrowest usual counter that can hold the highest number.
    modulus = min(size for size in (2**8, 2**16, 2**32, 2**64) if highest < size)
    segments, wraps = unwrapped(entries, period_s, modulus)
    if len(segments) > 2 + len(entries) / 10:
        raise InputError(
            f"the counter starts again {len(segments) - 1:,} times in {len(entries):,} rows",
            hint="the rows must come from one sender, in the order of their arrival",
        )
    log = replace(log_of(segments, period_s), wraps=wraps)
    # Warn if over a fifth of the intervals are off by more than both half a period and a second.
    deviations_s = np.abs(np.diff(log.times_s, prepend=0) - period_s)
    irregular_ratio = np.mean(deviations_s > max(period_s / 2, 1.0))
    if irregular_ratio > 0.2:
        problem = f"many frames are not {period_s:.3g} s apart, so the fitted durations are approximate"
        return replace(log, diagnostics=(IRREGULAR_LOG(problem, "Use a log with a fixed period."),))
    return log


class _Table:
    def __init__(self, rows: Rows, columns: Mapping[str, str | None]) -> None:
        self.headings, self.rows = rows
        self.columns: dict[str, int] = {}
        for role in _HEADINGS:
            name = columns.get(role)
            matches = _matching(self.headings, role, name)
            if name and not matches:
                raise unknown("column", name, self.headings, f"--{role}-column")
            if len(matches) > 1 and role in columns:
                names = " and ".join(repr(self.headings[index]) for index in matches)
                raise InputError(f"{names} could be the {role}", hint=f"choose with --{role}-column")
            if matches:
                self.columns[role] = matches[0]
        if "sequence" not in self.columns:
            raise InputError("has no sequence numbers", hint="name their key with --sequence-column")
        if not self.rows:
            raise InputError("has no rows below its headings")

    def select(self, device: str | None) -> None:
        """Keep the rows of one sender."""
        senders = self._column("device", name_of, "")
        names = sorted(set(filter(None, senders)))
        if device is None and len(names) > 1:
            raise InputError(f"has {len(names)} devices", key="--device", hint=suggestion("", names))
        if device is not None:
            if device not in names:
                raise unknown("device", device, names, "--device")
            self.rows = [row for row, name in zip(self.rows, senders, strict=True) if name == device]

    def entries(self) -> list[Entry]:
        received_flags = self._column("received", _flag, default=True)
        lost_flags = self._column("lost", _flag, default=False)
        arrived = [received and not lost for received, lost in zip(received_flags, lost_flags, strict=True)]
        numbers = self._column("sequence", _whole, default=0)
        gateways = self._column("gateway", name_of, default="")
        entries = list(map(Entry, numbers, self._times_s(), gateways, arrived))
        for (line, _), entry in zip(self.rows, entries, strict=True):
            if "gateway" in self.columns and entry.received and not entry.receiver:
                raise InputError("the gateway is missing", key=f"line {line}", hint="complete the row")
        return entries

    def has_only_clock_times(self) -> bool:
        return "date" not in self.columns and is_clock_time(self._column("time", str, "")[0])

    def _times_s(self) -> list[float | None]:
        if self.has_only_clock_times():
            return self._column("time", since_midnight_s, None)
        role = "time" if "time" in self.columns else "date"
        if role not in self.columns:
            return [None] * len(self.rows)
        cells = self._column(role, str, "")
        heading = self.headings[self.columns[role]]
        # The column has only times of day, so put the date column before them.
        if role == "time" and re.match(r"\d\d?:\d\d", cells[0]):
            cells = [" ".join(pair) for pair in zip(self._column("date", str, ""), cells, strict=True)]
        # A heading such as "time_ms" or "millis" gives the unit of numeric times.
        unit = re.search(r"[\W_]([mun]s)\W*$", heading.lower().replace("millis", "_ms"))
        sample = cells[:: len(cells) // 200 + 1]  # up to 200 cells, evenly spaced
        try:
            form = detect_format(sample, cells, unix=not _are_day_numbers(cells))
        except InputError as error:
            raise InputError(error.problem, key=heading, hint="use ISO 8601 or Unix times") from None
        if unit and form in PER_SECOND:
            form = unit[1]
        return self._parsed(role, cells, time_parser(form))

    def _column(self, role: str, parse: Callable[[str], T], default: T) -> list[T]:
        at = self.columns.get(role)
        if at is None:
            return [default] * len(self.rows)
        cells = [row[at] if at < len(row) else "" for _, row in self.rows]
        return self._parsed(role, cells, parse)

    def _parsed(self, role: str, cells: list[str], parse: Callable[[str], T]) -> list[T]:
        values = []
        for (line, _), cell in zip(self.rows, cells, strict=True):
            try:
                values.append(parse(cell))
            except ValueError as error:
                key = f"line {line}, {self.headings[self.columns[role]]}"
                raise InputError(str(error), key=key, hint="correct or remove the row") from None
        return values


def _header(lines: list[str], sequence: str | None) -> Header:
    """The row that names the sequence numbers. A list of numbers needs none. Raises InputError."""
    head = lines[:_HEAD_ROWS]
    if next(filter(None, head), "").strip().isdecimal():
        return Header("\t", line=0, cells=[sequence or "sequence"])

    def names_sequence(cells: list[str]) -> bool:
        return bool(_matching([cell.strip() for cell in cells], "sequence", sequence))

    uncommented = "\n".join(line.lstrip("# ") for line in head).encode()
    header = find_header((1, uncommented), names_sequence, _HEAD_ROWS)
    if header:
        return header
    raise InputError(
        f"is neither the output of ping, nor JSON, nor a text table with a column {sequence or 'seq'!r}",
        hint="name the column of sequence numbers with --sequence-column",
    )


def _matching(headings: list[str], role: str, chosen: str | None) -> list[int]:
    if chosen:
        return [headings.index(chosen)] if chosen in headings else []
    # Compare only the last part of a dotted heading, without punctuation: "uplink.f_cnt" becomes "fcnt".
    words = (re.sub(r"^.*\.(?=\w)|[\W_]", "", heading.lower()) for heading in headings)
    return [at for at, word in enumerate(words) if re.fullmatch(_HEADINGS[role], word)]


def _are_day_numbers(cells: list[str]) -> bool:
    """Whether the times count days. A spreadsheet's dates have five digits and a long fraction."""
    return any(re.fullmatch(r"4\d{4}[.,]\d{5,}", cell) for cell in cells[:5])


def _whole(cell: str) -> int:
    match = _WHOLE.fullmatch(cell)
    if not match:
        raise ValueError(f"{cell!r:.40} is not a sequence number")
    return int(re.sub(r"\D", "", match[1]))


def _flag(cell: str) -> bool:
    if cell.lower() not in _FLAGS:
        raise ValueError(f"{cell!r:.40} is not one of {', '.join(_FLAGS)}")
    return _FLAGS[cell.lower()]


def _rising(entries: list[Entry]) -> list[Entry]:
    """Reverse the entries if their numbers fall. Some exports list the newest row first."""
    rises = falls = 0
    for before, after in pairwise(entries):
        if after.number > before.number:
            rises += 1
        elif after.number < before.number:
            falls += 1
    if falls > rises:
        return entries[::-1]
    return entries


def _in_order(entries: list[Entry]) -> list[Entry]:
    """Sort the entries, oldest first. Some exports list one gateway after another."""
    if entries[0].time_s is not None:
        return sorted(entries, key=lambda entry: entry.time_s or 0.0)
    blocks: list[list[int]] = []
    for _, of_receiver in groupby(entries, lambda entry: entry.receiver):
        blocks.append([entry.number for entry in of_receiver])
    # With one gateway, or with gateways that alternate, the rows are taken to be in order already.
    if len(blocks) == 1 or len(blocks) > len({entry.receiver for entry in entries}):
        return entries
    if any(block != sorted(block) for block in blocks):
        raise InputError("the gateways' rows cannot be matched after a counter reset", hint="add the times")
    return sorted(entries, key=lambda entry: entry.number)
