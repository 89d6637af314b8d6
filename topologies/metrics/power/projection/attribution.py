"""Divides measured usage among its causes.

Radios report their usage for blocks of time, and a block may hold a connection, three readings and a
photograph. Its usage is divided among them in proportion to their unit costs. Each cause's share of all
blocks then gives a better unit cost, and so on (expectation maximisation for sums of Poisson variables).

Unlike least squares, this never gives a negative cost, and the shares always add up to the measurement.
Causes that always occur together keep the proportion of their calculated costs.

A *cause* is an activity that uses energy, such as sending photographs (`causes`).
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

Floats = NDArray[np.float64]

_ROUNDS = 60
_UNEXPLAINED_RATIO_MIN = 0.02
"""Keeps the initial costs above zero. Each round multiplies them, so a zero would never change."""


def unit_costs(units: Floats, usage: Floats, calculated: Floats) -> Floats:
    """Estimate the usage per unit of each cause. A cause that never occurred keeps its calculated cost.

    The shapes are (blocks, causes), (blocks, counters) and, like the result, (causes, counters).

    >>> units, usage = np.array([[1.0, 0, 0], [1, 2, 0]]), np.array([[3.0], [23]])
    >>> unit_costs(units, usage, np.full((3, 1), 7.0)).round(3).ravel().tolist()
    [3.0, 10.0, 7.0]
    """
    occurred = units.any(axis=0)
    units = units[:, occurred]
    totals = units.sum(axis=0)
    measured = usage.sum(axis=0)
    # Start from the calculated costs, and give each cause an equal part of the usage that they leave over.
    unexplained = np.maximum(measured - totals @ calculated[occurred], _UNEXPLAINED_RATIO_MIN * measured)
    costs = calculated[occurred] + np.outer(1 / totals, unexplained / len(totals))
    shares = (units / totals).T
    for _ in range(_ROUNDS):
        # Scale each cost by the ratio of measured to predicted usage in the blocks where its cause occurred.
        predicted = units @ costs + 1e-30  # never zero
        before = costs.tobytes()
        costs *= shares @ (usage / predicted)
        if costs.tobytes() == before:  # Further rounds would change nothing.
            break
    all_costs = calculated.copy()
    all_costs[occurred] = costs
    return all_costs
