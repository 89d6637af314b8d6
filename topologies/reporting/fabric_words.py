"""How a page or a table names the fabric of its runs."""

from __future__ import annotations

from collections.abc import Iterable

from topologies.metrics.summary import Run


def dilation_words(runs: Iterable[Run]) -> str:
    """The factors, to follow the fabric's name. Empty if all ran in real time."""
    factors = [run.dilation for run in runs]
    least, most = min(factors), max(factors)
    if most == 1:
        return ""
    return f", dilation {most:g}" if least == most else f", dilation {least:g} to {most:g}"
