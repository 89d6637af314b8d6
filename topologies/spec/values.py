"""The types that the tables of a spec share."""

from __future__ import annotations

from typing import Annotated

import msgspec

Seconds = Annotated[float, msgspec.Meta(ge=0, le=1e8)]
PositiveSeconds = Annotated[float, msgspec.Meta(gt=0, le=1e8)]
Factor = Annotated[float, msgspec.Meta(ge=1, le=1e6)]
Ratio = Annotated[float, msgspec.Meta(ge=0, le=1)]
Kbps = Annotated[float, msgspec.Meta(ge=1e-3, le=1e9)]
Globs = str | tuple[str, ...]
"""One or several device names, roles (`hub`, `cache`, `birdhouses`, ...) or patterns (`cam*`)."""


class Table(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Base of the spec's tables."""
