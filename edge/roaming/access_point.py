"""An access point: it sends beacons, reports the stations that it hears, and passes on steering."""

from __future__ import annotations

from edge.roaming.messages import CONTROLLER, PROTOCOL, STATION, Beacon, Heard, Probe, Report, Steer
from edge.roaming.radio import TICK, Cells, Recent, radio_of
from underlay.messages import Message
from underlay.node import Address, Context, Node, Timer, address, device_of, in_range

_STATIONS_PER_REPORT = 32
"""With usual names, a report then fits one packet."""


class AccessPoint(Node):
    protocol = PROTOCOL

    def __init__(self, cells: Cells) -> None:
        self._cells = cells
        self._heard: Recent[str, Heard] = Recent(cells.missed_beacons)

    def on_start(self, ctx: Context) -> None:
        ctx.set_timer(TICK, self._cells.interval_s * ctx.rng.random())

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        peer = device_of(sender)
        if isinstance(message, Probe) and (peer, ctx.device) in self._cells.coverages:
            margin_db = self._cells.margin_db(peer, ctx.device, radio_of(ctx).run_time_s)
            self._heard.put(peer, Heard(peer, margin_db, message.serving, message.association))
        elif isinstance(message, Steer) and peer == self._cells.controller:
            ctx.send(in_range(STATION), message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self._cells.schedule_tick(ctx)
        ctx.send(in_range(STATION), Beacon())
        self._heard.tick()
        if self._cells.controller is not None:
            heard = tuple(self._heard.values.values())
            for first in range(0, len(heard), _STATIONS_PER_REPORT):
                report = Report(heard[first : first + _STATIONS_PER_REPORT])
                ctx.send(address(self._cells.controller, CONTROLLER), report)
