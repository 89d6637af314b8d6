"""Rumour mongering: push with feedback and a counter (Demers et al., PODC 1987, table 1)."""

from functools import partial
from typing import cast

from birdhouse import Context, LinkSpec, Message, Node, Protocol, Simulation, plan_of


class Rumour(Message, frozen=True, array_like=True, tag=1):
    text: str


class Feedback(Message, frozen=True, array_like=True, tag=2):
    needed: bool


class Monger(Node):
    protocol = Protocol("rumour", Rumour, Feedback)

    def __init__(self, sites: list[str], k: int) -> None:
        self.sites, self.k = sites, k
        self.rumour: Message | None = None
        self.interest, self.sent, self.heard_in_round = k, 0, -1

    def on_start(self, ctx: Context) -> None:
        if ctx.device == self.sites[0]:
            self.learn(ctx, Rumour("the cat is out"))

    def on_message(self, ctx: Context, sender: str, message: Message) -> None:
        if isinstance(message, Feedback):
            self.interest = self.k if message.needed else self.interest - 1
            return
        if self.rumour is None:
            self.learn(ctx, message)
        ctx.send(sender, Feedback(needed=self.heard_in_round == int(ctx.now)))

    def on_timer(self, ctx: Context, timer: object) -> None:
        if self.rumour is not None and self.interest > 0:
            peer = next(site for site in ctx.rng.sample(self.sites, 2) if site != ctx.device)
            ctx.send(f"{peer}/rumour", self.rumour)
            self.sent += 1
            ctx.set_timer("round", 1.0)

    def learn(self, ctx: Context, rumour: Message) -> None:
        self.rumour, self.heard_in_round = rumour, int(ctx.now)
        ctx.set_timer("round", 1.0 - ctx.now % 1.0)  # rounds begin on the full second


def spread(count: int, k: int, seed: int) -> tuple[float, float]:
    """The share of the sites that never hear the rumour, and the rumours sent per site."""
    sites = [f"site{number}" for number in range(count)]
    devices = {site: {"rumour": partial(Monger, sites, k)} for site in sites} | {"switch": {}}
    links = [(site, "switch") for site in sites]
    world = Simulation.from_plan(plan_of(devices, links, link=LinkSpec(delay_ms=10), seed=seed))
    world.run_until(60.0)
    nodes = [cast("Monger", world.node(f"{site}/rumour")) for site in sites]
    return sum(node.rumour is None for node in nodes) / count, sum(node.sent for node in nodes) / count


if __name__ == "__main__":
    for k in (1, 2, 3):
        residue, traffic = spread(200, k, seed=1)
        print(f"k = {k}: {residue:.1%} never hear it, {traffic:.1f} messages a site")
