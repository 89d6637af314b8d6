"""The base classes for defining a kind of fault. `kinds` has the kinds, and `catalogue` collects them.

A *verb* is a fault, or an action that ends one. Its class is the only place that defines it. The spec's
tables, `birdhouse fault`, the HTTP body, the schema, `list faults` and the sentences of reports all follow
from:

- its base class, which says what it hits: a device or a link;
- the first paragraph of its docstring, which users read in `list faults`;
- its fields with a `Key`, which are its parameters;
- the class variables and methods of `Fault`, which give its effects, its end and its wording.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING, ClassVar, NamedTuple

import msgspec

if TYPE_CHECKING:
    from underlay.network import Network

Pair = tuple[str, str]
"""A directed hop: source, target."""
Effect = tuple[str, ...]
"""A condition that a fault causes, such as `("cut", "cam1", "hub")`. See `state`."""


class Key(NamedTuple):
    """An annotation that makes a field a parameter that users set. The field is a number or a `str`.

    Parameters with the same name must have the same `Key` in all kinds.
    """

    meaning: str
    bounds: msgspec.Meta = msgspec.Meta()
    required_like: str = ""
    """An example value for the error's hint. Setting it makes the key required."""
    names_device: bool = False
    """Whether the value is a device's name or role, which the network must have."""


class Fault(msgspec.Struct, frozen=True, tag_field="fault"):
    """Base class of all verbs."""

    takes: ClassVar[str] = ""
    """The key with which users name its target: `device`, `between`, `groups`, or none."""
    clause: ClassVar[str] = ""
    """How a report describes the fault, such as "{} was down".

    `{}` stands for the `subject`. The only other placeholder allowed is `{service}`.
    """
    ended_by: ClassVar[str] = ""
    """The kind of verb that ends this fault, such as "restart".

    That verb's fields must be the first fields of this class.
    """
    graded: ClassVar[bool] = False
    """Whether the fault has a degree, like slow-disk. The same kind with default parameters then ends it."""
    cuts: ClassVar[bool] = False
    """Whether the fault cuts its `hops`. If so, `ended_by` is required.

    Both fabrics then apply the cut, and `birdhouse why` reports it as a cause.
    """
    no_effect: ClassVar[str] = "no such fault is in force"
    """The reason that the warning gives if the verb changes nothing."""

    @property
    def kind(self) -> str:
        return str(self.__struct_config__.tag)

    @property
    def devices(self) -> tuple[str, ...]:
        """The devices that the verb names."""
        return ()

    @property
    def subject(self) -> str:
        """Its target as reports name it. Verbs with the same target have the same subject."""
        return " ".join(self.devices)

    @property
    def parameters(self) -> list[str]:
        """The values of its parameters, as words."""
        # The fields that name devices come first, and the parameters follow.
        parameter_fields = self.__struct_fields__[len(self.devices) :]
        words = []
        for name in parameter_fields:
            value = getattr(self, name)
            if isinstance(value, int | float):
                words.append(f"{name}={value:g}")
            elif value not in ("", ()):
                words.append(str(value))
        return words

    @property
    def is_neutral(self) -> bool:
        """For a graded verb: whether it asks for the normal state, and so ends the faults of its kind."""
        with_defaults = type(self)(*self.devices)
        return self == with_defaults

    def hops(self, network: "Network | None") -> list[Pair]:
        """The hops that the verb affects directly. A crash, which affects only a device, has none.

        Without a `network`, only the hops that the verb itself names are returned.
        """
        return []

    def effects(self, network: "Network | None") -> list[Effect]:
        """The effects that a fault causes while it lasts, or that an ending verb removes."""
        if self.cuts:
            hops = self.hops(network)
            if network is not None and self.takes == "device":  # the other targets are checked beforehand
                neighbours = network.neighbours()
                hops = [(a, b) for a, b in hops if b in neighbours.get(a, ())]
            return [("cut", *hop) for hop in hops]
        return [(self.kind, *sorted(self.devices))]

    @classmethod
    def check_keys(cls, given: Collection[str]) -> None:
        """Raise InputError if the keys that a user gave do not go together."""


class DeviceFault(Fault, frozen=True):
    """A verb for one device."""

    takes = "device"
    device: str

    @property
    def devices(self) -> tuple[str, ...]:
        return (self.device,)


class LinkFault(Fault, frozen=True):
    """A verb for both directions between two neighbours."""

    takes = "between"
    a: str
    b: str

    @property
    def devices(self) -> tuple[str, ...]:
        return self.a, self.b

    @property
    def subject(self) -> str:
        return " – ".join(sorted(self.devices))

    def hops(self, network: "Network | None") -> list[Pair]:
        return [(self.a, self.b), (self.b, self.a)]
