"""How long after its planned time a fault takes effect on Mininet. The target is 20 ms. Needs root.

A device receives a datagram every millisecond. A fault has taken effect with the last datagram before a
silence, the first duplicate, or the first one read by a wrong clock. Idle devices fill the network.
"""

from __future__ import annotations

import argparse
import sys
from itertools import pairwise
from math import inf
from statistics import median

from bench.devices import Ping, Seen, Server, trace_of
from underlay import faults
from underlay.links.link import LinkSpec
from underlay.messages import Message
from underlay.node import Address, Context, Timer
from underlay.simulation.scenario import plan_of
from underlay.tracing.trace import Record

TARGET_MS = 20.0
EVERY_S, LASTS_S, SILENCE_S = 0.8, 0.3, 0.15
FAULTS: tuple[faults.AnyFault, ...] = (
    faults.Crash("b"),
    faults.EmptyBattery("b"),
    faults.Pause("b"),
    faults.StopService("b", "nodes"),
    faults.SkewClock("b", 60.0),
    faults.LinkDown("a", "b"),
    faults.Partition((("b",),)),
    faults.Degrade("a", "b", {"loss_ratio": 1.0}),
    faults.DuplicateFrames("a", "b", 1.0),
    faults.ReorderFrames("a", "b", 1.0, 1e3 * LASTS_S),
    faults.CorruptFrames("a", "b", 1.0),
    faults.SlowDevice("b", 0.001),
)


class Sender(Server):
    def on_start(self, ctx: Context) -> None:
        ctx.set_timer(1, 0.0)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        assert isinstance(timer, int)
        ctx.send("b/node", Ping(timer))
        ctx.set_timer(timer + 1, 0.001)


class Receiver(Server):
    last: Message | None = None

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        ctx.emit(Seen(message != self.last and abs(ctx.clock_step_s) < 1))
        self.last = message
        number, since_s = divmod(ctx.now, EVERY_S)
        if since_s < LASTS_S and isinstance(FAULTS[(int(number) - 1) % len(FAULTS)], faults.SlowDevice):
            sum(range(20_000))  # A CPU limit shows only on a device that has work.


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--devices", type=int, default=50)
    options = parser.parse_args()
    timeline = []
    for n, fault in enumerate(FAULTS * options.rounds, 1):
        timeline += [(n * EVERY_S, fault), (n * EVERY_S + LASTS_S, faults.inverse_of(fault))]
    others = {"b": {"node": Receiver}} | {f"idle{n}": {"node": Server} for n in range(options.devices - 2)}
    plan = plan_of(
        {"a": {"node": Sender}, **others},
        [("a", name) for name in others],
        link=LinkSpec(),
        faults=timeline,
        duration_s=timeline[-1][0] + EVERY_S,
        route_convergence_s=None,
    )
    seen = [record for record in trace_of(plan) if record["event"] == "seen"]
    print(f"{'fault':18}{'median ms':>10}{'worst ms':>10}")
    worst_ms = 0.0
    for fault in FAULTS:
        delays_ms = [_delay_ms(seen, at_s) for at_s, injected in timeline if injected is fault]
        worst_ms = max(worst_ms, *delays_ms)
        print(f"{fault.__struct_config__.tag:18}{median(delays_ms):10.1f}{max(delays_ms):10.1f}")
    print(f"target of {TARGET_MS:g} ms: {'met' if worst_ms <= TARGET_MS else 'MISSED'}")
    return worst_ms == inf


def _delay_ms(seen: list[Record], at_s: float) -> float:
    """Infinite if the fault showed no effect, or if the device was silent before it."""
    for record, following in pairwise(seen):
        during = at_s - SILENCE_S < record["t"] < at_s + LASTS_S
        if during and (not record["normal"] or following["t"] - record["t"] > SILENCE_S):
            return 1e3 * max(0.0, float(record["t"]) - at_s)
    return inf


if __name__ == "__main__":
    sys.exit(main())
