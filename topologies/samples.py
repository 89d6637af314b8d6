"""`samples.csv`: the numbers that a run's programs printed (docs/compare/programs.md).

The patterns are applied to the logs after the run, so that they cost the emulation nothing. Each line of a
program's log begins with its time on the run's clock and a space. Both files are read as streams.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator, Sequence
from math import isfinite
from pathlib import Path
from typing import NamedTuple

import msgspec

from underlay.errors import InputError

FILE = "samples.csv"


class SampleSource(msgspec.Struct, frozen=True):
    """One pattern of one program on one device."""

    figure: str
    device: str
    program: str
    pattern: str
    log: str
    """The program's log, relative to the run's folder."""


class Sample(NamedTuple):
    """One line that matched, and one row of the table."""

    time_s: float
    device: str
    program: str
    figure: str
    value: float | None
    """None if the pattern's group held no finite number."""


def write_samples(sources: Sequence[SampleSource], folder: Path, end_s: float) -> None:
    """Save the samples up to `end_s`, one source after another, each in order of time."""
    with (folder / FILE).open("w", encoding="utf-8", newline="") as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow(Sample._fields)
        for source in sources:
            writer.writerows(sample for sample in _matches(source, folder) if sample.time_s <= end_s)


def read_samples(sources: Sequence[SampleSource], folder: Path) -> Iterator[Sample]:
    """The samples of a run. Raises InputError if the table is missing or damaged."""
    if not sources:
        return
    path = folder / FILE
    known = {(source.figure, source.device, source.program) for source in sources}
    try:
        with path.open(encoding="utf-8", newline="") as file:
            rows = csv.reader(file)
            next(rows, None)
            for time_s, device, program, figure, value in rows:
                if (figure, device, program) not in known:
                    raise ValueError(f"the run has no figure {figure!r} of {program!r} on {device!r}")
                yield Sample(float(time_s), device, program, figure, float(value) if value else None)
    except (OSError, ValueError, csv.Error) as error:
        hint = "restore the file as the run wrote it, or repeat the run"
        raise InputError(f"cannot read the samples: {error}", file=path, hint=hint) from error


def _matches(source: SampleSource, folder: Path) -> Iterator[Sample]:
    log = folder / source.log
    if not log.exists():  # Empty logs are deleted.
        return
    search = re.compile(source.pattern).search
    with log.open(encoding="utf-8", errors="replace", newline="\n") as lines:
        for line in lines:
            stamp, _, text = line.rstrip("\r\n").partition(" ")
            match = search(text)
            if match:
                yield Sample(float(stamp), source.device, source.program, source.figure, _number(match[1]))


def _number(text: str | None) -> float | None:
    """
    >>> _number(" 1.5e3"), _number("OK"), _number("nan"), _number(None)
    (1500.0, None, None, None)
    """
    try:
        value = float(text or "")
    except ValueError:
        return None
    return value if isfinite(value) else None
