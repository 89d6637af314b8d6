"""Service time and commit time of each device profile, on Mininet and in the simulation. Needs root.

A client keeps a device saturated with datagrams, and the device answers each. Its CPU share is that of the
profile. CPU time per message does not depend on the machine's load, and is the source of `MESSAGE_CPU_MS`.
A disk is measured by commits that follow one another.
"""

from __future__ import annotations

import argparse
import tempfile
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from statistics import median

from msgspec.structs import replace

from topologies.spec.profiles import device_profiles, disk_profiles
from underlay.device_usage import Drive
from underlay.emulation.run.fabric import Emulation
from underlay.link import LinkSpec
from underlay.messages import Message, Protocol
from underlay.network import Device
from underlay.node import Address, Context, Node
from underlay.plan import Plan
from underlay.simulation import Simulation
from underlay.simulation.scenario import plan_of
from underlay.trace import Event, Record, read_trace

IN_FLIGHT = 128


class Ping(Message, frozen=True, array_like=True, tag=1):
    n: int = 0
    body: bytes = bytes(64)


class Seen(Event, frozen=True, tag="seen"):
    normal: bool = True


class Server(Node):
    protocol = Protocol("ping", Ping)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        ctx.emit(Seen())
        ctx.send(sender, message)


class Client(Server):
    def on_start(self, ctx: Context) -> None:
        for _ in range(IN_FLIGHT):
            ctx.send("b/node", Ping())

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        ctx.send(sender, message)


class Writer(Server):
    def on_start(self, ctx: Context) -> None:
        ctx.store.put(b"key", ctx.rng.randbytes(64))
        ctx.when_durable(Ping())

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        ctx.emit(Seen())
        self.on_start(ctx)


def trace_of(plan: Plan, *, emulated: bool = True) -> list[Record]:
    """Run the plan, and return the records of the device b."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        if emulated:
            Emulation().run(plan, folder, verify=False)
        else:
            Simulation().run(plan, folder)
        return [record for record in read_trace(folder / "trace.jsonl") if record.get("device") == "b"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=3, help="measured time for each profile")
    seconds = parser.parse_args().seconds
    print(
        f"{'device':14}{'CPU ms':>8}{'service ms':>12}{'in profile':>12}{'messages/s':>12}{'simulated':>11}"
    )
    for name, profile in device_profiles().items():
        device = Device("b", cpu_share=profile.cpu_share, message_cpu_ms=profile.message_cpu_ms)
        real, model = _both(Client, Server, device, seconds + 0.2)
        end_s = max(record["t"] for record in real if "busy_s" in record)
        count, simulated = (sum(t_s <= end_s for t_s in _seen_s(each)) for each in (real, model))
        service_ms = 1e3 * sum(record.get("busy_s", 0.0) for record in real) / count
        print(
            f"{name:14}{service_ms * profile.cpu_share:8.4f}{service_ms:12.3f}{profile.service_ms:12.3f}"
            f"{count / end_s:12.0f}{simulated / end_s:11.0f}"
        )
    print(f"\n{'disk':14}{'commit ms':>10}{'simulated':>11}")
    drives = {name: Drive(name, profile.sync_ms) for name, profile in disk_profiles().items()}
    for name, drive in {**drives, "this machine": None}.items():
        traces = _both(Server, Writer, Device("b", drive=drive), 1.0)
        real_ms, model_ms = (1e3 * median(b - a for a, b in pairwise(_seen_s(each))) for each in traces)
        print(f"{name:14}{real_ms:10.2f}{model_ms:11.2f}")


def _both(
    a: Callable[[], Node], b: Callable[[], Node], device: Device, duration_s: float
) -> list[list[Record]]:
    nodes = {"a": {"node": a}, "b": {"node": b}}
    plan = plan_of(nodes, [("a", "b")], link=LinkSpec(delay_ms=0.1), duration_s=duration_s)
    plan = replace(plan, network=replace(plan.network, devices=(Device("a"), device)))
    return [trace_of(plan), trace_of(plan, emulated=False)]


def _seen_s(records: list[Record]) -> list[float]:
    return [record["t"] for record in records if record["event"] == "seen"]


if __name__ == "__main__":
    main()
