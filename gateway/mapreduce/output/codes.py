"""Reports the error codes in a job's files, and stops a job that depends on a doubtful one."""

from __future__ import annotations

from collections.abc import Iterator

from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.inputs.splits import AmbiguousFile, matcher
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import JobSource
from underlay.data.tables.checking.doubtful_codes import about_doubts, code_question, unanswered
from underlay.data.tables.columns.event_logs import EVENT_KIND
from underlay.data.tables.columns.views import columns_read
from underlay.data.tables.layout import Layout
from underlay.data.tables.parsing.error_codes import FoundCode, about_codes
from underlay.diagnostics import Diagnostic


def check_codes(source: JobSource, findings: Findings) -> Iterator[Diagnostic]:
    """Raises AmbiguousFile. SQL asks its own question, because only the query shows what is read."""
    if not findings.doubts and not findings.tally.codes:
        return
    layouts = [file.layout for file in findings.files if file.layout]
    wanted = expected_input(source).wanted
    doubts = unanswered(findings.doubts, layouts)
    if source.name == "import":
        needed = [doubt for doubt in doubts if doubt.name != EVENT_KIND]
    elif source.name != "sql" and ("value" in wanted.attributes or findings.tally.measured):
        needed = doubts
    else:
        needed = []
    if needed and all(layout.drops_codes for layout in layouts):  # no option changes a gateway's export
        raise AmbiguousFile(*code_question(needed, layouts[0]))
    yield from about_doubts(doubts)
    if source.name == "import":  # it reports the codes of the rows that it stores
        return

    yield from about_codes(_codes_read(source, findings, layouts))


def _codes_read(source: JobSource, findings: Findings, layouts: list[Layout]) -> Iterator[FoundCode]:
    """The row reader also finds codes in the columns and kinds that the job does not read."""
    wanted = expected_input(source).wanted
    headings = {layout.names[at] for layout in layouts for at in columns_read(layout, wanted)}
    # In a wide table, a code is no record, which changes even a count.
    headings |= {layout.names[field.at] for layout in layouts if layout.wide for field in layout.fields}
    takes_kind = matcher(load(source).source.kind)
    aliases = {kind: alias for layout in layouts for kind, alias in layout.kind_aliases.items()}
    for code in sorted(findings.tally.codes):
        if wanted.is_complete and code.heading not in headings:
            continue
        is_named = code.field in (*wanted.columns, *wanted.words)
        if is_named or not code.kind or not takes_kind or takes_kind(aliases.get(code.kind, code.kind)):
            yield code
