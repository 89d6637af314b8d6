"""Writes a report and reads it back."""

from pathlib import Path

from topologies import reporting


def page(folders: list[Path], target: Path) -> str:
    reporting.write(folders, target)
    return target.read_text(encoding="utf-8")
