"""The figures of a user's programs: statistics of their samples, and the gaps that faults left in them.

A *series* is the samples of one figure from one program on one device. A *gap* is the time from one of its
samples to the next. The last gap lasts until the program has ended with status 0, or else until the run's
end, so a service that never came back has a long one. Values are pooled over series, but gaps never are.
"""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from math import nan
from typing import TYPE_CHECKING, NamedTuple

import msgspec
import numpy as np
from msgspec.structs import replace

from topologies.metrics import program_exits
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
    series: str = ""
    """The name of the series that has this gap. Empty if the figure has only one."""

    @property
    def severity(self) -> tuple[bool, bool, float]:
        """Samples that did not resume are worst, and then the longest interruption."""
        return self.interrupted and self.resumed_after_s is None, self.interrupted, self.gap_max_s or 0.0


class DeviceFigure(msgspec.Struct, frozen=True):
    """One figure on one device."""

    statistics: Statistics


class ProgramFigure(msgspec.Struct, frozen=True):
    """One figure. Each entry of `faults` is that of the series which the outage hit hardest."""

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


def series_of(trace: TraceData) -> dict[str, dict[SampleSource, Series]]:
    """The samples of a run, by figure and source. Raises InputError."""
    sources = trace.manifest.sample_sources
    columns = {(each.figure, each.device, each.program): (array("d"), array("d")) for each in sources}
    for sample in read_samples(sources, trace.folder):
        times_s, values = columns[sample.figure, sample.device, sample.program]
        times_s.append(sample.time_s)
        values.append(nan if sample.value is None else sample.value)
    parts: dict[str, dict[SampleSource, Series]] = {}
    for source in sources:
        times, numbers = map(np.asarray, columns[source.figure, source.device, source.program])
        order = np.argsort(times, kind="stable")
        end_s = float(times.max(initial=_end_s(source, trace)))
        parts.setdefault(source.figure, {})[source] = Series(times[order], numbers[order], end_s)
    return parts


def by_name(by_source: Mapping[SampleSource, Series]) -> dict[str, Series]:
    """Name each series of a figure after its device, and after its program if the device has several."""
    programs = Counter(source.device for source in by_source)
    return {
        f"{source.device} ({source.program})" if programs[source.device] > 1 else source.device: series
        for source, series in by_source.items()
    }


def program_figure(by_source: Mapping[SampleSource, Series], outages: Sequence[Outage]) -> ProgramFigure:
    by_device: dict[str, list[Series]] = {}
    for source, series in by_source.items():
        by_device.setdefault(source.device, []).append(series)
    gaps = [
        [replace(gap, series=name if len(by_source) > 1 else "") for gap in fault_gaps(series, outages)]
        for name, series in by_name(by_source).items()
    ]
    return ProgramFigure(
        statistics(list(by_source.values())),
        tuple(max(of_outage, key=lambda gap: gap.severity) for of_outage in zip(*gaps, strict=True)),
        {device: DeviceFigure(statistics(parts)) for device, parts in by_device.items()},
    )


def statistics(parts: Sequence[Series]) -> Statistics:
    values = np.concatenate([series.values for series in parts])
    if not len(values):
        return Statistics()
    numbers = values[~np.isnan(values)]
    gaps_s = np.concatenate([_gap_ends_s(series) - series.times_s for series in parts])
    return Statistics(
        count=len(values),
        numbers=len(numbers),
        mean=float(numbers.mean()) if len(numbers) else None,
        median=float(np.median(numbers)) if len(numbers) else None,
        p99=float(np.quantile(numbers, 0.99, method="inverted_cdf")) if len(numbers) else None,
        gap_max_s=round(float(gaps_s.max()), 6),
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


def doubts(trace: TraceData, samples: Mapping[str, Mapping[SampleSource, Series]]) -> Iterator[Diagnostic]:
    """Warn about patterns that matched nothing, or not only numbers."""
    has_failure = bool(program_exits.failed(trace))  # That is the likelier reason for silence.
    for source in trace.manifest.sample_sources:
        is_text = np.isnan(samples[source.figure][source].values)
        hint = f"Compare the pattern with {source.log} in the run's folder."
        if not len(is_text):
            message = f"no line matched {source.figure}"
            yield rules.NO_SAMPLES(message, "" if has_failure else hint, subjects=[source.device])
        elif is_text.any() and not is_text.all():
            message = f"some samples of {source.figure} are not numbers, and its mean leaves them out"
            yield rules.NOT_A_NUMBER(message, hint, subjects=[source.device])


def _end_s(source: SampleSource, trace: TraceData) -> float:
    """When the source's program ended with status 0 for the last time, or else the end of the run."""
    last = trace.programs.last_exits.get((source.device, source.program))
    return last.t_s if last and last.status == 0 else trace.manifest.duration_s


def _gap_ends_s(series: Series) -> NDArray[np.float64]:
    """When the gap after each sample ends."""
    return np.append(series.times_s, series.end_s)[1:]
