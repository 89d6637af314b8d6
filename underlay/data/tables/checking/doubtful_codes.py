"""Asks about the numbers that may be error codes or readings.

Such a number either counts but lies far from the other values of its series, as 999 among 420 and 440. Or it
was left out (`parsing.error_codes`), although other values come near it. These statistics never change a
result. They only stop a command.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from underlay.data import rules
from underlay.data.meaning import key_of
from underlay.data.tables.ambiguity import Choice
from underlay.data.tables.checking.profile import SENTINELS, Coded, Profile, outliers
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import TableOptions
from underlay.data.tables.parsing.error_codes import FoundCode, stated_numbers
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list


class Doubt(NamedTuple):
    """A number that may be an error code or a reading, and the name of its kind or column."""

    name: str
    number: float


def doubts_in(table: NDArray[Any], name: str, left_out: Iterable[float] = ()) -> Iterator[Doubt]:
    """The doubtful numbers in the rows of a profile. `left_out` are the error codes of their column."""
    for number in outliers(table, name):
        yield Doubt(name, float(number))
    for number in sorted(left_out):
        if table["low"].min() < number / 2:
            yield Doubt(name, number)


def telling_numbers(numbers: NDArray[np.float64]) -> set[float]:
    """All that `doubts_among` needs of a column: its sentinels, and the extremes of its other numbers."""
    is_sentinel = np.isin(numbers, SENTINELS)
    others = numbers[~is_sentinel & ~np.isnan(numbers)]
    extremes = (float(others.min()), float(others.max())) if len(others) else ()
    return {*np.unique(numbers[is_sentinel]).tolist(), *extremes}


def doubts_among(numbers: list[float], name: str, left_out: Iterable[float]) -> list[Doubt]:
    """Like `doubts_in`, for the numbers of one column."""
    if not numbers:
        return []
    profile = Profile()
    profile.add(Coded.of([name] * len(numbers)), np.zeros(len(numbers)), np.array(numbers))
    return list(doubts_in(profile.table, name, left_out))


def doubts_by_kind(table: NDArray[Any], kinds: Coded, left_out: Iterable[FoundCode]) -> list[Doubt]:
    """Like `doubts_in`, for each kind of a profile. `kinds` has the kind of each row."""
    numbers: dict[str, set[float]] = defaultdict(set)
    for code in left_out:
        numbers[code.kind].add(code.number)
    with_sentinels = set(kinds.codes[table["sentinels"] > 0].tolist())
    doubts: list[Doubt] = []
    for n, kind in enumerate(kinds.values):
        if n in with_sentinels or kind in numbers:
            doubts += doubts_in(table[kinds.codes == n], kind, numbers[kind])
    return doubts


def unanswered(doubts: Iterable[Doubt], layouts: Iterable[Layout]) -> list[Doubt]:
    """The doubts that the options `missing` and `not_missing` leave open."""
    answers = tuple({word: None for layout in layouts for word in (*layout.missing, *layout.not_missing)})
    return [
        doubt for doubt in sorted(set(doubts)) if doubt.number not in stated_numbers(answers, [doubt.name])
    ]


def code_question(doubts: Sequence[Doubt], layout: Layout) -> tuple[str, list[Choice]]:
    """The arguments of `Ambiguous`. The choices repeat the layout's options, because they replace them."""
    words = _words(doubts)
    return f"{_listed(doubts)} may be an error code or a reading", [
        Choice("it is an error code", TableOptions(missing=(*layout.missing, *words))),
        Choice("it is a reading", TableOptions(not_missing=(*layout.not_missing, *words))),
    ]


def about_doubts(doubts: Sequence[Doubt]) -> Iterator[Diagnostic]:
    """The warning of a command that does not depend on the answer, or cannot apply it."""
    if doubts:
        words = ",".join(_words(doubts))
        hint = f"Use --missing {words} to skip it, or --not-missing {words} to keep it."
        yield rules.SENTINEL_VALUE(f"{_listed(doubts)} may be an error code or a reading", hint)


def _words(doubts: Sequence[Doubt]) -> list[str]:
    """Each number with its name, because 85 may be an error in a temperature beside a humidity of 85."""
    return [f"{key_of(doubt.name)}={doubt.number:g}" for doubt in doubts]


def _listed(doubts: Sequence[Doubt]) -> str:
    return abridged_list([f"{doubt.number:g} in {doubt.name!r}" for doubt in doubts], 3)
