"""What an import reports."""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal

import msgspec

from underlay.errors import BirdhouseError


class ImportFailed(BirdhouseError):
    """An import or an undo could not finish. What it has done stays, and repeating it does the rest."""


class BadRow(msgspec.Struct, frozen=True):
    """A row that was left out."""

    where: str
    """Such as `garden.csv line 7`."""
    reason: str

    def __str__(self) -> str:
        return f"{self.where}: {self.reason}"


class ImportResult(msgspec.Struct, frozen=True):
    """The outcome of `import_files`."""

    readings: int
    """In all files, without the bad rows."""
    new: int
    """Written by this import; 0 in a dry run."""
    known: int
    """Already in the store or in another of the files; 0 in a dry run."""
    bad_row_count: int
    bad_rows: tuple[BadRow, ...]
    """The first 1000, each with `where` and `reason`."""
    devices: tuple[str, ...]
    kinds: tuple[str, ...]
    columns: str
    """Which columns were read as the device, the time and the value."""
    resent: int = 0
    """Found in the store when a failed request was repeated: stored, but either new or known."""
    id: str = ""
    """For `undo_import`. Empty in a dry run, and without readings."""
    remembered: tuple[str, ...] = ()
    """The earlier imports whose schemas were used."""
    replaced: int = 0
    """The stored values that `replace` has deleted."""


class Progress(msgspec.Struct, frozen=True):
    """How many readings a phase has handled. The total is unknown until all files are read."""

    phase: Literal["reading", "checking", "storing", "removing"]
    done: int
    total: int | None = None


OnProgress = Callable[[Progress], None]
