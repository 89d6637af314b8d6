"""LoRaWAN class A on a channel with collisions: holds downlinks until a receive window opens.

A class A device listens only in two short windows after each of its own frames. A gateway therefore holds the
device's packets in a separate queue. After hearing an uplink, the gateway sends one frame in the first window
in which the gateway is idle and within its duty cycle. A broadcast never reaches a class A device.
A sleeper listens too, even if the duty cycle held its frame back until its program had gone to sleep.

This module decides when a downlink is due. `underlay.access.contention` transmits it and charges its airtime
to the duty cycle.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from underlay.access.air import Air, Transmission
from underlay.access.channel import ChannelBase
from underlay.access.station import Packet, Station
from underlay.event_queue import EventQueue
from underlay.links.link import ASLEEP, BARRED, LOST
from underlay.radio.receive_windows import Window, WindowRules
from underlay.radio.sleepers import Sleepers

_WindowTimes = list[tuple[float, Window]]
"""The receive windows that remain after an uplink, each with the time at which it opens or closes."""


class ClassADownlinks:
    """Opens the windows of one channel's class A devices, and offers them to the gateways.

    Args:
        channel: counts the time for which the devices listen.
        send: begins a frame of the oldest held packet, and returns whether the gateway could.
        decide: reports the fate of a dropped packet.
    """

    def __init__(
        self,
        channel: ChannelBase,
        windows: WindowRules,
        events: EventQueue,
        air: Air,
        *,
        send: Callable[[Station, deque[Packet], Window], bool],
        decide: Callable[[Station, Packet], None],
    ) -> None:
        self._channel = channel
        self._windows = windows
        self._events = events
        self._air = air
        self._send = send
        self._decide = decide
        self.sleepers = Sleepers()

    def on_uplink(self, device: Station, factor: int, heard_by: list[Station]) -> None:
        """Schedule the receive windows after an uplink. The device sends nothing until they have closed."""
        now_s = self._events.now
        windows = self._windows.after(factor)
        openings = [(now_s + window.delay_s, window) for window in windows]
        first_opening_s, _ = openings[0]
        device.answered = False
        for gateway in heard_by:
            self._drop_outdated(gateway, device.name)
            self._events.at(first_opening_s, self._on_window, (gateway, device), openings)
        # If a downlink can end the listening early, follow the windows one by one. Otherwise count both as
        # empty now.
        if heard_by and not self._windows.minimal:
            self._listen(device, [(now_s + window.closed_s, window) for window in windows])
        else:
            self._channel.count_listening(device.name, windows.listen_s)
            self._keep_busy(device, now_s + windows.rx2.closed_s)

    def on_downlink(self, device: Station, frame: Transmission) -> None:
        device.ready_s = max(device.ready_s, frame.end_s)  # It does not send while it receives.
        self.sleepers.listen(device.name, self._events, frame.end_s)
        if not self._windows.minimal and self._air.senses(device.name, frame):
            device.answered = True
            self._keep_busy(device, frame.end_s)

    def put_back(self, gateway: Station, packet: Packet) -> None:
        """Hold a packet's remaining fragments for the next window."""
        assert packet.target is not None
        gateway.held.setdefault(packet.target, deque()).appendleft(packet)

    def drop_unreachable(self, gateway: Station) -> None:
        """Drop the packets for the devices that a fault has cut off."""
        for target in [target for target in gateway.held if target not in gateway.reach]:
            for packet in gateway.held.pop(target):
                self._decide(gateway, packet)

    def broadcast_fate(self, device: str) -> float:
        """Why a class A device misses a broadcast."""
        return ASLEEP if device in self.sleepers.names else LOST

    def _listen(self, device: Station, closings: _WindowTimes) -> None:
        closed_s, _ = closings[0]
        self._events.at(closed_s, self._on_window_closed, device, closings)
        self._keep_busy(device, closed_s)

    def _on_window_closed(self, device: Station, closings: _WindowTimes) -> None:
        """Count the listening time of an empty window, and wait for the next window.

        If a downlink has begun, it counts as a received frame instead, and no further window opens.
        """
        if device.answered or not device.reach:
            return
        (_, window), *later = closings
        self._channel.count_listening(device.name, window.listen_s)
        if later:
            self._listen(device, later)

    def _keep_busy(self, device: Station, until_s: float) -> None:
        device.ready_s = max(device.ready_s, until_s)
        if device.name in self._channel.on_busy:
            self._channel.on_busy[device.name](self._events.now, until_s)

    def _drop_outdated(self, station: Station, device: str) -> None:
        """Drop packets queued before the device last woke, so that windows carry no outdated replies."""
        wakeup = self.sleepers.wakeups.get(device, 0)
        held_packets = station.held.get(device)
        while held_packets and held_packets[0].wakeup != wakeup:
            packet = held_packets.popleft()
            packet.missed = dict.fromkeys(packet.hearers, BARRED if packet.barred else ASLEEP)
            self._decide(station, packet)

    def _on_window(self, ends: tuple[Station, Station], openings: _WindowTimes) -> None:
        gateway, device = ends
        if device.answered:
            return
        (_, window), *later = openings
        held_packets = gateway.held.get(device.name)
        if held_packets and self._send(gateway, held_packets, window):
            return
        if later:
            next_opening_s, _ = later[0]
            self._events.at(next_opening_s, self._on_window, ends, later)
