"""An independent computation of a summary's traffic, load and caches, for which no law or ledger vouches.

It uses plain loops over the run's JSON files and imports nothing from the product.
"""

from tests.topologies.metrics.reference import costs
from tests.topologies.metrics.reference.run import Run


def summary(folder):
    run = Run(folder)
    return {part: getattr(costs, part)(run) for part in ("traffic", "links", "load", "cache")}
