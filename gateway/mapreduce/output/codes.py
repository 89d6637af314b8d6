"""Reports the error codes in a job's files, and stops a job that depends on a doubtful one."""

from __future__ import annotations

from msgspec.structs import replace

from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.inputs.splits import as_bad_file, matcher
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import JobSource
from gateway.tables.checking.doubtful_codes import about_codes, ask_about_codes
from gateway.tables.columns.views import Wanted, columns_read
from gateway.tables.layout import Code, Layout
from gateway.tables.parsing.error_codes import CODES, kind_of
from underlay.diagnostics import Diagnostic


def check_codes(source: JobSource, findings: Findings) -> list[Diagnostic]:
    """Raises AmbiguousFile. SQL has its own check, because only the query shows what is read."""
    layouts = [table.layout for table in findings.files if table.layout and table.layout.codes]
    if not layouts or source.name == "sql":
        return []
    wanted = expected_input(source).wanted
    takes_kind = matcher(load(source).source.kind)
    is_import = source.name == "import"

    def is_read(layout: Layout, code: Code, reading: Wanted = wanted) -> bool:
        kind = kind_of(layout, code)
        is_selected = not takes_kind or takes_kind(layout.kind_aliases.get(kind, kind))
        if layout.wide and kind and is_selected:
            return True  # a code is no record, which changes even a count
        if code.kind and layout.value_aliases and "value" not in reading.attributes:
            return kind in layout.value_aliases
        if code.kind and not is_selected:
            return False
        return is_import or code.at in columns_read(layout, reading)

    def is_needed(layout: Layout, code: Code) -> bool:
        if is_import:
            return code.number in CODES or (layout.shape == "readings" and bool(kind_of(layout, code)))
        named = replace(wanted, is_complete=True)
        if code.number not in CODES:  # A number such as 999 is harmless in a key.
            named = replace(named, columns=wanted.numbers)
        return code.at in columns_read(layout, named) and is_read(layout, code, named)

    with as_bad_file():
        ask_about_codes(layouts, is_needed)
    return about_codes(layouts, is_read)
