"""Turns the running totals of link and channel models into `LinkUsage` records, for both fabrics."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from operator import sub
from typing import NamedTuple

from msgspec import UNSET

from underlay.access.channel import ChannelBase
from underlay.links.link import LinkModel
from underlay.network import Network
from underlay.tracing.trace import LinkUsage


class _Totals(NamedTuple):
    """A sender's counters since the run began. A record has their growth since the last record.

    For example, totals of 10 frames and then of 14 give a record with `frames=4`.
    """

    frames: int = 0
    bytes_on_air: int = 0
    data_bytes: int = 0
    airtime_s: float = 0.0
    queue_dropped: int = 0
    lost: int = 0
    """Only on a link, like `cut`. A channel counts both for each hearer."""
    cut: int = 0

    def since(self, before: _Totals) -> _Totals:
        return _Totals._make(map(sub, self, before))


class LinkMeter:
    """Meters one direction of a link. `cut` is the total of packets dropped by faults."""

    __slots__ = ("_names", "_reported")

    def __init__(self, link: str, source: str, target: str, cut: int = 0) -> None:
        self._names = (link, source, target)
        self._reported = _Totals(cut=cut)

    def read(self, model: LinkModel, now_s: float, cut: int) -> LinkUsage | None:
        """The use since the last call; None if there was none."""
        model.settle(now_s)
        totals = _Totals(
            model.frames,
            model.bytes_on_air,
            model.data_bytes,
            model.airtime_s,
            model.queue_dropped,
            model.lost,
            cut,
        )
        peak = model.take_queue_peak_bytes() or UNSET
        if totals == self._reported and peak is UNSET:
            return None
        new = totals.since(self._reported)
        self._reported = totals
        airtime_s = round(new.airtime_s, 9)
        return LinkUsage(
            *self._names,
            frames=new.frames,
            bytes_on_air=new.bytes_on_air,
            data_bytes=new.data_bytes,
            airtime_s=airtime_s,
            received_s=airtime_s,
            lost=new.lost,
            queue_dropped=new.queue_dropped,
            cut=new.cut,
            queue_bytes_max=peak,
        )


class Listeners(NamedTuple):
    """How the members of a channel are metered."""

    selective: frozenset[str]
    """The members whose radio on this channel is not always on."""
    addressed: bool
    """Whether records have `addressed_bytes`."""
    bystanders: dict[str, tuple[str, ...]]
    """By sender: the devices that overhear its frames without being its neighbours."""


def listeners_of(network: Network) -> dict[str, Listeners]:
    """How each channel's members are metered, by the channel's name."""
    devices = {device.name: device for device in network.devices}
    listeners = {}
    for channel in network.channels:
        selective: list[str] = []
        addressed = False
        for name in channel.members:
            device = devices[name]
            radio = device.radio
            if device.power:
                for fitted in device.power.radios:
                    if fitted.radio.listen_window_s and channel.name in fitted.media:
                        radio = fitted.radio
                        addressed = True
            listens_part_time = radio is not None and radio.listen_ratio < 1.0
            if device.sleep or listens_part_time:
                selective.append(device.name)
        always_on = set(channel.members).difference(selective)
        bystanders = {
            sender: tuple(name for name in names if name in always_on)
            for sender, names in channel.bystanders_by_member().items()
        }
        listeners[channel.name] = Listeners(frozenset(selective), addressed, bystanders)
    return listeners


class ChannelMeter:
    """Meters one sender on a channel. `cuts` pairs each hearer with its total of drops by faults.

    A radio that is always on receives every frame in range. The `sleepers` receive only the frames that are
    addressed to them. Other frames fall into their idle time, whose energy `listen_ratio` already covers.

    The receive windows of a class A device are recorded with that device as both source and target.

    With `overheard`, receive time is recorded only for sleepers. The caller writes an `Overheard` record for
    the other hearers. Without it, `bystanders` get a record of the receive time too.
    """

    __slots__ = (
        "_addressed",
        "_bystanders",
        "_channel",
        "_missed",
        "_overheard",
        "_received_s",
        "_reported",
        "_sleepers",
        "_source",
    )

    def __init__(
        self,
        channel: str,
        source: str,
        cuts: Iterable[tuple[str, int]] = (),
        sleepers: Container[str] = (),
        *,
        overheard: bool = False,
        addressed: bool = False,
        bystanders: tuple[str, ...] = (),
    ) -> None:
        self._bystanders = bystanders
        self._addressed = addressed
        self._overheard = overheard
        self._sleepers = sleepers
        self._received_s: dict[str, float] = {}
        """By device, the receive time that records have so far. For a sleeper, it is that of the frames
        addressed to it. For the sender itself, it is that of its receive windows."""
        self._channel = channel
        self._source = source
        self._reported = _Totals()
        self._missed = {target: (0, cut) for target, cut in cuts}

    def read(self, model: ChannelBase, now_s: float, cuts: Iterable[tuple[str, int]]) -> Iterator[LinkUsage]:
        """Yield the sender's usage since the last call, then that of each hearer."""
        model.settle(now_s)
        channel, source = self._channel, self._source
        totals = _Totals(
            model.frames.get(source, 0),
            model.bytes_on_air.get(source, 0),
            model.data_bytes.get(source, 0),
            model.airtime_s.get(source, 0.0),
            model.queue_dropped.get(source, 0),
        )
        before = self._reported
        self._reported = totals
        new = totals.since(before)
        airtime_s = round(new.airtime_s, 9)
        peak = model.take_queue_peak_bytes(source) or UNSET
        addressed = model.addressed_bytes.pop(source, {}) if self._addressed else None
        addressed_data = model.addressed_data_bytes.pop(source, None) if addressed else None
        if totals != before or peak is not UNSET or addressed:
            yield LinkUsage(
                channel,
                source,
                "*",
                frames=new.frames,
                bytes_on_air=new.bytes_on_air,
                data_bytes=new.data_bytes,
                airtime_s=airtime_s,
                queue_dropped=new.queue_dropped,
                queue_bytes_max=peak,
                addressed_bytes=UNSET if addressed is None else addressed,
                addressed_data_bytes=addressed_data or UNSET,
            )
        windows_s = self._new_received_s(source, model.windows_s.get(source, 0.0))
        if windows_s:
            yield LinkUsage(channel, source, source, received_s=windows_s)
        for target, cut_total in cuts:
            lost_total = model.lost[source, target]
            lost_before, cut_before = self._missed.get(target, (0, 0))
            lost = lost_total - lost_before
            cut = cut_total - cut_before
            received_s = 0.0 if self._overheard else airtime_s
            if target in self._sleepers:
                received_s = self._new_received_s(target, model.addressed_s(source, target))
            if received_s or lost or cut:
                self._missed[target] = (lost_total, cut_total)
                yield LinkUsage(channel, source, target, received_s=received_s, lost=lost, cut=cut)
        if airtime_s:
            for bystander in self._bystanders:
                yield LinkUsage(channel, source, bystander, received_s=airtime_s)

    def _new_received_s(self, hearer: str, total_s: float) -> float:
        before_s = self._received_s.get(hearer, 0.0)
        if total_s == before_s:
            return 0.0
        self._received_s[hearer] = total_s
        return round(total_s - before_s, 9)
