"""Warns if a query reads a column of `source` that only some of the files have."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from difflib import get_close_matches

from gateway import rules
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.meaning import key_of
from gateway.sql.usage import QueryUsage
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list

_SIMILARITY_MIN = 0.75


def about_partial_columns(files: Sequence[FileSplit], usage: QueryUsage) -> Iterator[Diagnostic]:
    """Yield a warning for each such column that the query names. SQL ignores the case of headings."""
    files_by_header: dict[tuple[str, ...], list[str]] = {}
    for file in files:
        if file.layout:
            files_by_header.setdefault(file.layout.names, []).append(file.name)
    headers = {header: {name.lower() for name in header} for header in files_by_header}
    headings = {name.lower(): name for header in headers for name in header}
    for column, heading in headings.items():
        if column not in usage.names or not usage.refers_to(column):
            continue
        lacking = [header for header, columns in headers.items() if column not in columns]
        if not lacking:
            continue
        # A heading that stands beside this one in some file is not another spelling of it.
        beside = {name for columns in headers.values() if column in columns for name in columns}
        others = {key_of(name): name for header in lacking for name in header if name.lower() not in beside}
        keys = get_close_matches(key_of(heading), list(others), n=1, cutoff=_SIMILARITY_MIN)
        hint = ""
        if keys:
            similar = others[keys[0]]
            lacking = [header for header in lacking if not _is_read(similar, header, usage)]
            hint = f"A similar heading there is {similar!r}."
        names = [name for header in lacking for name in files_by_header[header]]
        if names:
            problem = f"{heading!r} is NULL in the rows of {abridged_list(names, 3)}, for lack of that column"
            yield rules.TABLES_UNITED(problem, hint)


def _is_read(heading: str, header: tuple[str, ...], usage: QueryUsage) -> bool:
    """Whether the query reads this spelling too, as in `coalesce(temp_c, "Temp C")`."""
    return heading in header and usage.refers_to(heading.lower()) and usage.calls("coalesce")
