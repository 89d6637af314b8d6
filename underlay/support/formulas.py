"""Keeps a spreadsheet from running the text in a CSV file as a formula."""

from __future__ import annotations

import re

FORMULA = re.compile("[\t\r]|\\s*[-=+@\uff0d\uff1d\uff0b\uff20]")
"""Spreadsheets may trim leading blanks, and East Asian versions accept the full-width signs."""


def escape_formula(cell: object) -> object:
    """Put an apostrophe before text that looks like a formula. Any other cell is returned unchanged."""
    if isinstance(cell, str) and FORMULA.match(cell):
        return f"'{cell}"
    return cell
