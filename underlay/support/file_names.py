"""Turns names that a user chose into names of files and folders, so that no name decides where we write."""

from __future__ import annotations

import re
import sys
import unicodedata
from collections.abc import Iterable, Sequence
from itertools import count

NAME_BYTES_MAX = 240
"""File systems allow 255 bytes. The rest is for a number and a suffix such as `.pcapng`."""
_UNUSABLE = re.compile(r'[<>:"/\\|?*\x00-\x1f]|\A\.|[. ]\Z')
"""What Linux, macOS or Windows forbids or drops in a name, and the dot that would hide a file."""
_WINDOWS_DEVICE = re.compile(r"(con|prn|aux|nul|com\d|lpt\d) *(\.|\Z)", re.IGNORECASE)


def file_names(names: Sequence[str], reserved: Iterable[str] = ()) -> list[str]:
    """Return a file name for each name, for entries of one folder that also holds the `reserved` names.

    Unusable characters become `_`, a long name is cut, and a name that is taken, in any case, gets a number.

    >>> file_names(["CoAP/UDP", "..", "Fast", "fast", "logs"], reserved=["logs"])
    ['CoAP_UDP', '__', 'Fast', 'fast-2', 'logs-2']
    """
    usable = [_make_usable(name) for name in names]
    taken = set(map(_fold_case, reserved))
    chosen: dict[int, str] = {}
    # Names that need no change come first, so that `a/b` cannot take the folder of `a_b`.
    for index, name in enumerate(names):
        if name == usable[index] and _fold_case(name) not in taken:
            chosen[index] = name
            taken.add(_fold_case(name))
    numbers = {name: count(2) for name in usable}
    for index, name in enumerate(usable):
        if index in chosen:
            continue
        candidate = name
        while _fold_case(candidate) in taken:
            candidate = f"{name}-{next(numbers[name])}"
        chosen[index] = candidate
        taken.add(_fold_case(candidate))
    return [chosen[index] for index in range(len(names))]


def _make_usable(name: str) -> str:
    if sys.platform == "win32" and _WINDOWS_DEVICE.match(name):
        name = f"_{name}"
    beginning = name.encode(errors="replace")[:NAME_BYTES_MAX].decode(errors="ignore")
    return _UNUSABLE.sub("_", beginning) or "_"


def _fold_case(name: str) -> str:
    """The same text for all names that macOS or Windows treats as one file."""
    return unicodedata.normalize("NFC", name).casefold()
