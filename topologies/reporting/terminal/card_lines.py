"""The device card below an answer: only the defaults that can decide the run."""

from __future__ import annotations

from collections.abc import Callable

from rich.cells import cell_len

from topologies.cards import Cards, deciding_defaults
from underlay.wording import abridged_list, printable

LINES_MAX = 3
_MORE = "more: birdhouse check"


def card_lines(cards: Cards, width: int, labelled: Callable[[str], str]) -> list[str]:
    """At most `LINES_MAX` lines, which never part a default from its key.

    `labelled` replaces the names of devices in a text with their labels.
    """
    lines: list[list[str]] = []
    for devices, facts in deciding_defaults(cards).items():
        lines.append([f"defaults of {labelled(abridged_list(devices, 1 if devices[2:] else 2))}:"])
        for n, fact in enumerate(facts, 1):
            part = printable(labelled(str(fact))) + ("," if n < len(facts) else "")
            if not _fits([*lines[-1], part], width):
                lines.append([" "])
            lines[-1].append(part)
        if len(lines) > LINES_MAX:
            break
    if len(lines) > LINES_MAX:
        del lines[LINES_MAX:]
        last = lines[-1]
        while len(last) > 1 and not _fits([*last, f"({_MORE})"], width):
            last.pop()
        if len(last) == 1:  # A heading without any default says nothing.
            last = [" "]
        lines[-1] = [*last[:-1], last[-1].removesuffix(","), f"({_MORE})"]
    return [" ".join(line) for line in lines]


def _fits(parts: list[str], width: int) -> bool:
    return cell_len(" ".join(parts)) <= width
