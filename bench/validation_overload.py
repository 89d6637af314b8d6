"""Checks the verdict "overloaded" against runs five times as long, on networks near saturation.

Run `python -m bench.validation_overload [FOLDER]`. Runs that FOLDER already has are not simulated again, so a
changed rule can be judged on the same traces.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np

import topologies
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.records.trace_data import TraceData

ARCHITECTURES = ("star", "caching", "gossip")
WARMUP_S, WINDOW_S, DEADLINE_S = 5, 40, 10
FACTOR = 5


def specs() -> Iterator[tuple[str, dict[str, Any]]]:
    """Ten networks, each at three loads around its capacity."""
    reading = {"kind": "temperature"}
    picture = {"kind": "photograph", "payload_bytes": 10_000}
    radio = {"profile": "802.15.4"}
    slow = radio | {"rate_kbps": 40}
    cable = {"profile": "ideal", "rate_kbps": 50, "delay_ms": 10, "shared": False}
    networks: dict[str, tuple[str, int, dict[str, Any], dict[str, Any], tuple[float, ...]]] = {
        "link": ("star", 1, cable, picture, (2.0, 1.75, 1.55)),
        "chain": ("line", 3, cable, picture, (6.0, 5.2, 4.6)),
        "lossy": ("line", 2, cable | {"loss_ratio": 0.05}, picture, (6.0, 4.5, 3.5)),
        "random": ("star", 1, cable, picture | {"trigger": "motion"}, (2.6, 2.0, 1.4)),
        "far": ("star", 2, cable | {"delay_ms": 300, "rate_kbps": 1.5}, reading, (1.0, 0.8, 0.6)),
        "cell": ("star", 4, radio, picture, (7.0, 5.0, 3.5)),
        "line": ("line", 5, slow, reading, (2.0, 1.5, 1.1)),
        "hidden": ("star", 5, slow | {"shared": True}, reading, (2.0, 1.4, 1.0)),
        "grid": ("grid", 5, slow | {"shared": True}, reading, (3.0, 2.0, 1.4)),
        "ring": ("ring", 6, slow, reading, (2.4, 1.7, 1.2)),
    }
    for name, (shape, birdhouses, links, sensor, periods_s) in networks.items():
        for period_s in periods_s:
            spec = {
                "network": {"shape": shape, "birdhouses": birdhouses, "relays": 0},
                "links": {"radio": links},
                "sensor": [sensor | {"period_s": period_s}],
            }
            yield f"{name}-{period_s:g}", spec


def analysis_of(spec: dict[str, Any], architecture: str, window_s: int, folder: Path) -> DeliveryAnalysis:
    out = folder / f"{architecture}-{window_s}"
    if not out.exists():
        times = {
            "warmup_s": WARMUP_S,
            "deadline_s": DEADLINE_S,
            "duration_s": WARMUP_S + window_s + DEADLINE_S,
        }
        topologies.run(spec | times, architecture, fabric="simulation", out=out, report=False)
    return DeliveryAnalysis(TraceData.of(out))


def backlog_s(analysis: DeliveryAnalysis, start_s: float, end_s: float) -> float:
    """The mean number of observations that the sink lacks in a period, in seconds of the sensors' output."""
    manifest, pairs = analysis.trace.manifest, analysis.pairs
    arrived_s = pairs.arrived_s[:, pairs.subscribers.index(manifest.sink)]
    waits_s = np.clip(arrived_s, start_s, end_s) - np.clip(pairs.made_s, start_s, end_s)
    per_s = len(waits_s) / (manifest.stop_s - manifest.warmup_s)
    return float(waits_s.sum() / (end_s - start_s) / per_s)


def kept_growing(long: DeliveryAnalysis) -> bool:
    """Whether the backlog grew from the second fifth to the last, as under a load of at least 102 %."""
    early_s, late_s = WARMUP_S + WINDOW_S, WARMUP_S + (FACTOR - 1) * WINDOW_S
    growth_s = backlog_s(long, late_s, late_s + WINDOW_S) - backlog_s(long, early_s, early_s + WINDOW_S)
    return growth_s >= 0.02 * (late_s - early_s)


def main(folder: Path) -> None:
    counts: Counter[tuple[bool, bool]] = Counter()
    for name, spec in specs():
        for architecture in ARCHITECTURES:
            overloaded = bool(analysis_of(spec, architecture, WINDOW_S, folder / name).growing_backlog)
            grew = kept_growing(analysis_of(spec, architecture, FACTOR * WINDOW_S, folder / name))
            counts[overloaded, grew] += 1
            if overloaded != grew:
                print(f"{name}, {architecture}: {'missed' if grew else 'false alarm'}", flush=True)
    for overloaded, label in ((True, "overloaded"), (False, "not overloaded")):
        print(f"{label}: {counts[overloaded, True]} kept growing, {counts[overloaded, False]} did not")


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        main(Path(sys.argv[1] if len(sys.argv) > 1 else temporary))
