"""Reports a guessed text encoding. `underlay.support.text` makes the guess."""

from __future__ import annotations

import re

from gateway.tables import rules
from underlay.diagnostics import Diagnostic
from underlay.support.text import is_guess

_SHOWN_CHARACTERS = 30
_NON_ASCII_CELL = re.compile(rb"[^,;\t\r\n]{0,20}[\x80-\xff][^,;\t\r\n]*")


def warn_about_guess(data: bytes, encoding: str, option: str = "--encoding") -> list[Diagnostic]:
    """A warning with an example if `encoding`, which was detected in `data`, is a guess."""
    cell = is_guess(encoding) and _NON_ASCII_CELL.search(data)
    if not cell:
        return []
    example = cell[0].decode(encoding, "replace")[:_SHOWN_CHARACTERS]
    problem = f"the text is read as {encoding}, as in {example!r}"
    return [rules.ENCODING_GUESSED(problem, f"If that looks wrong, use {option}.")]
