"""Simulates one sleeping camera, with a built-in architecture or a user's protocol."""

import birdhouse
from edge.observation import Observation, ObservationId, Observed
from underlay.tracing.trace import read_written

RETRYING = """
from birdhouse import Dissemination, Message, Observation, ObservationId

class Data(Message):
    observation: Observation

class Ack(Message):
    id: ObservationId

class Retrying(Dissemination):
    def on_start(self, ctx):
        self.pending = {}
        ctx.set_timer("tick", 20)

    def on_observation(self, ctx, observation):
        self.pending[observation.id] = observation
        ctx.set_timer(observation.id, 0)

    def on_timer(self, ctx, key):
        if key != "tick":
            ctx.send(ctx.sinks[0], Data(self.pending[key]))
        ctx.set_timer(key, 20 if key == "tick" else 1)

    def on_message(self, ctx, sender, message):
        if isinstance(message, Ack):
            ctx.cancel_timer(message.id)
        else:
            ctx.deliver(message.observation)
            ctx.send(sender, Ack(message.observation.id))
"""
DECLARING = """
from birdhouse import Dissemination, Message, Observation

class Data(Message):
    observation: Observation

class Ack(Message):
    pass

class Declaring(Dissemination):
    def on_start(self, ctx):
        self.queue = []

    def on_wake(self, ctx):
        ctx.set_backlog(len(self.queue))
        if self.queue:
            ctx.send(ctx.sinks[0], Data(self.queue[0]))

    def on_observation(self, ctx, observation):
        self.queue.append(observation)
        ctx.set_backlog(len(self.queue))
        if len(self.queue) == 1:
            self.on_wake(ctx)

    def on_message(self, ctx, sender, message):
        if isinstance(message, Ack):
            self.queue.pop(0)
            self.on_wake(ctx)
        else:
            ctx.deliver(message.observation)
            ctx.send(sender, Ack())
"""
PROTOCOLS = {"retrying": RETRYING, "declaring": DECLARING}
RELIABLE = ["star", "caching", "gossip", *PROTOCOLS]
HOUR = {
    "duration_s": 3600 + 900,
    "warmup_s": 0,
    "deadline_s": 900,
    "network": {"shape": "star", "birdhouses": 1, "sink_at": ["hub"]},
    "links": {"radio": {"profile": "wifi-good", "loss_ratio": 0}},
    "sensor": [{"kind": "temperature", "period_s": 100}],
    "device": [{"devices": "cam*", "sleep": True}],
}


def simulate(folder, architecture, sleep=True, **keys):
    """Returns the summary, and a function that lists the records of one kind."""
    if architecture in PROTOCOLS:
        (file := folder / f"{architecture}.py").write_text(PROTOCOLS[architecture])
        architecture = str(file)
    spec = HOUR | {"architectures": [architecture], "device": [{"devices": "cam*", "sleep": sleep}]} | keys
    run = birdhouse.run(spec, fabric="simulation", out=folder / "run", report=False)
    records = list(read_written(run.folder / "trace.jsonl"))
    return run.summary, lambda event: [record for record in records if record["event"] == event]


def reading(number, size_bytes=10):
    payload = bytes(position % 251 for position in range(size_bytes))
    return Observed(Observation(ObservationId("cam", number), "motion", 0.0, 0.0, payload))


def held_ids(device):
    """What the node of a `ScriptedContext` reports to be in its memory."""
    return sorted(id_ for holding in device.node.in_memory() for id_ in holding.contents)
