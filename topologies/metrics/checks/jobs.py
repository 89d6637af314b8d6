"""Checks that the jobs of a spec have their results."""

from __future__ import annotations

from collections.abc import Sequence

from topologies.metrics.records.job_traffic import JobTraffic
from topologies.metrics.verdict import EVIDENCE_MAX, Check, Evidence


def job_incomplete(jobs: Sequence[JobTraffic], end_s: float) -> Check:
    """`jobs` is empty if their results could not be written."""
    if not jobs:
        return Check("degraded", "The results of the jobs were not saved.", 1)
    evidence = []
    for job in jobs:
        problem = _problem(job)
        if problem:
            evidence.append(Evidence(job.name, end_s, end_s, problem))
    if not evidence:
        return Check("passed", "Every job has its result.", 0)
    sentence = f"The job {evidence[0].subject} {evidence[0].detail}."
    return Check("degraded", sentence, len(evidence), tuple(evidence[:EVIDENCE_MAX]))


def _problem(job: JobTraffic) -> str:
    if not job.is_saved:
        return "has no result"
    in_network = job.on_the_way
    if in_network is None or in_network.observations is None:
        return ""
    expected = in_network.observations - job.bad_records
    if in_network.records < expected:
        return f"aggregated only {in_network.records:,} of {expected:,} observations in the network"
    return ""
