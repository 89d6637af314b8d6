"""Checks the limits of retention in a cluster file."""

from __future__ import annotations

from collections.abc import Iterator
from difflib import get_close_matches
from pathlib import Path
from typing import Any

from gateway.rules import MISSPELLED_KIND
from gateway.storage.retention.limits import DEAD_LETTER_KIND, Retention, reading_bytes_min
from underlay.diagnostics import Diagnostic
from underlay.durations import units_in
from underlay.errors import InputError

_BARE_BYTES_MIN = 1_000_000
_USUAL_KINDS = ("photograph", "temperature", "humidity", "motion", "battery", DEAD_LETTER_KIND)
_SYNONYMS = dict.fromkeys(("photo", "photos", "picture", "pictures", "image", "images"), "photograph")


def check_limits(retention: Retention) -> None:
    """Raise InputError for a `keep_bytes` that no reading fits."""
    sizes = [("storage", retention.keep_bytes, reading_bytes_min())]
    for kind, limits in retention.kinds.items():
        sizes.append((f"storage.kinds.{kind}", limits.keep_bytes, reading_bytes_min(kind)))
    for table, keep_bytes, bytes_min in sizes:
        if keep_bytes is not None and keep_bytes < bytes_min:
            raise InputError(
                f"no reading fits in {keep_bytes} bytes; the smallest needs {bytes_min}",
                key=f"{table}.keep_bytes",
                hint=f'add a unit, as in "{keep_bytes}GB"',
            )


def ambiguous_limits(storage: dict[str, Any]) -> tuple[str, ...]:
    """The keys whose unit may be a slip, in a valid `[storage]` table as it was written.

    `m` means minutes but may be meant as months. A small size without a unit may be meant as megabytes.
    """
    tables = {"": storage}
    for kind, table in sorted(storage.get("kinds", {}).items()):
        tables[f"kinds.{kind}."] = table
    keys = []
    for prefix, table in tables.items():
        age = table.get("keep_days")
        if isinstance(age, str) and "m" in units_in(age):
            keys.append(f"{prefix}keep_days")
        size = table.get("keep_bytes")
        if isinstance(size, int) and size < _BARE_BYTES_MIN:
            keys.append(f"{prefix}keep_bytes")
    return tuple(keys)


def misspelled_kinds(retention: Retention, file: Path) -> Iterator[Diagnostic]:
    """Any name can be a kind, so a near miss is only a warning. `temperature2` is a kind of its own."""
    for kind in retention.kinds:
        if kind in _USUAL_KINDS or kind[-1].isdigit():
            continue
        near = get_close_matches(_SYNONYMS.get(kind, kind), _USUAL_KINDS, n=1, cutoff=0.82)
        if near:
            yield MISSPELLED_KIND(
                f"these limits apply only to readings of the kind {kind!r}",
                f"Did you mean {near[0]!r}?",
                file=file,
                key=f"storage.kinds.{kind}",
            )
