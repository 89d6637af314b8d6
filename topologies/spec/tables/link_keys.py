"""The keys of a spec's link tables, generated from their declarations on `underlay.links.link.LinkSpec`."""

from math import inf
from typing import TYPE_CHECKING, Annotated, Any, get_type_hints

import msgspec
from msgspec import Meta

from topologies.spec.values import Globs, Kbps, Seconds, Table
from underlay.links.link import LINK_KEYS, LOSS_KEYS, LinkSpec

_TYPES = get_type_hints(LinkSpec)
_RELEASED_TYPES = {
    "rate_kbps": Kbps,
    "delay_ms": Seconds,
    "jitter_ms": Seconds,
    "burst_frames": Annotated[float, Meta(ge=1)],
    "queue_bytes": Annotated[int, Meta(ge=1)],
}
"""The types of the keys in the released schema, whose bounds must not be tightened.

Except for the rate, these bounds are wider than the valid ranges. `LinkSpec` enforces the valid ranges, and
the keys' descriptions state them. A new key needs no entry.
"""


class LinkValues(Table, frozen=True, kw_only=True):
    """Base of the tables that have link keys. None keeps the value that the link has otherwise."""

    def given(self) -> dict[str, Any]:
        """The link keys that the table sets."""
        values: dict[str, Any] = {}
        for name in LINK_KEYS:
            value = getattr(self, name, None)
            if value is not None:
                values[name] = value
        return values


def _field(name: str) -> tuple[str, Any, None]:
    """The name, the type and the default of a link key's field, as `msgspec.defstruct` takes them."""
    key = LINK_KEYS[name]
    number_type = _TYPES[name]
    lower_bound = "gt" if key.above_low else "ge"
    bounds: dict[str, Any] = {lower_bound: _int_if_whole(key.low)}
    if key.high < inf:
        bounds["le"] = _int_if_whole(key.high)
    kind: Any = _RELEASED_TYPES.get(name) or Annotated[number_type, Meta(**bounds)]
    about = key.meaning
    if not key.above_low:
        about += f" From {key.low:,.15g} to {key.high:,.15g}."
    return name, Annotated[kind | None, Meta(description=about)], None


def _int_if_whole(bound: float) -> float:
    """Make a whole bound an int, because the released schema writes 1 and not 1.0."""
    return int(bound) if bound == int(bound) else bound


# A type checker cannot follow generated fields, so code reads them with `given`.
if TYPE_CHECKING:
    AllKeys = LinkValues
    DirectionKeys = LinkValues
    LossKeys = LinkValues
else:
    DirectionKeys = msgspec.defstruct(
        "DirectionKeys",
        [_field(name) for name, key in LINK_KEYS.items() if not key.symmetric],
        bases=(LinkValues,),
        kw_only=True,
    )
    AllKeys = msgspec.defstruct("AllKeys", map(_field, LINK_KEYS), bases=(LinkValues,), kw_only=True)
    LossKeys = msgspec.defstruct("LossKeys", map(_field, LOSS_KEYS), bases=(LinkValues,), kw_only=True)


class CommonLossSettings(LossKeys, frozen=True, kw_only=True):
    """The loss of each sender that all its receivers share. It is a part of each direction's `loss_ratio`."""


class PairLossSettings(LossKeys, frozen=True, kw_only=True):
    """The loss from some members of a channel to others. Later tables override earlier ones."""

    sender: Globs
    """The sending devices, as names or patterns."""
    receiver: Globs
    """The receiving devices, as names or patterns."""
