"""Finds the files of a campaign whose folder has moved."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from os.path import exists
from pathlib import Path

from topologies.spec.inputs import digests
from topologies.spec.network_copy import copy_name


def present_place(original: Path, digest: str, folder: Path) -> Path:
    """The original, or if it is gone, a file with its SHA-256 in or around the campaign's `folder`."""
    if exists(original):
        return original
    for candidate in _candidates(original, digest, folder.resolve()):
        with suppress(OSError):
            if digests([candidate]).get(candidate) == digest:
                return candidate
    return original


def _candidates(original: Path, digest: str, folder: Path) -> Iterator[Path]:
    # If both moved together, a folder above the campaign has the file under the last parts of its old name.
    for parent in (folder, *folder.parents):
        for start in range(1, len(original.parts)):
            yield parent.joinpath(*original.parts[start:])
    yield folder / copy_name(original, digest)
    yield from sorted(folder.glob("*.py"))  # the copies of protocols
