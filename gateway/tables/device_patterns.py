"""Takes a device's name from a file's path, for `TableOptions.device`.

A *device pattern* has one placeholder, `{file}` or `{folder}`, which stands for the device's name. The rest
of it must match the end of the path, where `*` is any text within one name, and takes as much as it can.

    {folder}        hives/north/2025-05-01.csv      north
    {folder}/*/*    hives/north/2025/05-01.csv      north
    {file}_*        logger1_may.csv                 logger1
    *_{file}        2025-05-01_sensor_4711.csv      4711

The file's suffix may be left out. So may the `/*` after a folder.
"""

from __future__ import annotations

import os
import re
from functools import lru_cache
from pathlib import Path

from gateway.tables.parsing.cells import name_of
from underlay.errors import InputError

SUFFIXES = re.compile(
    r"(\.(csv|tsv|tab|json|jsonl|ndjson|parquet|xls[xmb]?|ods|gz|bz2|xz|zip))+$", re.IGNORECASE
)
_PLACEHOLDER = re.compile(r"\{(file|folder)\}")
_STARS_MAX = 4
"""The time for a match grows with the length of a name to the power of the stars in it."""
_EXAMPLES = "such as '{folder}', or '{file}_*' for logger1_may.csv"


def is_pattern(device: str) -> bool:
    return bool(_PLACEHOLDER.search(device))


def stem_of(name: str) -> str:
    """A file's name without the suffixes of its format.

    >>> stem_of("may.2025.csv.gz"), stem_of("may.log")
    ('may.2025', 'may')
    """
    if SUFFIXES.search(name):
        return SUFFIXES.sub("", name)
    return Path(name).stem


def matched_device(pattern: str, path: Path) -> str:
    """The device that a pattern takes from a path, or "" if it does not match. Raises InputError.

    >>> path = Path("/hives/north/logger1_may.csv")
    >>> [matched_device(pattern, path) for pattern in ("{folder}", "{file}_*", "*_{file}.csv", "{file}-*")]
    ['north', 'logger1', 'may', '']
    """
    expression, depth = _compiled(pattern)
    *folders, name = Path(os.path.abspath(path)).parts[-depth:]
    for last in (stem_of(name), name):
        match = expression.fullmatch("/".join([*folders, last]))
        if match:
            return name_of(match["device"])
    return ""


def device_from(pattern: str, path: Path) -> str:
    """Like `matched_device`, but raises InputError if the pattern does not match."""
    device = matched_device(pattern, path)
    if not device:
        hint = f"the text around the placeholder must match the file's path, {_EXAMPLES}"
        raise InputError(f"{pattern!r} does not match this file", file=path, key="--device", hint=hint)
    return device


@lru_cache(maxsize=64)
def _compiled(pattern: str) -> tuple[re.Pattern[str], int]:
    """A regular expression for the end of a path, and the number of names in that end."""
    before, placeholder, after, *more = _PLACEHOLDER.split(pattern)
    if more:
        raise InputError(f"{pattern!r} has more than one placeholder", key="--device", hint=_EXAMPLES)
    if any(name.count("*") > _STARS_MAX for name in pattern.split("/")):
        raise InputError(f"a name can have at most {_STARS_MAX} stars", key="--device", hint=_EXAMPLES)
    if placeholder == "folder" and "/" not in after:
        after += "/*"
    # The placeholder is lazy, so that a star behind it takes as much as one before it.
    expression = f"{_as_expression(before)}(?P<device>[^/]+?){_as_expression(after)}"
    return re.compile(expression), (before + after).count("/") + 1


def _as_expression(text: str) -> str:
    return re.escape(text).replace(r"\*", "[^/]*")
