"""The options and variants of star, caching and gossip. `topologies.spec.options` registers them."""

from typing import Annotated, Any, Self

import msgspec

Positive = Annotated[float, msgspec.Meta(gt=0)]
PositiveInt = Annotated[int, msgspec.Meta(ge=1)]
Variants = dict[str, tuple[str, dict[str, Any]]]
"""The description and the options of further built-in variants, by name."""


class Options(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Base of all options."""

    def viewers_unserved(self) -> str:
        """Why the architecture cannot serve viewers. Empty if it can."""
        return "the protocol has no way to ask for an observation"

    def as_written(self) -> Self:
        """These options without the defaults that loading a spec has filled in."""
        return self

    def with_base_values(self) -> Self:
        """Fill in the unset options that have a fixed base value, which `schedule.json` records."""
        return self
