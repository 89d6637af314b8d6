"""Names the captures, logs and folders that a run on Mininet has for each medium and program.

The fabric that writes these files and the code that reads them both ask here.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from underlay.support.file_names import file_names

STORE = "store"
"""The disk of a device's nodes, in the device's folder."""
BEFORE_THE_CLOCK = "before the clock"
"""Begins the comment of a frame that an experiment captured before t = 0."""


def capture_files(media: Iterable[str]) -> dict[str, str]:
    """The file in `captures/` for each link and channel. `media` has all of the network, in any order."""
    names = sorted(set(media))
    return {name: f"{stem}.pcapng" for name, stem in zip(names, file_names(names), strict=True)}


def program_logs(device: str, programs: Sequence[str]) -> dict[str, str]:
    """The file in `logs/` that receives the output of each of a device's programs."""
    stems = file_names([f"{device}-{program}" for program in programs])
    return {program: f"{stem}.log" for program, stem in zip(programs, stems, strict=True)}


def program_folders(programs: Sequence[str], *, has_store: bool) -> dict[str, str]:
    """The folder of each of a device's programs, in the device's folder."""
    return dict(zip(programs, file_names(programs, [STORE] if has_store else []), strict=True))
