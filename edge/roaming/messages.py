"""The messages of roaming. They are datagrams that are repeated periodically, and never acknowledged."""

from typing import Literal, NamedTuple

from underlay.messages import Message, Protocol
from underlay.tracing.trace import Event

STATION = "station"
ACCESS_POINT = "access-point"
CONTROLLER = "roaming-controller"
PORTS = {STATION: 7080, ACCESS_POINT: 7081, CONTROLLER: 7082}

Cause = Literal["steered", "lost", "restart"]


class Beacon(Message, frozen=True, array_like=True, tag=1):
    """An access point's broadcast."""


class Probe(Message, frozen=True, array_like=True, tag=2):
    """A station's broadcast, which lets access points measure its signal."""

    serving: str
    association: int
    """Grows with every change of access point, and across restarts."""


class Heard(NamedTuple):
    """A station's latest probe, with its signal above the sensitivity."""

    station: str
    margin_db: float
    serving: str
    association: int


class Report(Message, frozen=True, array_like=True, tag=3):
    """From an access point to the controller."""

    heard: tuple[Heard, ...]


class Steer(Message, frozen=True, array_like=True, tag=4):
    """Tells a station to switch. The controller sends it to the new access point, which broadcasts it.

    It arrives only if the new path works, and does not need the old one.
    """

    station: str
    association: int
    """The association to end. A late or duplicate message names an old one and is ignored."""


PROTOCOL = Protocol("roaming", Beacon, Probe, Report, Steer)


class Leaving(Event, frozen=True, tag="leaving"):
    """A station gives up its access point. The next `associated` record ends the handover."""

    cause: Cause
    silent_s: float | None
    """How long the link has been silent already. None if it works until the new one does."""
