"""LoRaWAN's uplinks on both fabrics: every gateway in range receives, and duplicates are removed.

An end device's route names one gateway, but its frame has no addressee. Each gateway that receives the frame
forwards its own copy over its own backhaul. Choosing one copy on reception would be cheaper, but that copy
could still be lost on the backhaul. So a copy is dropped only at a device that another copy has already
reached, from where both would take the same route. That device plays the role of the network server.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from underlay.access.channel import ChannelModel
from underlay.access.contention import ContendedChannel
from underlay.access.station import Decided
from underlay.event_queue import EventQueue
from underlay.links.link import COLLIDED, CUT, LOST, QUEUE_FULL
from underlay.network import Channel
from underlay.tracing.trace import Event


class Uplink(Event, frozen=True, tag="uplink"):
    """Which gateways received a packet of a LoRaWAN end device.

    In a long run, `t` is the end of the usage interval. The uplink's own time is `ended_s`.
    """

    channel: str
    source: str
    ended_s: float
    """When its transmission ended."""
    received: tuple[str, ...]
    missed: tuple[str, ...]
    """The source's other gateways, including those that were down."""


class Gateways:
    """The gateways of one channel, with any kind of access."""

    def __init__(self, channel: Channel, model: ChannelModel | ContendedChannel, events: EventQueue) -> None:
        self._name = channel.name
        self._model = model
        self._events = events
        self._uplinks: list[Uplink] = []
        self.end_devices = frozenset(channel.end_devices)

    def is_uplink(self, sender: str, target: str) -> bool:
        return sender in self.end_devices and target not in self.end_devices

    def send(
        self, sender: str, target: str, passes: dict[str, bool], size_bytes: int, data: bool, decided: Decided
    ) -> None:
        """Transmit an uplink once.

        `passes` has each of the sender's gateways, with False if a fault cuts that gateway off.
        """
        model = self._model
        end_s = self._events.now

        def record(fates: dict[str, float]) -> None:
            if QUEUE_FULL not in fates.values():
                # A fate is an arrival time, or a negative code for the reason of a loss.
                received = tuple(gateway for gateway in passes if fates[gateway] >= 0.0)
                missed = tuple(gateway for gateway in passes if fates[gateway] < 0.0)
                ended_s = round(max(end_s, self._events.now), 6)
                self._uplinks.append(Uplink(self._name, sender, ended_s, received, missed))
            decided(fates)

        if isinstance(model, ContendedChannel):
            model.send(sender, target, size_bytes, data, record, list(passes))
            return
        fates = dict.fromkeys(passes, CUT)
        hearers = [gateway for gateway, is_open in passes.items() if is_open]
        if hearers or model.sends_unheard(sender):
            end_s = model.transmit(sender, end_s, size_bytes, data, target)
            if end_s < 0.0:  # A negative time is the reason why the packet was not sent.
                fates.update(dict.fromkeys(hearers or passes, end_s))
            else:
                for hearer in hearers:
                    fates[hearer] = model.hear(sender, hearer, end_s, size_bytes)
        record(fates)

    def explain_cuts(self, sender: str, missed: Mapping[str, float]) -> dict[str, float]:
        """The fates to record for the gateways that missed the sender's latest packet.

        A gateway that is down is not why an uplink was lost if it would have missed the uplink anyway: it was
        out of range, or shared the collision or the loss of the other gateways. It then gets that fate in
        place of CUT. So a cut beside another gateway's loss is a chance that the fault took away.
        """
        fates = dict(missed)
        was_sent = LOST in missed.values() or COLLIDED in missed.values()
        if was_sent and sender in self.end_devices:
            start_s = max(self._events.now, self._model.uncounted_until_s(sender))
            for gateway, fate in missed.items():
                if fate == CUT:
                    fates[gateway] = self._model.fate_without_cut(sender, gateway, start_s)
        return fates

    def take_uplinks(self, now_s: float) -> list[Uplink]:
        """Return the uplinks that have ended since the last call.

        Later uplinks are kept: a channel without collisions records them before they end.
        """
        ended = [uplink for uplink in self._uplinks if uplink.ended_s <= now_s]
        if ended:
            self._uplinks = [uplink for uplink in self._uplinks if uplink.ended_s > now_s]
        return ended


class Copies:
    """Where the copies of one uplink have been. `gateways` are those that received it."""

    __slots__ = ("_addressed", "_visited")

    def __init__(self, gateways: Iterable[str]) -> None:
        self._addressed = set(gateways)
        self._visited: set[str] = set()

    def first_at(self, device: str) -> bool:
        """Note that a copy arrives. Returns False for a duplicate."""
        first = device not in self._visited
        self._visited.add(device)
        return first

    def first_for(self, device: str) -> bool:
        """Note that a gateway is about to send a copy to `device`, and return whether it is the first.

        Only the first copy may be sent, because several would collide.
        """
        first = device not in self._addressed
        self._addressed.add(device)
        return first


def copies_of(fates: dict[str, float]) -> Copies | None:
    """Track the copies of an uplink. Returns None unless several gateways received it."""
    received = [gateway for gateway, arrival_s in fates.items() if arrival_s >= 0.0]
    return Copies(received) if len(received) > 1 else None
