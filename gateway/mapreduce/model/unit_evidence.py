"""What trials have shown about a job's use of each unit, and what follows from it."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Literal

import msgspec

Verdict = Literal["fits", "doubt", "repeats"]
"""Whether code expects a table's conversion. `repeats` is a doubt that any `fits` removes."""


class UnitUse(msgspec.Struct, frozen=True):
    """What a job or query does with the values of one unit, as hashes that can be compared between units."""

    scales: tuple[int, ...] = ()
    """Hashes of how the results change with a value (`Treatment.scale`). Empty if they never change."""
    destinations: tuple[int, ...] = ()
    """Hashes of the keys or columns that the values reach, each combined with its `Treatment.role`."""
    interchangeable_at: tuple[int, ...] = ()
    """The keys whose result would be the same if one of these values had the origin of another unit."""
    varies: bool = False
    """Whether one series has several scales. The scales then say nothing about its unit."""
    needs_origin: bool = True
    """Whether an output for a true value depends on the record's device, time or labels."""
    quantities: tuple[int, ...] = ()
    """Hashes of the results for fixed physical quantities. Code that converts has the same for all units."""
    reached: tuple[int, ...] = ()
    """Hashes of the keys or columns that the values can affect."""
    unproven_at: tuple[int, ...] = ()
    """Those of `reached` at which the same quantity from another origin may give another result."""
    tried_operands: bool = False
    """Whether a task's trials included `Watch.operands`."""

    def __add__(self, other: UnitUse) -> UnitUse:
        return UnitUse(
            scales=self.scales + other.scales,
            destinations=self.destinations + other.destinations,
            interchangeable_at=self.interchangeable_at + other.interchangeable_at,
            varies=self.varies or other.varies,
            needs_origin=self.needs_origin or other.needs_origin,
            quantities=self.quantities + other.quantities,
            reached=self.reached + other.reached,
            unproven_at=self.unproven_at + other.unproven_at,
        )

    def clashes_with(self, other: UnitUse) -> bool:
        """Whether the two units are treated alike and combined."""
        if not set(self.destinations).isdisjoint(other.destinations):
            return True
        either_varies = self.varies or other.varies
        has_steady_scales = self.scales and other.scales and not either_varies
        # the job may choose a conversion by the reading's time
        if has_steady_scales and set(self.scales).isdisjoint(other.scales):
            return False
        return not set(self.interchangeable_at).isdisjoint(other.interchangeable_at)

    def is_in_doubt_with(self, other: UnitUse) -> bool:
        """Whether two convertible units are combined, and no trial shows that the code converts them."""
        if self.quantities and set(self.quantities) == set(other.quantities):
            return False
        return bool(set(self.unproven_at) & set(other.reached) or set(other.unproven_at) & set(self.reached))


def treats_alike(by_unit: Mapping[str, UnitUse], units: Sequence[str]) -> bool:
    """Whether the job's code treats these units alike, so that it is safe to convert them.

    False for code that selects a single unit, because it may rely on getting that unit.

    The scales prove nothing if a narrow filter rejects all trial values, or if each reading has its own
    weight. Then the units count as alike if the code ignores the origin of a value, because such code
    cannot be converting.
    """
    uses = [use for unit, use in by_unit.items() if unit in units]
    scales = [set(use.scales) for use in uses if use.scales]
    is_unclear = not scales or any(use.varies for use in uses)
    ignores_origin = not any(use.needs_origin for use in uses)
    if len(uses) > 1 and is_unclear and ignores_origin:
        return True
    return len(scales) > 1 and all(other == scales[0] for other in scales)


def may_convert_twice(verdicts: Collection[Verdict]) -> bool:
    """A factor that series of all units get, as from kWh to MWh, does not repeat a conversion."""
    return "doubt" in verdicts or ("repeats" in verdicts and "fits" not in verdicts)
