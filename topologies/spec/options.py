"""The registry of architectures, with the options and the built-in variants of each.

The spec's tables, the schema, the ports and `birdhouse list architectures` all derive from it.
"""

from collections.abc import Callable, Mapping
from typing import Annotated, Any, TypeVar

import msgspec

from edge.observation import PAYLOAD_BYTES_MAX
from topologies.spec.architectures import Options, caching, gossip, star


class BuiltInVariant(msgspec.Struct, frozen=True):
    """An architecture with preset options. A spec can name it without defining it."""

    of: str
    about: str
    options: dict[str, Any] = {}


PLAIN = "plain"
"""Stands in for the architecture's name on a plain network."""
ARCHITECTURES: dict[str, type[Options]] = {}
"""The options of each architecture. The order decides the ports, so register new ones last."""
VARIANTS: dict[str, BuiltInVariant] = {}

_OptionsType = TypeVar("_OptionsType", bound=type[Options])


def architecture(
    name: str, about: str, variants: Mapping[str, tuple[str, dict[str, Any]]] | None = None
) -> Callable[[_OptionsType], _OptionsType]:
    """Register an architecture. The decorated class defines its options, which all need defaults.

    Args:
        name: names its module in `topologies.planning.architectures`, its table in a spec, and its node.
        about: its line in `birdhouse list architectures`.
        variants: the description and the options of further built-in variants, by name.
    """

    def register(options: _OptionsType) -> _OptionsType:
        ARCHITECTURES[name] = options
        VARIANTS[name] = BuiltInVariant(name, about)
        for variant, (description, changes) in (variants or {}).items():
            VARIANTS[variant] = BuiltInVariant(name, description, changes)
        return options

    return register


architecture("star", "MQTT to a broker on the hub", star.VARIANTS)(star.StarOptions)
architecture("caching", "CoAP, with a cache on every machine", caching.VARIANTS)(caching.CachingOptions)
architecture("gossip", "UDP between neighbours: tree, announcements, repair", gossip.VARIANTS)(
    gossip.GossipOptions
)


PLAIN_LORAWAN = "star-lorawan"


@architecture(
    "unconfirmed",
    "UDP: each observation is sent once, as in LoRaWAN",
    {PLAIN_LORAWAN: ("Plain LoRaWAN: a star without MQTT or TCP", {})},
)
class UnconfirmedOptions(Options, frozen=True):
    """UDP: one datagram to each subscriber, without acknowledgements. Lost packets are not resent."""

    spread_s: Annotated[float, msgspec.Meta(ge=0, le=86_400)] = 0.0
    """The longest random wait before sending. Without it, two sensors that collide do so in every period."""
    fixed_header: bool = True
    """With `false`, a LoRaWAN frame grows with the sequence number and the names of device and kind."""


OFFLOAD = "offload"
SENSOR = "sensor"
_WorkTime = Annotated[float, msgspec.Meta(ge=0, le=86_400)]


@architecture(OFFLOAD, "TCP to a worker, whose result finishes the observation")
class OffloadOptions(Options, frozen=True):
    """A worker processes each observation, and sends a result (docs/compare/offloading.md)."""

    at: str = "sink"
    """The worker: a device, `sensor` for each sensor itself, or a role, of which the nearest device works."""
    work_s: _WorkTime | dict[str, _WorkTime] = 0.0
    """The time for one observation, or a table of times by kind. A kind that it omits takes no time."""
    result_bytes: Annotated[int, msgspec.Meta(ge=1, le=PAYLOAD_BYTES_MAX)] = 100
    """The payload of a result. The default is an assumption."""
    result_to: str = SENSOR
    """The device at which the result finishes the observation. It is named as in `at`."""


def is_reserved(name: str) -> bool:
    """Whether no protocol may have this name. Users' protocols can be older than three built-in names."""
    return name in VARIANTS and name not in (PLAIN_LORAWAN, caching.STOCK, OFFLOAD)


QUEUE_OPTIONS = {"star": "queue_bytes", "caching": "log_bytes", "gossip": "memory_bytes"}
"""The option of each architecture that overrides `device.queue_bytes`."""
