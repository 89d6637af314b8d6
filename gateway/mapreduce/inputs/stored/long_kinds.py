"""Lets jobs and queries over the store see and select long kinds by their full names.

The rule: a kind has its full name, unless the job or query fits only its stored name. So `*temperature`
selects `data.tags.c4-11-22-33-44-55.temperature`, and a program that names `data.tags.c4-11-22-33-4-5b34cf4e`
gets that. `gateway.observations.formats.full_kinds` explains the two names.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

from gateway import rules
from gateway.mapreduce.data.errors import JobFailed
from gateway.observations.formats.full_kinds import full_name_of, is_shortened
from gateway.observations.formats.reading import uncut_kind_name
from gateway.storage.import_records.tables import ImportedTable
from underlay.diagnostics import Diagnostic
from underlay.wording import counted

_JOB_BYTES_MAX = 24_000
"""The names travel with the job, which has to fit in one message."""


def imported_full_names(tables: Iterable[ImportedTable]) -> dict[str, str]:
    """The full names of the long kinds of imported tables, by stored name."""
    names = {kind: full_name_of(spelling.name) for table in tables for kind, spelling in table.kinds.items()}
    return {kind: name for kind, name in names.items() if name}


def names_to_show(full_names: Mapping[str, str], patterns: Sequence[str]) -> dict[str, str]:
    """Those of `full_names` that apply to code whose strings are the globs `patterns`."""
    return {
        kind: name
        for kind, name in full_names.items()
        if not any(fits(pattern, kind) and not fits(pattern, name) for pattern in patterns)
    }


def names_for_job(full_names: Mapping[str, str], patterns: Sequence[str]) -> dict[str, str]:
    """Like `names_to_show`. If they are too many, only those that a pattern needs. Raises JobFailed."""
    shown = names_to_show(full_names, patterns)
    if _size_bytes(shown) <= _JOB_BYTES_MAX:
        return shown
    needed = {
        kind: name
        for kind, name in shown.items()
        if any(fits(pattern, name) and not fits(pattern, kind) for pattern in patterns)
    }
    if _size_bytes(needed) > _JOB_BYTES_MAX:
        raise JobFailed(
            f"the job selects {len(needed):,} kinds by their full names, which exceed {_JOB_BYTES_MAX:,} "
            "bytes; use a narrower pattern, or SQL"
        )
    return needed


def about_unknown_names(pattern: str, full_names: Mapping[str, str]) -> Iterator[Diagnostic]:
    """Warn if a glob may miss kinds whose ends are unknown. `full_names` maps those to themselves."""
    start, _, _ = uncut_kind_name(pattern).partition("*")
    unknown = [
        kind
        for kind, name in full_names.items()
        if kind == name and is_shortened(kind) and not fits(pattern, kind) and _may_begin_with(kind, start)
    ]
    if unknown:
        yield rules.NO_MATCH(
            f"{pattern!r} leaves out {counted(len(unknown), 'shortened kind')} such as {unknown[0]!r}, "
            "whose full name is not known",
            "The gateway learns it from the next reading. Until then, select the shortened name.",
        )


def fits(pattern: str, kind: str) -> bool:
    return fnmatchcase(kind, uncut_kind_name(pattern))


def _may_begin_with(shortened: str, start: str) -> bool:
    known_start, _, _hash = shortened.rpartition("-")
    return known_start.startswith(start) or start.startswith(known_start)


def _size_bytes(full_names: Mapping[str, str]) -> int:
    return sum(len(kind) + len(name.encode()) for kind, name in full_names.items())
