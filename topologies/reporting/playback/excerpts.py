"""Takes from a trace, in one pass, all that the playback and the time lines draw.

A run that gets a report takes its *excerpt* in the pass that its summary needs, and then drops the trace's
data. It samples the playback by its own outages. The report reads a trace only if it has no excerpt, or if
the runs of the playback had different outages, which moves the frames.
"""

from __future__ import annotations

from functools import cached_property
from math import inf
from pathlib import Path
from typing import NamedTuple

from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.records.job_attempts import JobHistory
from topologies.metrics.records.trace_data import TraceData
from topologies.reporting.answer.store import STORE_NAMES
from topologies.reporting.charts.lanes import Lane
from topologies.reporting.charts.store_lanes import StoreLanes
from topologies.reporting.playback.frames import Frames, Sampling, frames_of
from topologies.reporting.playback.traffic import Traffic

TRACE_BYTES_MAX = 200_000_000


class Excerpt(NamedTuple):
    frames: Frames | None
    """None if the trace is incomplete, or the run has no readings."""
    store_lanes: list[Lane]
    store_notes: list[str]
    jobs: list[JobHistory]


Excerpts = dict[Path, Excerpt]
"""By the run's folder."""


def excerpt_of(folder: Path, known: Excerpts, sampling: Sampling | None = None) -> Excerpt:
    """A run's excerpt, which is added to `known` if it has to be read. Raises InputError."""
    excerpt = known.get(folder)
    if excerpt is None or (sampling and excerpt.frames and not sampling.matches(excerpt.frames.sampling)):
        excerpt = known[folder] = TracePass(folder).excerpt(sampling)
    return excerpt


class TracePass:
    """One pass over a run's trace. Raises InputError."""

    def __init__(self, folder: Path) -> None:
        self._traffic = Traffic()
        self._trace = TraceData.of(folder, self._traffic)

    @cached_property
    def analysis(self) -> DeliveryAnalysis:
        return DeliveryAnalysis(self._trace)

    def excerpt(self, sampling: Sampling | None = None) -> Excerpt:
        """Without `sampling`, the frames are those of a playback of this run alone."""
        manifest = self._trace.manifest
        jobs = list(self._trace.job_records.jobs.values())
        if not self._trace.complete:
            return Excerpt(None, [], [], jobs)
        frames = None
        if self.analysis.accounts.between(-inf, inf).scheduled:
            frames = frames_of(
                self.analysis, self._traffic, sampling or Sampling(manifest, self.analysis.outages)
            )
        if manifest.storage not in STORE_NAMES:
            return Excerpt(frames, [], [], jobs)
        store = StoreLanes(self.analysis)
        return Excerpt(frames, store.lanes, store.notes, jobs)
