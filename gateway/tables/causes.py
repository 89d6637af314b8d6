"""Reports each cause once for all files of an input.

A diagnostic about a file often quotes an example, such as a malformed row. So 46 files with one defect have
46 different texts, which `underlay.diagnostics.grouped` keeps apart. Here, diagnostics of different files
have the same *cause* if they have the same code, the same column (`key`) and the same remedy (`hint`).
An example therefore belongs in a diagnostic's message, and not in its hint.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from underlay.diagnostics import Diagnostic

_Cause = dict[tuple[str, ...], Diagnostic]
"""The diagnostics of one cause, by their subjects."""


def once_per_cause(diagnostics: Iterable[Diagnostic]) -> list[Diagnostic]:
    """Merge diagnostics whose subject is their file. Different findings in one file stay apart.

    The rule is that a cause has at most one diagnostic of each file. For example, a.csv has two truncated
    rows with a diagnostic each, and b.csv has one. That gives a cause in both files, and another in a.csv.
    """
    causes: list[_Cause] = []
    by_remedy: dict[tuple[str, str, str], list[_Cause]] = {}
    by_text: dict[tuple[str, str, str, str], _Cause] = {}
    for diagnostic in diagnostics:
        remedy = diagnostic.code, diagnostic.key, diagnostic.hint
        text = (*remedy, diagnostic.message)
        similar = by_remedy.setdefault(remedy, [])
        cause = by_text.get(text)
        # Take the cause that has this very text, or else the first one that this file does not have yet.
        if cause is None or _has_other_finding(cause, diagnostic):
            cause = next((other for other in similar if diagnostic.subjects not in other), None)
        if cause is None:
            cause = {}
            similar.append(cause)
            causes.append(cause)
        cause[diagnostic.subjects] = diagnostic
        by_text[text] = cause
    return list(map(_merged, causes))


def _has_other_finding(cause: _Cause, diagnostic: Diagnostic) -> bool:
    """Whether the cause already has a different diagnostic of the same file."""
    return diagnostic.subjects in cause and cause[diagnostic.subjects] != diagnostic


def _merged(cause: _Cause) -> Diagnostic:
    """Name all files. If their texts differ, the first one is the example."""
    first, *others = cause.values()
    files = tuple(file for subjects in cause for file in subjects)
    if all(other.message == first.message for other in others):
        return replace(first, subjects=files)
    message = f"found in {len(files):,} files, such as {files[0]}: {first.message}"
    return replace(first, message=message, subjects=files)
