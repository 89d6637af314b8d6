"""Tells the coordinator whether map outputs are final, or their tasks must run again with another order.

Neither it nor the worker knows the reason, a choice that depends on the whole input (`inputs.units`).
The coordinator uses `MapReview`, and the worker uses the functions below it.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import asdict, replace

from edge.sensors.datasets import SENSOR_UNITS
from gateway.mapreduce.compute.requests import MapRequest
from gateway.mapreduce.engine.messages import DoConvertingMap, DoMap
from gateway.mapreduce.facts import Facts, must_repeat, unit_targets
from gateway.mapreduce.inputs.units import Targets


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


def amended_request(request: MapRequest, order: DoMap) -> MapRequest:
    """Pass on to the task's process what `MapReview.amended` has added to its order."""
    if isinstance(order, DoConvertingMap):
        return replace(request, units=order.units)
    return request


def experiment_facts(facts: Facts | None) -> Facts | None:
    """Remove the unit report if it has only the known units of an experiment's built-in sensors.

    Stored runs would not replay with the report.
    """
    if facts is None or facts.units is None or facts.units.converted:
        return facts
    for kind in facts.units.kinds:
        if facts.units.stated_units_of(kind) not in ([], [SENSOR_UNITS.get(kind)]):
            return facts
    return replace(facts, units=None).or_none()
