"""The figures of a user's programs: statistics of their samples, and the gaps that faults left in them.

A *gap* is the time from one sample to the next. The last gap lasts until the programs have ended with status
0, or else until the run's end, so a service that never came back has a long one.
"""

from __future__ import annotations

from array import array
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from math import nan
from typing import TYPE_CHECKING, NamedTuple

import msgspec
import numpy as np

from topologies.metrics.failures.outages import Outage
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.timeliness.delivery import percentile
from topologies.rules import runs as rules
from topologies.samples import SampleSource, read_samples
from underlay.diagnostics import Diagnostic

if TYPE_CHECKING:
    from numpy.typing import NDArray

INTERRUPTION_FACTOR = 1.5
"""A fault interrupted the samples if its gap is this many times the usual one. A lost sample doubles it."""


class Statistics(msgspec.Struct, frozen=True):
    """The samples of one figure, of one device or of all."""

    count: int = 0
    numbers: int = 0
    """The samples that have a value. The mean, the median and the percentile are theirs."""
    mean: float | None = None
    median: float | None = None
    p99: float | None = None
    gap_max_s: float | None = None


class FaultGap(msgspec.Struct, frozen=True):
    """What one outage did to the samples."""

    outage: Outage
    gap_max_s: float | None
    """The longest gap that overlaps the outage. None if there is none, because no sample was due."""
    gap_from_s: float | None = None
    """When that gap began."""
    interrupted: bool = False
    """Whether that gap is clearly longer than the gaps outside all outages."""
    resumed_after_s: float | None = None
    """From the outage's start to the end of that gap. None if not `interrupted`, or no sample followed."""


class DeviceFigure(msgspec.Struct, frozen=True):
    """One figure on one device."""

    statistics: Statistics
    faults: tuple[FaultGap, ...]
    failed_programs: tuple[str, ...] = ()
    """Those that were allowed to end, but did so with a status other than 0."""


class ProgramFigure(msgspec.Struct, frozen=True):
    """One figure. `statistics` and `faults` take the samples of all devices as one series."""

    statistics: Statistics
    faults: tuple[FaultGap, ...]
    by_device: dict[str, DeviceFigure]


class Series(NamedTuple):
    """Samples in order of time."""

    times_s: NDArray[np.float64]
    values: NDArray[np.float64]
    """NaN for a sample without a value."""
    end_s: float
    """When the last gap ends."""


def series_of(trace: TraceData) -> dict[str, dict[str, Series]]:
    """The samples of a run, by figure and device. Raises InputError."""
    sources = trace.manifest.sample_sources
    columns = {(source.figure, source.device): (array("d"), array("d")) for source in sources}
    for sample in read_samples(sources, trace.folder):
        times_s, values = columns[sample.figure, sample.device]
        times_s.append(sample.time_s)
        values.append(nan if sample.value is None else sample.value)
    parts: defaultdict[str, dict[str, Series]] = defaultdict(dict)
    for (figure, device), (times_s, values) in columns.items():
        own = [source for source in sources if (source.figure, source.device) == (figure, device)]
        end_s = max(_end_s(source, trace) for source in own)
        parts[figure][device] = _joined([Series(np.asarray(times_s), np.asarray(values), end_s)])
    return dict(parts)


def program_figures(trace: TraceData, outages: Sequence[Outage]) -> dict[str, ProgramFigure]:
    figures = {}
    for name, by_device in series_of(trace).items():
        everything = _joined(list(by_device.values()))
        devices = {
            device: DeviceFigure(
                statistics(series), fault_gaps(series, outages), _failed(trace, name, device)
            )
            for device, series in by_device.items()
        }
        figures[name] = ProgramFigure(statistics(everything), fault_gaps(everything, outages), devices)
    return figures


def statistics(series: Series) -> Statistics:
    if not len(series.times_s):
        return Statistics()
    numbers = series.values[~np.isnan(series.values)]
    return Statistics(
        count=len(series.times_s),
        numbers=len(numbers),
        mean=float(numbers.mean()) if len(numbers) else None,
        median=float(np.median(numbers)) if len(numbers) else None,
        p99=float(np.quantile(numbers, 0.99, method="inverted_cdf")) if len(numbers) else None,
        gap_max_s=round(float(np.max(_gap_ends_s(series) - series.times_s)), 6),
    )


def fault_gaps(series: Series, outages: Sequence[Outage]) -> tuple[FaultGap, ...]:
    """An entry for each outage."""
    starts_s = series.times_s
    ends_s = _gap_ends_s(series)
    lengths_s = ends_s - starts_s

    def overlapping(outage: Outage) -> slice:
        first = int(np.searchsorted(ends_s, outage.start_s, side="right"))
        return slice(first, int(np.searchsorted(starts_s, outage.until(series.end_s), side="left")))

    undisturbed = np.ones(len(starts_s), dtype=bool)
    undisturbed[-1:] = False  # The last gap may be cut short.
    for outage in outages:
        undisturbed[overlapping(outage)] = False
    # Lines that are printed together have no time between them, and say nothing about the rhythm.
    usual_s = percentile(np.sort(lengths_s[undisturbed & (lengths_s > 0)]), 0.99)
    if usual_s is None:
        usual_s = percentile(np.sort(lengths_s[:-1]), 0.5) or 0.0
    gaps = []
    for outage in outages:
        part = overlapping(outage)
        if part.start >= part.stop:
            gaps.append(FaultGap(outage, None))
            continue
        n = part.start + int(np.argmax(lengths_s[part]))
        interrupted = bool(lengths_s[n] > INTERRUPTION_FACTOR * usual_s)
        resumed = interrupted and n + 1 < len(starts_s)
        after_s = round(float(ends_s[n]) - outage.start_s, 6) if resumed else None
        gaps.append(FaultGap(outage, round(float(lengths_s[n]), 6), float(starts_s[n]), interrupted, after_s))
    return tuple(gaps)


def doubts(trace: TraceData, figures: Mapping[str, ProgramFigure]) -> Iterator[Diagnostic]:
    """Warn about patterns that matched nothing or not only numbers, and about programs that failed."""
    failed: dict[tuple[str, str], Diagnostic] = {}
    for source in trace.manifest.sample_sources:
        found = figures[source.figure].by_device[source.device].statistics
        hint = f"Compare the pattern with {source.log} in the run's folder."
        if not found.count:
            yield rules.NO_SAMPLES(f"no line matched {source.figure}", hint, subjects=[source.device])
        elif 0 < found.numbers < found.count:
            message = f"some samples of {source.figure} are not numbers, and its mean leaves them out"
            yield rules.NOT_A_NUMBER(message, hint, subjects=[source.device])
        if status := _failure_status(source, trace):
            message = f"{source.program} ended with status {status}, so its figures may be incomplete"
            failed[source.device, source.program] = rules.PROGRAM_FAILED(
                message, f"See {source.log} in the run's folder.", subjects=[source.device]
            )
    yield from failed.values()


def _failed(trace: TraceData, figure: str, device: str) -> tuple[str, ...]:
    own = [each for each in trace.manifest.sample_sources if (each.figure, each.device) == (figure, device)]
    return tuple(source.program for source in own if _failure_status(source, trace))


def _failure_status(source: SampleSource, trace: TraceData) -> int:
    """The last status of a program that was allowed to end. Any other failure is a process that died."""
    last = trace.programs.last_exits.get((source.device, source.program))
    return last.status if last and last.is_finished else 0


def _end_s(source: SampleSource, trace: TraceData) -> float:
    """When the source's program ended with status 0 for the last time, or else the end of the run."""
    last = trace.programs.last_exits.get((source.device, source.program))
    return last.t_s if last and last.status == 0 else trace.manifest.duration_s


def _joined(parts: Sequence[Series]) -> Series:
    times_s = np.concatenate([part.times_s for part in parts])
    order = np.argsort(times_s, kind="stable")
    values = np.concatenate([part.values for part in parts])
    end_s = max(*(part.end_s for part in parts), float(times_s.max(initial=0.0)))
    return Series(times_s[order], values[order], end_s)


def _gap_ends_s(series: Series) -> NDArray[np.float64]:
    """When the gap after each sample ends."""
    return np.append(series.times_s, series.end_s)[1:]
