"""The index of a comparison folder: which runs it contains."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from topologies.formats import short_key
from topologies.rules.reports import INCOMPLETE_COMPARISON
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.support.file_names import file_names

FILE = "comparison.json"
INCOMPLETE = "incomplete.txt"


class CaseRecord(msgspec.Struct, frozen=True):
    """One run of a comparison."""

    folder: str
    """Relative to the comparison's folder."""
    architecture: str
    seed: int
    settings: dict[str, Any] = {}
    """The values given by `--set`."""
    killed: tuple[str, ...] | None = None
    """Devices that `--kill` crashed. None without that option."""


def read_cases(folder: Path) -> tuple[CaseRecord, ...]:
    try:
        return msgspec.json.decode((folder / FILE).read_bytes(), type=tuple[CaseRecord, ...])
    except (OSError, msgspec.DecodeError) as error:
        raise InputError(f"not a comparison folder: {error}", file=folder) from error


def incompleteness(folder: Path) -> tuple[Diagnostic, ...]:
    marker = folder / INCOMPLETE
    if not marker.exists():
        return ()
    return (INCOMPLETE_COMPARISON("some runs are missing", marker.read_text(encoding="utf-8").strip()),)


class SweepPages:
    """The file names of the pages on the points of a sweep. `settings` has those of each run, in order."""

    def __init__(self, settings: Iterable[Mapping[str, Any]]) -> None:
        stems = {_point(values): ",".join(["report", *settings_label(values)]) for values in settings}
        files = [f"{stem}.html" for stem in file_names(list(stems.values()))]
        self._files = dict(zip(stems, files, strict=True))

    def __iter__(self) -> Iterator[str]:
        return iter(self._files.values())

    def name(self, settings: Mapping[str, Any]) -> str:
        return self._files[_point(settings)]


def _point(settings: Mapping[str, Any]) -> bytes:
    """Identifies the settings, also after they were stored in the index."""
    return msgspec.json.encode(settings)


def settings_label(settings: Mapping[str, Any]) -> list[str]:
    """A word such as `loss_ratio=0.1` for each setting. Different settings can have the same words."""
    parts: list[str] = []
    for key, value in settings.items():
        word = re.sub(r"[^\w.-]", "_", str(value))
        parts.append(f"{short_key(key)}={word}")
    return parts
