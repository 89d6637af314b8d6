"""The protocol of `validation_grenoble`: the devices broadcast in turn, so that no frames collide."""

from birdhouse import DeviceContext, Dissemination, Message, Observation

PERIOD_S = 120.0
SLOT_S = 0.1


class Beacon(Message, frozen=True):
    pass


class Beacons(Dissemination):
    def on_start(self, ctx: DeviceContext) -> None:
        if ctx.role != "sink":
            ctx.set_timer("beacon", PERIOD_S / 2 + int(ctx.device) * SLOT_S)

    def on_timer(self, ctx: DeviceContext, key: object) -> None:
        ctx.broadcast(Beacon())
        ctx.set_timer(key, PERIOD_S)

    def on_observation(self, ctx: DeviceContext, observation: Observation) -> None:
        """Readings would disturb the beacons."""

    def on_message(self, ctx: DeviceContext, sender: str, message: Beacon) -> None:
        """The trace counts each receiver's losses."""
