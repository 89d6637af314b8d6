"""The table `[tcp]` (docs/compare/traffic.md)."""

from typing import Annotated

import msgspec

from topologies.spec.values import Table
from underlay.paths.tcp import SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN, WINDOW_BYTES_MAX, TcpConfig

_WINDOW_SEGMENTS_MAX = WINDOW_BYTES_MAX // SEGMENT_BYTES_MAX


class TcpSettings(Table, frozen=True, kw_only=True):
    """The segment size and window of all TCP connections between devices, including those of programs."""

    embedded: bool = True
    """Whether routes with small frames get the defaults of an embedded stack, instead of Linux's."""
    segment_bytes: Annotated[int, msgspec.Meta(ge=SEGMENT_BYTES_MIN, le=SEGMENT_BYTES_MAX)] | None = None
    """The payload of a full segment, on every route. Default: up to five frames if embedded, else 1,448."""
    window_segments: Annotated[int, msgspec.Meta(ge=1, le=_WINDOW_SEGMENTS_MAX)] | None = None
    """The receive window, on every route. Default: it follows the route if embedded, else no limit."""

    def config(self) -> TcpConfig:
        return TcpConfig(**msgspec.structs.asdict(self))
