"""Estimates delivery in thousands of network states from runs of a few.

A simple rule predicts every state. Runs of states sampled in proportion to their time then measure the
rule's error. This is the difference estimator (Särndal, Swensson and Wretman, *Model Assisted Survey
Sampling*, §6.3): a poor rule widens the interval, but does not bias the mean.
"""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np

from topologies.build.topology import Topology
from topologies.longterm.weather import Floats


class Predictor:
    """The rule: a source needs a path to a sink, and delivers no more than without any one failed device."""

    def __init__(
        self, topology: Topology, healthy: Mapping[str, float], without: Mapping[str, Mapping[str, float]]
    ) -> None:
        """`healthy` has each source's observations on time, and `without` the same by failed device."""
        self._sinks, self._healthy, self._without = topology.sinks, healthy, without
        self._neighbours: dict[str, list[str]] = {name: [] for name in topology.roles}
        for a, b in topology.network.edges():
            self._neighbours[a].append(b)
            self._neighbours[b].append(a)

    def delivered(self, down: tuple[str, ...]) -> float:
        reached = [sink for sink in self._sinks if sink not in down]
        closed = {*down, *reached}
        for device in reached:
            for neighbour in self._neighbours[device]:
                if neighbour not in closed:
                    closed.add(neighbour)
                    reached.append(neighbour)
        parts = [self._healthy.get(device, 0.0) for device in reached]
        for failed in down:
            if (left := self._without.get(failed)) is not None:
                parts = [
                    min(part, left.get(device, 0.0)) for part, device in zip(parts, reached, strict=True)
                ]
        return sum(parts)


def draw_states(shares: Floats, runs: int, rng: np.random.Generator) -> list[int]:
    """Draw states by their shares of the time. A long state runs repeatedly, which evens out packet loss."""
    return rng.choice(len(shares), runs, p=shares / shares.sum()).tolist() if shares.any() else []


def corrected(
    predicted: Floats, shares: Floats, drawn: list[int], measured: list[float]
) -> tuple[Floats, float]:
    """Delivery by state, and the 95 % margin of its mean over time. A state without a share is exact."""
    if not drawn:
        return predicted, 0.0
    errors = np.array(measured) - predicted[drawn]
    return predicted + errors.mean() * (shares > 0), float(shares.sum()) * margin(errors)


def margin(values: Floats) -> float:
    """Half the width of Student's 95 % interval for the mean of five or more values.

    The quantile is the series of Abramowitz and Stegun, 26.7.5.

    >>> round(margin(np.array([1.0, 2.0, 3.0, 4.0, 5.0])), 2)
    1.96
    """
    degrees = len(values) - 1
    quantile = sum(term / degrees**n for n, term in enumerate((1.96, 2.372, 2.823, 2.556, 1.59)))
    return float(quantile * values.std(ddof=1) / len(values) ** 0.5)
