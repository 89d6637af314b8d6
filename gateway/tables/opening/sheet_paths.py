"""Paths that stand for one sheet of a workbook, so that several sheets are read like several files.

Such a path opens the workbook and has its name. It differs only in being unequal to the workbook's path and
to those of its other sheets.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from gateway.tables.opening.s3 import S3Path

if TYPE_CHECKING:
    _SystemPath = Path
else:
    _SystemPath = type(Path())  # Python 3.11 cannot subclass Path itself


class _Sheet(_SystemPath):
    sheet = ""
    """Empty in derived paths, such as `parent`."""
    workbook: Path

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Path) and self.sheet == sheet_of(other) and str(self) == str(other)

    __hash__ = _SystemPath.__hash__

    def __reduce__(self) -> tuple[Any, ...]:
        return sheet_path, (workbook_of(self), self.sheet)

    def absolute(self) -> Any:
        return sheet_path(workbook_of(self).absolute(), self.sheet)


class _S3Sheet(_Sheet, S3Path):
    pass


def sheet_path(workbook: Path, sheet: str) -> Path:
    """The path of a sheet. Without a sheet, it is the workbook's."""
    if not sheet:
        return workbook
    path = _S3Sheet.of(workbook.pinned_url) if isinstance(workbook, S3Path) else _Sheet(workbook)
    assert isinstance(path, _Sheet)
    path.sheet = sheet
    path.workbook = workbook
    return path


def sheet_of(path: Path) -> str:
    """The sheet that a path stands for, or "" for a whole file."""
    return path.sheet if isinstance(path, _Sheet) else ""


def workbook_of(path: Path) -> Path:
    """The whole file that a path belongs to."""
    if not isinstance(path, _Sheet):
        return path
    return path.workbook if path.sheet else Path(path)


def with_sheet_name(name: str, path: Path) -> str:
    """Add the sheet, if there is one, to a name for the file.

    >>> with_sheet_name("rain.xlsx", sheet_path(Path("rain.xlsx"), "May"))
    'rain.xlsx[May]'
    """
    sheet = sheet_of(path)
    return f"{name}[{sheet}]" if sheet else name
