"""Flooding: every device sends each new observation to its other neighbours, once."""

from birdhouse import DeviceContext, Dissemination, Message, Observation, ObservationId, Options


class FloodingOptions(Options, frozen=True):
    hops_max: int = 16  # an observation travels at most this far


class Flood(Message, frozen=True):
    observation: Observation
    hops: int


class Flooding(Dissemination):
    options: FloodingOptions

    def on_start(self, ctx: DeviceContext) -> None:
        self.seen: set[ObservationId] = set()

    def on_observation(self, ctx: DeviceContext, observation: Observation) -> None:
        self.on_message(ctx, ctx.device, Flood(observation, hops=0))

    def on_message(self, ctx: DeviceContext, sender: str, message: Flood) -> None:
        if message.observation.id in self.seen:
            return
        self.seen.add(message.observation.id)
        ctx.deliver(message.observation, message.hops)  # does nothing unless this device subscribes
        if message.hops < self.options.hops_max:
            for neighbour in ctx.neighbours:
                if neighbour != sender:
                    ctx.send(neighbour, Flood(message.observation, message.hops + 1))
