"""Decides which tables of a spec describe something that happens once, and not throughout a deployment."""

from __future__ import annotations

from math import inf

from topologies.spec.model import Spec
from topologies.spec.tables.faults import FaultKeys, FaultSettings, RandomFault
from topologies.spec.validation.fault_rules import causes_of, fault_tables


def one_off_tables(spec: Spec) -> tuple[str, ...]:
    """Return the keys of the tables that do not recur, such as `fault[0]` and `traffic[1]`."""
    start_s, stop_s = spec.counted_s
    tables = fault_tables(spec)
    recurs: dict[str, bool] = {}
    for key, cause in causes_of(tables).items():
        cause_recurs = cause is not None and recurs[cause]
        recurs[key] = _recurs(tables[key], stop_s, cause_recurs=cause_recurs)
    keys = [key for key in tables if not recurs[key]]
    for number, flow in enumerate(spec.traffic):
        if flow.stop_s is None:
            continue
        # A flow that fills the measurement window is background load, whenever it stops.
        if flow.start_s > start_s or flow.stop_s < stop_s:
            keys.append(f"traffic[{number}]")
    return tuple(keys)


def _recurs(table: FaultKeys, stop_s: float, *, cause_recurs: bool) -> bool:
    """Whether the table would still cause faults after the measurement window."""
    if isinstance(table, RandomFault):
        return table.to_s is None or table.to_s >= stop_s
    if not isinstance(table, FaultSettings):
        return True
    if table.recurring is not None:
        return table.recurring
    end_s = table.to_s or inf
    if table.times == 1 or end_s < stop_s:
        return False
    if table.every_s:
        # It recurs if its repetitions reach the end of the window.
        first_s = table.at_s or 0.0
        repetitions = table.times or inf
        return first_s + repetitions * table.every_s >= stop_s
    if table.when:
        return table.times is not None
    return cause_recurs
