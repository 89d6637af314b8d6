"""Names the kind and the unit of a column's readings.

Usually the heading says both, as in `temperature (°C)`, and `headings` parses it. This module adds what one
heading cannot show: the schema, the kind that the user asks for, and the other headings of the table.
`at` is a column's index from 0.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from gateway import meaning
from gateway.tables.columns.headings import (
    heading_key,
    heading_of,
    kind_and_unit,
    platform_of,
)

if TYPE_CHECKING:
    from gateway.tables.schema import Column


class KindsAndUnits:
    """The kinds and units of one table. `known` has the columns that a partial schema lists.

    `unit_line` has the cells of the line of units below the header. It is empty if there is no such line.
    """

    def __init__(
        self, names: Sequence[str], known: Mapping[int, Column], stated_kind: str, unit_line: Sequence[str]
    ) -> None:
        self._names = names
        self._known = known
        self._stated_kind = stated_kind
        self._unit_line = unit_line
        self._platform = platform_of(names)

    def declared(self, at: int) -> tuple[str, str]:
        """A column's kind and unit according to the schema, or else its heading.

        The schema's unit is not used if the line of units has one for this column.
        """
        kind, _ = heading_of(self._names[at])
        _, unit = self._from_heading(at)
        column = self._known.get(at)
        if column:
            if column.role == "reading":
                kind = column.name or kind
            if not self._unit_line or not self._unit_line[at].strip():
                unit = column.unit or unit
        return kind, unit

    def kind_of(self, at: int) -> str:
        """The kind of a column.

        A nested field loses its path if that is a platform's prefix, or if it is the only field that ends in
        the stated kind.
        """
        kind, _ = self.declared(at)
        if self._platform and at not in self._known and kind != self._stated_kind:
            kind, _ = heading_of(self._names[at].removeprefix(self._platform.readings))
            return kind
        if self._stated_kind:
            ending_in_kind = [name for name in self._names if _innermost_kind(name) == self._stated_kind]
            if ending_in_kind == [self._names[at]]:
                return self._stated_kind
        if at not in self._known or not self._known[at].name:
            kind, _ = self._from_heading(at)
        return kind

    def unit_of(self, at: int) -> str:
        """The unit that a column's heading or the schema states or implies, or an empty string."""
        kind, unit = self.declared(at)
        return unit or self._unit_in_name(kind)

    def _from_heading(self, at: int) -> tuple[str, str]:
        """Like `kind_and_unit`. `Flow (MGD)` keeps the kind `flow` if a later `Flow (L/s)` would take it."""
        kind, unit = kind_and_unit(self._names[at])
        stem, text = heading_of(self._names[at])
        if len(text) > 1 and not unit:
            for other_kind, other_unit in map(kind_and_unit, self._names[at + 1 :]):
                if other_kind == stem and other_unit:
                    return stem, text
        return kind, unit

    def _unit_in_name(self, heading: str) -> str:
        """The unit of temperature that a heading implies, or "".

        `temp_f` is in °F, unless `temp_b` shows that the letters name probes.
        """
        key = heading_key(heading)
        unit = ""
        if key.startswith("temp") or len(key) > len("degc"):
            unit = meaning.temperature_unit(heading)
        if unit and f"{key[:-1]}b" not in map(heading_key, self._names):
            return unit
        return ""


def _innermost_kind(heading: str) -> str:
    """The kind of a nested field without its path: `temp` for `sensors.temp`."""
    kind, _ = heading_of(heading)
    return kind.split(".")[-1]


def are_units(cells: Sequence[str]) -> bool:
    """Whether the cells are several units of one quantity, such as Wh and kWh, whatever their heading."""
    units = dict.fromkeys(meaning.unit_name(cell) for cell in dict.fromkeys(cells) if cell.strip())
    are_single_letters = all(len(unit) <= 1 for unit in units)
    if len(units) < 2 or are_single_letters:
        return False
    base_units = set(map(meaning.base_unit, units))
    return len(base_units) == 1
