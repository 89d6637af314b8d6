"""Finds the kinds whose stored units a job has mixed. A second run converts them, as for files."""

from __future__ import annotations

from gateway.mapreduce.columnar.grouping import is_vectorizable
from gateway.mapreduce.model.counters import UNIT_CHANGE
from gateway.mapreduce.model.job import JobSource, load, target_units, wanted_of
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.task_diagnostics import stated_units
from underlay.data.meaning import base_unit, names_a_unit


def unit_targets(source: JobSource, result: Result) -> dict[str, str]:
    """The unit for each such kind. A job with Python functions, or one that names the unit, is left alone."""
    job = load(source)
    wanted, targets = wanted_of(source, job), {}
    if target_units(source) or not is_vectorizable(job.does) or any(map(names_a_unit, wanted.columns)):
        return {}
    for kind, units in stated_units(result).items():
        base, *others = dict.fromkeys(map(base_unit, units))
        is_mixed = UNIT_CHANGE + kind in result.counters or "device" not in wanted.attributes
        if is_mixed and len(units) > 1 and not others:
            targets[kind] = base if base in units else min(units)
    return targets
