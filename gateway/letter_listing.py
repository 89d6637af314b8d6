"""Chooses the dead letters of a listing, so that no device or topic can crowd out the others."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Protocol, TypeVar

from msgspec.structs import replace

from gateway.messages import DeadLetter, DeadLetters


class _Attributed(Protocol):
    """A dead letter, or its entry in an index."""

    @property
    def source(self) -> str: ...

    @property
    def device(self) -> str: ...


_Letter = TypeVar("_Letter", bound=_Attributed)


def choose_fairly(newest_first: list[_Letter], wanted: DeadLetters) -> list[_Letter]:
    """Take the newest letter of each source, then the second newest, and so on. Keep their order."""
    seen: Counter[str] = Counter()
    ranks = []
    for position, letter in enumerate(newest_first):
        turn = seen[letter.source]
        seen[letter.source] += 1
        if not turn or not wanted.one_per_sender:
            ranks.append((turn, not letter.device, position))
    positions = [position for _, _, position in sorted(ranks)[: max(0, wanted.limit)]]
    return [newest_first[position] for position in sorted(positions)]


def merged_letters(letters: Iterable[DeadLetter], wanted: DeadLetters) -> tuple[DeadLetter, ...]:
    """Make one listing from those of several gateways."""
    newest_first = sorted(letters, key=lambda letter: letter.at, reverse=True)
    chosen = choose_fairly(newest_first, wanted)
    if not wanted.one_per_sender:
        return tuple(chosen)
    totals: Counter[str] = Counter()
    for letter in newest_first:
        totals[letter.source] += letter.count
    return tuple(replace(letter, count=totals[letter.source]) for letter in chosen)
