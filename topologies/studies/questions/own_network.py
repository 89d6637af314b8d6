"""Asks a question of another network: the user's spec, with the keys that the question brings."""

from __future__ import annotations

from collections.abc import Collection
from copy import deepcopy
from math import inf
from typing import Any

from topologies.spec.model import Spec

Raw = dict[str, Any]
"""A spec as TOML gives it."""

_FAULTS = ("fault", "random_fault", "cascade")
_INSTANTS = ("at_s", "from_s", "to_s")
_DURATIONS = ("for_s", "every_s", "delay_s", "mtbf_s", "mttr_s", "infancy_s", "wear_out_s")


def brought_keys(brings: Collection[str]) -> tuple[str, ...]:
    """A question about faults replaces all of the user's."""
    return tuple(dict.fromkeys([*brings, *(() if set(brings).isdisjoint(_FAULTS) else _FAULTS)]))


def transplanted(question: Raw, own: Raw, brings: Collection[str], relays: list[str]) -> Raw:
    """The user's spec with the question's keys.

    The question's `[[device]]` tables come after the user's. In its faults, `relay*` stands for the user's
    relays, whatever their names are.
    """
    raw = {key: value for key, value in own.items() if key not in (*brings, "expect", "question")}
    raw |= {key: deepcopy(question[key]) for key in brings if key in question}
    for table in (table for key in _FAULTS if key in brings for table in raw.get(key, ())):
        names = table.get("devices", [])
        names = [names] if isinstance(names, str) else names
        if "relay*" in names and (relays or len(names) > 1):
            table["devices"] = [each for name in names for each in (relays if name == "relay*" else [name])]
    if "device" in brings:
        raw["device"] = [*own.get("device", ()), *raw.get("device", ())]
    if "architectures" in question:
        raw.setdefault("architectures", question["architectures"])
    return raw


class Stretch:
    """Moves faults to the same shares of the user's run: of its warm-up, counted time and end."""

    def __init__(self, written_for: Spec, own: Spec) -> None:
        self._ours, self._theirs = ((0.0, *spec.counted_s, spec.duration_s) for spec in (written_for, own))
        self.factor = self._slope(1)

    def of(self, key: str, value: Any) -> Any:
        """The value of a spec's key. Only lists of faults change."""
        return [self._table(each) for each in value] if key in _FAULTS and isinstance(value, list) else value

    def _table(self, table: Raw) -> Raw:
        if "speedup" in table and table.get("to_s", inf) <= self._ours[1]:
            return table  # ageing before the counted time has nothing to do with the run's length
        unscaled = ("mtbf_s", "infancy_s", "wear_out_s") if "speedup" in table else ()
        new = table | {key: self._instant_s(table[key]) for key in _INSTANTS if key in table}
        new |= {key: table[key] * self.factor for key in _DURATIONS if key in table and key not in unscaled}
        if "speedup" in table:  # the same ageing must fit into the new span
            from_s, to_s = table.get("from_s", 0.0), table.get("to_s", self._ours[-1])
            new["speedup"] *= (to_s - from_s) / max(self._instant_s(to_s) - self._instant_s(from_s), 1e-3)
        return new

    def _slope(self, part: int) -> float:
        return (self._theirs[part + 1] - self._theirs[part]) / (self._ours[part + 1] - self._ours[part])

    def _instant_s(self, t_s: float) -> float:
        part = next((n for n in range(2) if t_s < self._ours[n + 1]), 2)
        return round(self._theirs[part] + (t_s - self._ours[part]) * self._slope(part), 3)
