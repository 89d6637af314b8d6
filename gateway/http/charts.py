"""Reads the points for a chart of one series, at a cost that does not grow with the series' length."""

from __future__ import annotations

import asyncio
from itertools import pairwise
from math import isfinite

from msgspec.structs import replace

from edge.observation import Observation
from gateway.http.answers import Chart
from gateway.http.node_client import NodeClient
from gateway.messages import Page, TimeRange
from gateway.queries import PAGE_MAX
from gateway.readings import decode_reading, is_unclear

PAGES_MAX = 6
"""A range that needs more pages is sampled. A page holds about 300 small readings."""
SAMPLES = 240
_CONCURRENT_READS = 16


async def read_chart(node: NodeClient, wanted: TimeRange) -> Chart:
    """Return all numeric readings of a short range, or the first of each of `SAMPLES` equal intervals."""
    found: list[Observation] = []
    after = b""
    for _ in range(PAGES_MAX):
        page: Page = await node.ask(replace(wanted, limit=PAGE_MAX, after=after))
        found += page.observations
        after = page.next
        if not after:
            return Chart(_points(found), sampled=False)
    if not _points(found):  # do not fetch hundreds of photographs
        return Chart([], sampled=True)
    first_s = found[0].t_event
    ends = [first_s + (wanted.until_s - first_s) * n / SAMPLES for n in range(SAMPLES + 1)]
    ranges = [
        replace(wanted, since_s=since_s, until_s=until_s, limit=1) for since_s, until_s in pairwise(ends)
    ]
    pages: list[Page] = []
    for start in range(0, SAMPLES, _CONCURRENT_READS):
        pages += await asyncio.gather(*map(node.ask, ranges[start : start + _CONCURRENT_READS]))
    return Chart(_points([each for page in pages for each in page.observations]), sampled=True)


def _points(observations: list[Observation]) -> list[tuple[float, float]]:
    return [(each.t_event, value) for each in observations if (value := _number(each)) is not None]


def _number(observation: Observation) -> float | None:
    value = decode_reading(observation.kind, observation.payload)
    if isinstance(value, dict) and not is_unclear(observation.kind, value):
        value = value.get("value", next(iter(value.values())))
    return float(value) if isinstance(value, int | float) and isfinite(value) else None
