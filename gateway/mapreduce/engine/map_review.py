"""Tells the coordinator whether map outputs are final, or their tasks must run again with another order.

The coordinator does not know the reason. It is a choice that depends on the whole input (`model.units`).
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import asdict

from gateway.mapreduce.engine.messages import DoConvertingMap, DoMap
from gateway.mapreduce.model.facts import Facts, must_repeat, unit_targets
from gateway.mapreduce.model.units import Targets


class MapReview:
    """The review of one job. It is not logged, because it comes out the same after a restart."""

    def __init__(self) -> None:
        self.targets: Targets = ()

    def update(self, job_name: str, of_maps: Iterable[Facts | None]) -> None:
        """Take the reports of all map tasks. Raises BadFile if they allow no valid result."""
        self.targets = unit_targets(job_name, of_maps)

    def accepts(self, of_map: Facts | None) -> bool:
        """Whether the output of a task with this report may be reduced."""
        return not must_repeat(of_map, self.targets)

    def amended(self, order: DoMap) -> DoMap:
        """Add what a task must do for its output to be accepted."""
        if not self.targets:
            return order
        return DoConvertingMap(**asdict(order), units=self.targets)


def targets_of(order: DoMap) -> Targets:
    """What `MapReview.amended` has added to an order."""
    return order.units if isinstance(order, DoConvertingMap) else ()
