"""Reports the verdicts of `code_verdicts`, and asks about the numbers that may be error codes or readings."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from gateway.tables import rules
from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.layout import Code, Layout, Verdict
from gateway.tables.options import TableOptions
from gateway.tables.parsing.error_codes import column_name, option_word
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list

CodeFilter = Callable[[Layout, Code], bool]
_Found = list[tuple[Layout, Code]]


def ask_about_codes(layouts: Sequence[Layout], is_needed: CodeFilter) -> None:
    """Raise Ambiguous if a command needs a doubtful number."""
    doubts = _with_verdict("doubtful", layouts, is_needed)
    if not doubts:
        return
    words = _words(doubts)
    layout, _ = doubts[0]
    # The choices repeat the layout's options, because they replace them.
    choices = [
        Choice("it is an error code", TableOptions(missing=(*layout.missing, *words))),
        Choice("it is a reading", TableOptions(not_missing=(*layout.not_missing, *words))),
    ]
    raise Ambiguous(_problem(doubts), choices)


def about_codes(layouts: Sequence[Layout], is_read: CodeFilter = lambda *_: True) -> list[Diagnostic]:
    """A note for the error codes that are left out, and a warning for the doubtful numbers."""
    diagnostics = []
    dropped = _with_verdict("dropped", layouts, is_read)
    if dropped:
        numbers = ",".join(f"{number:g}" for number in sorted({code.number for _, code in dropped}))
        names = _abridged(repr(column_name(layout, code)) for layout, code in dropped)
        problem = f"{numbers} in {names} is an error code, and is read as no value"
        diagnostics.append(rules.ERROR_CODE(problem, f"Use --not-missing={numbers} to keep it."))
    doubts = _with_verdict("doubtful", layouts, is_read)
    if doubts:
        words = ",".join(_words(doubts))
        hint = f"Use --missing {words} to skip it, or --not-missing {words} to keep it."
        diagnostics.append(rules.SENTINEL_VALUE(_problem(doubts), hint))
    return diagnostics


def _with_verdict(verdict: Verdict, layouts: Sequence[Layout], is_taken: CodeFilter) -> _Found:
    found = [(layout, code) for layout in layouts for code in layout.codes if code.verdict == verdict]
    return [(layout, code) for layout, code in found if is_taken(layout, code)]


def _words(doubts: _Found) -> list[str]:
    return list(dict.fromkeys(option_word(layout, code) for layout, code in doubts))


def _problem(doubts: _Found) -> str:
    listed = _abridged(f"{code.number:g} in {column_name(layout, code)!r}" for layout, code in doubts)
    return f"{listed} may be an error code or a reading"


def _abridged(texts: Iterable[str]) -> str:
    return abridged_list(list(dict.fromkeys(texts)), 3)
