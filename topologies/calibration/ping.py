"""Reads the output of `ping` on Linux, macOS, BusyBox and Windows.

The patterns avoid words where they can, because ping is translated. Windows prints no sequence numbers, but
exactly one line for each request.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

import numpy as np
from msgspec.structs import replace

from topologies.calibration.counters import Entry, period_of, unwrapped
from topologies.calibration.frames import log_of
from topologies.calibration.log import Log
from topologies.rules.studies import PING_TIMING
from underlay.errors import InputError
from underlay.wording import abridged_list

WINDOWS_TIMEOUT_S = 5.0
"""Assumed: the default wait of 4 s for a reply, and the pause of 1 s."""
_HOSTS_SHOWN = 30
_MODULUS = 1 << 16
_SEQUENCE = re.compile(r"(?:icmp_[sr]eq[= ]|\bseq=)(\d{1,10})")
_ROUND_TRIP = re.compile(r"\w([=<])(\d{1,9}(?:[.,]\d+)?) ?(?:ms|мс)\b")
_STAMP = re.compile(r"\[(\d{9,10}\.\d+)\]")
_HEADER = re.compile(r"\bPING(?:6\(.*-->)? ([^\s(]+)")
_FOOTER = re.compile(r"--- (\S+) ")
_SUMMARY = re.compile(r"(?<!\d)(\d{1,10}) [^\d,]+, \d+ [^\d,]+,.*%(?:.* (\d{1,15}) ?ms)?")
_WINDOWS_HEADER = re.compile(r"(?i)^(?=.*(?:ping|обмен|disparando))(?=.*\s\d+\s).*:$")
_ADDRESS = re.compile(r"\d+(?:\.\d+){3}|[\da-f]*:[\da-f]*:[\da-f:]*[\da-f]")


def is_ping(lines: list[str]) -> bool:
    patterns = _HEADER, _SEQUENCE, _ROUND_TRIP, _WINDOWS_HEADER
    return any(pattern.search(line[:200]) for line in lines[:200] for pattern in patterns)


def read_ping(lines: list[str], host: str | None, period_s: float | None, timeout_s: float | None) -> Log:
    """A file may hold several runs of ping. `host` selects those to one name or address."""
    lines = _of_host(lines, host)
    replies = [line for line in lines if _ROUND_TRIP.search(line)]
    if not replies:
        problem = f"has no replies from {host}" if host else "has no replies"
        raise InputError(problem, hint="ping a host that answers, and do not use -q or -f")
    if _SEQUENCE.search(replies[0]):
        log = _numbered(lines, period_s)
    else:
        log = _windows(lines, period_s or 1.0, timeout_s)
    times = (found for line in replies if "DUP!" not in line and (found := _ROUND_TRIP.search(line)))
    round_trips_ms = (float(each[2].replace(",", ".")) / (2 if each[1] == "<" else 1) for each in times)
    return replace(log, round_trips_ms=tuple(round_trips_ms))


def _of_host(lines: list[str], host: str | None) -> list[str]:
    targets = list(_targets(lines))
    first_lines: dict[str, int] = {}
    known = {""}
    for number, (name, address) in enumerate(targets, 1):
        if name not in known and address not in known:
            first_lines[name] = number
        known.update((name, address))
    hosts = abridged_list([f"{name} (line {number})" for name, number in first_lines.items()], _HOSTS_SHOWN)
    if not host:
        if len(first_lines) > 1:
            raise InputError(f"has {len(first_lines):,} hosts: {hosts}", hint="choose one with --host")
        return lines
    if host not in known:
        hint = f"choose one of {hosts}" if hosts else "leave out the option"
        raise InputError(f"there is no host {host!r}", key="--host", hint=hint)
    addresses = {address for name, address in targets if host in (name, address)}
    return [line for line, (_, address) in zip(lines, targets, strict=True) if address in addresses]


def _targets(lines: list[str]) -> Iterator[tuple[str, str]]:
    """The name and address that each line is about. Errors come from routers, so their address is ignored."""
    name = address = ""
    addresses: dict[str, str] = {}
    for line in lines:
        found = "".join(_ADDRESS.findall(line)[-1:])
        if header := _HEADER.search(line):
            name, address = header[1], found or header[1]
        elif found and _WINDOWS_HEADER.search(line):
            named = re.search(r"(\S+) \[", line)
            name, address = named[1] if named else found, found
        elif found and found != address and _ROUND_TRIP.search(line):
            name = address = found
        elif (footer := _FOOTER.search(line)) and footer[1] in addresses:  # of commands that ran together
            name, address = footer[1], addresses[footer[1]]
        addresses[name] = address
        yield name, address


class _Run:
    """The output of one ping command."""

    def __init__(self, first: int | None = None) -> None:
        self.first = first
        """The number of the first request, if the header is there."""
        self.entries: list[Entry] = []
        self.sent = 0
        self.period_s: float | None = None

    def add(self, line: str) -> None:
        if number := _SEQUENCE.search(line):
            received, stamp = bool(_ROUND_TRIP.search(line)), _STAMP.match(line)
            is_cut_off = not received and (" bytes from " in line)
            if not is_cut_off:
                time_s = float(stamp[1]) if stamp and received else None
                self.entries.append(Entry(int(number[1]), time_s, "", received))
        elif summary := _SUMMARY.search(line):
            self.sent = int(summary[1])
            if summary[2] and self.sent > 1:
                self.period_s = int(summary[2]) / 1000 / (self.sent - 1)

    def segments(self, period_s: float) -> tuple[list[list[Entry]], int]:
        """The header and the summary reveal losses before the first reply and after the last."""
        if self.first is None:
            return unwrapped(self.entries, period_s, _MODULUS) if self.entries else ([], 0)
        # One command never resets its counter, so every large step back is a wrap.
        newest, entries = self.first, [Entry(self.first, received=False)]
        for each in self.entries:
            step = (each.number - newest + 1000) % _MODULUS - 1000
            if each.time_s is not None and (before_s := entries[-1].time_s) is not None:
                due = (each.time_s - before_s) / period_s
                wrapped = step + round((due - step) / _MODULUS) * _MODULUS
                step = wrapped if abs(wrapped - due) < 0.01 * due else step
            entries.append(each._replace(number=newest + step))
            newest += max(step, 0)
        if self.sent:
            entries.append(Entry(self.first + self.sent - 1, received=False))
        return [entries], newest // _MODULUS


def _numbered(lines: list[str], period_s: float | None) -> Log:
    runs = [_Run()]
    for line in lines:
        if _HEADER.search(line):
            from_zero = "PING6" in line or re.search(r": \d+ data bytes", line)
            runs.append(_Run(0 if from_zero else 1))
        else:
            runs[-1].add(line)
    longest = max(runs, key=lambda run: len(run.entries))
    known_s = period_s or period_of(longest.entries) or longest.period_s
    parts = [run.segments(known_s or 1.0) for run in runs if run.entries or run.sent]
    log = log_of([segment for segments, _ in parts for segment in segments], known_s or 1.0)
    assumed = PING_TIMING("requests are assumed to be 1 s apart", "If you used ping -i, set --period.")
    return replace(log, wraps=sum(wraps for _, wraps in parts), diagnostics=() if known_s else (assumed,))


def _windows(lines: list[str], period_s: float, timeout_s: float | None) -> Log:
    runs: list[list[Entry]] = [[]]
    running = False
    for line in filter(None, lines):
        received = bool(_ROUND_TRIP.search(line))
        if _WINDOWS_HEADER.search(line):
            runs.append([])
            running = True
        elif line.endswith(":") or " = " in line or line in ("^C", "Control-C"):  # the statistics
            running = False
        elif line == "Control-Break":  # ping continues
            running = True
        elif received or running:
            running = True
            runs[-1].append(Entry(len(runs[-1]), received=received))
    log = log_of([run for run in runs if run], period_s)
    assumed = PING_TIMING(
        f"a lost request is assumed to take {WINDOWS_TIMEOUT_S:g} s", "If you used ping -w, set --timeout."
    )
    wait_s = timeout_s or WINDOWS_TIMEOUT_S
    steps_s = np.where(log.combined, period_s, wait_s)
    diagnostics = () if timeout_s else (assumed,)
    return replace(log, times_s=np.cumsum(steps_s) - steps_s, timeout_s=wait_s, diagnostics=diagnostics)
