"""Decides what happens to readings that occur twice: they count once, stop the job, or give a warning."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from gateway import rules
from gateway.mapreduce.aggregates import Count, Histogram, Mean, Quantile, Sum, TopK, Variance
from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.compute.overlap import overlapping_files
from gateway.mapreduce.model.inputs import BadFile, FileSplit
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, JobSource, load
from gateway.mapreduce.model.operators import Grouping
from underlay.data.rules import DUPLICATES
from underlay.data.tables.survey import about_duplicates
from underlay.diagnostics import Diagnostic
from underlay.wording import counted

_CHANGED_BY_COPIES = (Count, Histogram, Mean, Quantile, Sum, TopK, Variance)
_ONCE, _KEEP = (f"--set {SAME_INSTANT_PARAMETER}={each}" for each in ("once", "keep"))
_DISTINCT = "SELECT DISTINCT * EXCLUDE (filename) FROM source in `birdhouse job sql`"


def must_count_once(source: JobSource, tables: Sequence[FileSplit], findings: Findings) -> bool:
    """Whether overlapping files have distorted a result. Raises BadFile if the user must choose the remedy.

    Mappers and SQL may handle copies themselves, and `Gaps` reports them.
    """
    job, chosen = load(source), source.parameters.get(SAME_INSTANT_PARAMETER)
    columns = job.operator.columns if isinstance(job.operator, Grouping) and not job.needs_sequence else ()
    if chosen == "keep" or not any(isinstance(each.aggregate, _CHANGED_BY_COPIES) for each in columns):
        return False
    has_copies = not chosen and findings.repeated > findings.repeated_within_files
    # Where one file has equal rows, the times are too coarse to tell a copy from another reading.
    is_coarse = findings.repeated_within_files or findings.equal_events
    needs_proof = has_copies and (is_coarse or findings.has_events)
    pairs = overlapping_files(tables) if needs_proof or findings.events_across_devices else []
    names = ({each.layout and each.layout.device_name for each in pair} for pair in pairs)
    is_pooled = findings.events_across_devices and any(len(each) > 1 for each in names)
    if findings.repeated_across_devices or is_pooled:
        reason, remedy = "each file is read as a different device", "--device NAME"
    elif has_copies and pairs and is_coarse:
        reason = "equal rows within one file may not be copies"
        remedy = _DISTINCT if findings.has_events else _ONCE
    else:
        return has_copies and (bool(pairs) or not needs_proof)
    files = " and ".join(each.name for each in pairs[0]) if pairs else "the files"
    hint = f"to count repeated rows once, use {remedy}; to count every copy, use {_KEEP}"
    raise BadFile(f"{files} overlap, but {reason}", hint=hint)


def about_copies(source: JobSource, findings: Findings) -> Iterator[Diagnostic]:
    """Raises BadFile if `once` may have merged different events."""
    if source.parameters.get(SAME_INSTANT_PARAMETER) == "once":
        if findings.has_events and (findings.equal_events or not findings.repeated):
            problem = f"{_ONCE} needs readings, but this job reads events, of which two may be equal"
            raise BadFile(problem, hint="use SELECT DISTINCT in `birdhouse job sql`")
        if findings.repeated:
            problem = (
                f"left out {counted(findings.repeated, 'repeated reading')} (same series, time and value)"
            )
            yield rules.COPIES_DROPPED(problem, f"To count every copy, use {_KEEP}.")
    elif findings.repeated:
        is_offered = isinstance(load(source).operator, Grouping) and not findings.has_events
        hint = f"To count each once in a job, use {_ONCE}."
        yield replace(about_duplicates(findings.repeated), hint=hint if is_offered else "")
    if copies := findings.repeated_across_devices:
        yield DUPLICATES(
            f"at least {counted(copies, 'reading')} repeat those of another file; every copy counts"
        )
