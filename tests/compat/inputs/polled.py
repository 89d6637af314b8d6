"""A user's protocol: each birdhouse offers its stored readings, and the sink asks for them."""

from birdhouse import Dissemination, Message, Observation, Options


class PolledOptions(Options, frozen=True):
    offer_period_s: float = 0.4


class Offer(Message, frozen=True):
    pass


class Poll(Message, frozen=True):
    pass


class Reading(Message, frozen=True):
    observation: Observation


class Polled(Dissemination):
    options: PolledOptions

    def on_start(self, ctx):
        ctx.set_timer("offer", ctx.rng.uniform(0, self.options.offer_period_s))

    def on_observation(self, ctx, observation):
        ctx.store.put(str(observation.id).encode(), observation.encode())
        self.on_timer(ctx, "offer")

    def on_timer(self, ctx, key):
        if list(ctx.store.scan()):
            ctx.send(ctx.sinks[0], Offer())
            ctx.set_timer(key, self.options.offer_period_s)

    def on_message(self, ctx, sender, message):
        match message:
            case Offer():
                ctx.send(sender, Poll())
            case Poll():
                ctx.cancel_timer("offer")
                for key in dict(ctx.store.scan()):
                    ctx.send(sender, Reading(Observation.decode(ctx.store.get(key))))
                    ctx.store.delete(key)
            case Reading():
                ctx.deliver(message.observation)
