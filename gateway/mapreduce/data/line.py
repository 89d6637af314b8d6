"""The input of a mapper over text."""

from __future__ import annotations

from math import inf
from typing import NoReturn


class Line:
    """One line of a text file.

    Attributes:
        text: the line without its terminator.
        file: the file name, with folders only if another input has the same name.
        offset: the position of the line's first byte.
        number: the line number, starting at 1.
    """

    __slots__ = ("file", "number", "offset", "text")
    t_event = -inf

    def __init__(self, text: str, file: str, offset: int, number: int = 0) -> None:
        self.text = text
        self.file = file
        self.offset = offset
        self.number = number

    def _refuse(self) -> NoReturn:
        raise AttributeError(
            'a line of text is no record; to read the file as a table, add records="rows" or '
            'records="readings" to the job'
        )

    device = kind = value = fields = property(_refuse)

    def __str__(self) -> str:
        return f"{self.file} line {self.number}"

    def __repr__(self) -> str:
        return f"<Line {self}: {self.text[:40]!r}>"
