"""Compares the environments with published ranges and path losses. docs/design/validation.md has the sources.

Run `python -m bench.validation_range`. A positive error is optimistic: the model loses too little.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import log10
from statistics import mean
from typing import NamedTuple

from underlay.radio.environments import Environment, PathLoss, distance_at_m, path_loss_in

AIM_DB = 10
LORA_DB = 14 + 137
GATEWAY_DB = 14 + 142.5
HALOW_DB = 21 + 105
Points = Sequence[tuple[float, float]]
"""Distances in metres, each with its path loss in dB."""


class Site(NamedTuple):
    environment: Environment
    name: str
    heights: str = "1.5*, 1.5*"
    """Of the lower and the higher antenna, in metres. A star marks an assumption."""
    mhz: float = 868
    informed_model: bool = False


def fitted(at_m: float, loss_db: float, exponent: float, *distances_m: float) -> Points:
    """Points of a published log-distance fit."""
    return [(metres, loss_db + 10 * exponent * log10(metres / at_m)) for metres in distances_m]


FOREST = Site("woodland", "Review, [10]", "1.5, 1.5", informed_model=True)
VINEYARD_DBM = [(40, -56), (65, -63), (90, -71), (160, -81), (160, -62), (240, -77), (330, -67), (340, -83)]
SIEGEN = [(8, 79.5), (10, 74.0), (18, 92.5), (23, 91.1), (37, 104.0), (40, 112.7)]
TMB = [(metres, db + 5.25 * 0.1467 * metres) for metres, db in fitted(1, 54.12, 2.06067, 5, 10, 20)]
LOSSES: list[tuple[Site, Points]] = [
    (Site("rural", "Vineyard", "1.5*, 3*"), [(metres, 14 - dbm) for metres, dbm in VINEYARD_DBM]),
    (FOREST, fitted(1, 95.5, 2.0, 100, 300, 700)),
    (Site("urban", "Bonn", "2, 23"), fitted(1000, 132.48, 1.6, 500, 1500, 5000)),
    (Site("urban", "Dortmund", "1.5*, 30*"), fitted(1000, 132.25, 2.65, 500, 1500, 5000)),
    (Site("urban", "Oulu", "2*, 24*"), fitted(1000, 128.95, 2.32, 500, 1500, 5000)),
    (Site("urban", "Ghent"), fitted(1, 74.85, 2.75, 100, 300, 700)),
    (Site("indoor", "Siegen", informed_model=True), SIEGEN),
    (Site("indoor", "TMB, Wi-Fi at 5 GHz", mhz=5180), TMB),
]
RANGES: list[tuple[Site, float, float]] = [
    (Site("open", "Oulu, over water", "2*, 24*"), 30_000, GATEWAY_DB),
    (Site("open", "HaLow dongles", mhz=915), 814, HALOW_DB),
    (Site("rural", "Review, [15]", "3, 70"), 47_000, GATEWAY_DB),
    (Site("rural", "Review, [16]", mhz=915), 1600, LORA_DB),
    (FOREST, 710, 20 + 137),
    (Site("woodland", "Review, [27]", mhz=915, informed_model=True), 250, LORA_DB),
    (Site("woodland", "Review, [29]", "2, 2.5", informed_model=True), 1750, LORA_DB),
    (Site("woodland", "Review, [30]", "1, 1", informed_model=True), 230, LORA_DB),
    (Site("woodland", "Review, [30], by a lake", "1, 1", informed_model=True), 1000, LORA_DB),
    (Site("woodland", "Review, [31]", informed_model=True), 90, LORA_DB),
    (Site("urban", "Oulu", "2*, 24*"), 15_000, GATEWAY_DB),
    (Site("urban", "Beirut", "1.5*, 30*"), 8000, GATEWAY_DB),
    (Site("urban", "Ferreira", mhz=915), 200, LORA_DB),
]
"""The measured range in metres, and the link budget in dB."""


def range_rows() -> Iterator[str]:
    for site, range_m, budget_db in RANGES:
        path = _path(site)
        predicted_m = float(f"{distance_at_m(path, budget_db):.2g}")
        yield _row(site, [f"{range_m:,}", f"{predicted_m:,.0f}"], budget_db - path.loss_db(range_m))


def loss_rows() -> Iterator[str]:
    for site, points in LOSSES:
        measured_db = round(mean(loss_db for _, loss_db in points))
        predicted_db = round(mean(_path(site).loss_db(metres) for metres, _ in points))
        distances = f"{points[0][0]:,}–{points[-1][0]:,}"
        yield _row(site, [distances, str(measured_db), str(predicted_db)], measured_db - predicted_db)


def _path(site: Site) -> PathLoss:
    low_m, high_m = map(float, site.heights.replace("*", "").split(","))
    return path_loss_in(site.environment, site.mhz, low_m, high_m)


def _row(site: Site, figures: list[str], error_db: float) -> str:
    error = f"{round(error_db):+}"
    if abs(round(error_db)) > AIM_DB:
        error = f"**{error}**"
    use = "informed" if site.informed_model else "held out"
    heights = "–" if site.environment == "indoor" else site.heights.replace("*", "†")
    return "| " + " | ".join([f"`{site.environment}`", site.name, use, heights, *figures, error]) + " |"


if __name__ == "__main__":
    print(*range_rows(), "", *loss_rows(), sep="\n")
