"""Reports the copies that were left out of an input, and the repeated readings that remain.

A *copy* is a record that another download has too (`gateway.mapreduce.duplicates`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from gateway import rules
from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, JobSource
from gateway.tables.ambiguity import Choice
from gateway.tables.survey import about_duplicates
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list, counted

COUNT_ONCE = Choice(
    "they are from one log: equal rows count once", parameters={SAME_INSTANT_PARAMETER: "once"}
)
COUNT_ALL = Choice("they are separate: every row counts", parameters={SAME_INSTANT_PARAMETER: "keep"})


def dropped_copies(splits: Sequence[FileSplit]) -> Iterator[Diagnostic]:
    """Report the rows that were left out as copies. A file may be divided among several of the splits."""
    copies_by_file: dict[str, int] = {}
    for split in splits:
        if split.layout and split.layout.copies:
            copies_by_file[split.name] = split.layout.copies.count
    if copies_by_file:
        rows = counted(sum(copies_by_file.values()), "row")
        files = abridged_list(list(copies_by_file), 3)
        yield rules.COPIES_DROPPED(
            f"left out the copies in {rows} of {files}",
            f"To count every copy in a job or a query, use --set {SAME_INSTANT_PARAMETER}=keep.",
        )


def about_copies(source: JobSource, findings: Findings) -> Iterator[Diagnostic]:
    yield from dropped_copies(findings.files)
    if findings.repeated:
        hint = ""
        if isinstance(load(source).operator, Grouping):
            hint = f"To count each once in a job, use --set {SAME_INSTANT_PARAMETER}=once."
        yield replace(about_duplicates(findings.repeated), hint=hint)
