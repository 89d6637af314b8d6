"""The `LinkEmulator` protocol and its two implementations. The spec key `fabric.enforcer` selects one."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import ClassVar, Literal, Protocol, Self

from underlay.emulation.ether.emulator import Ether
from underlay.emulation.ether.messages import Lags
from underlay.emulation.mininet.links import TapLink
from underlay.emulation.mininet.net import Network
from underlay.emulation.netem import qdisc
from underlay.emulation.netem.emulator import Netem, NetemLink, check_supported, missing_waits
from underlay.emulation.run.doctor import require_netem
from underlay.emulation.run.layout import Layout
from underlay.emulation.run.network_builder import kernel_counters, ports, probe_points
from underlay.emulation.verify import netem_verification, verification
from underlay.emulation.verify.verification import LinkVerification, RunVerification
from underlay.errors import InputError
from underlay.faults import AnyFrameFault
from underlay.kernel.reactor import Reactor
from underlay.links.spec import LinkSpec
from underlay.network import Network as Graph
from underlay.paths.tcp import TcpTuning
from underlay.plan import Plan


class LinkEmulator(Protocol):
    """Applies rate, delay, loss and faults to the links of a Mininet network."""

    link_class: ClassVar[type]
    """The Mininet link class to build the network with."""
    limitations: tuple[str, ...]
    """What it cannot measure, as sentences for the report."""

    @staticmethod
    def check_plan(plan: Plan, *, pcap: bool) -> None:
        """Raise InputError or Unavailable if it cannot run the plan. Called before anything is built."""

    @classmethod
    def attach(cls, plan: Plan, network: Network, reactor: Reactor, layout: Layout) -> Self:
        """Start emulating the links of a built network."""

    @property
    def pids(self) -> tuple[int, ...]:
        """Its processes. The run fails if one of them exits."""

    def verify_links(self, graph: Graph, network: Network) -> LinkVerification:
        """Probe all links, and then restore their planned specs. Called before `start`."""

    def capture(self, folder: Path, /) -> None:
        """Write all further frames to `folder`, one file per link and channel."""

    def start(self, t0_s: float) -> None:
        """Restore the planned specs and start the trace at monotonic time `t0_s`."""

    def cut(self, pairs: Collection[tuple[str, str]]) -> None:
        """Drop all frames of each `(source, target)` pair, including those in flight."""

    def restore(self, pairs: Collection[tuple[str, str]]) -> None:
        """Undo `cut`."""

    def set_awake(self, device: str, awake: bool) -> None:
        """Switch a sleeper's network on or off. It is off at `start`. Queued frames are still sent."""

    def lose_power(self, device: str) -> None:
        """End the device's cellular connections. A sleeper is asleep again."""

    def check(self, medium: str, spec: LinkSpec) -> None:
        """Raise InputError if `spec` is not supported."""

    def reconfigure(self, medium: str, source: str, target: str, spec: LinkSpec) -> None:
        """Change the spec of one direction. On a channel this affects one receiver."""

    def disturb(self, a: str, b: str, faults: tuple[AnyFrameFault, ...]) -> None:
        """Set the frame faults between two neighbours. Raises InputError if they are not supported."""

    def lags(self) -> Lags:
        """How late frames were since the start. The histogram is empty if that is unknown."""

    def finish(self, network: Network) -> RunVerification:
        """Stop all traffic, complete the trace and check the frame counters."""

    def kill(self) -> None:
        """Release all resources. Safe after `finish` and after an error."""


class EtherEmulator(Ether):
    """Runs the simulation's link models in a process that holds the TAP ends of all links."""

    link_class: ClassVar[type] = TapLink
    limitations: tuple[str, ...] = ()

    @staticmethod
    def check_plan(plan: Plan, *, pcap: bool) -> None:
        """Accept every plan."""

    @classmethod
    def attach(cls, plan: Plan, network: Network, reactor: Reactor, layout: Layout) -> Self:
        return cls.fork(plan, ports(network), layout.ether_shard, layout.shard_bytes_max)

    @property
    def pids(self) -> tuple[int, ...]:
        return (self.pid,)

    def verify_links(self, graph: Graph, network: Network) -> LinkVerification:
        return verification.verify_links(self, graph, probe_points(network))

    def finish(self, network: Network) -> RunVerification:
        totals = self.stop()
        return verification.verify_run(totals, kernel_counters(network))


class NetemEmulator(Netem):
    """Uses the kernel's netem on veth pairs."""

    link_class: ClassVar[type] = NetemLink
    limitations: tuple[str, ...] = (
        "netem cannot classify packets, so payload bytes are unknown",
        "netem has no fades, so their losses are independent",
    )
    pids = ()

    @staticmethod
    def check_plan(plan: Plan, *, pcap: bool) -> None:
        require_netem()
        check_supported(plan)
        if pcap:
            raise InputError("netem captures no frames", key="--pcap", hint=qdisc.HINT)

    @classmethod
    def attach(cls, plan: Plan, network: Network, reactor: Reactor, layout: Layout) -> Self:
        emulator = cls(
            network,
            reactor,
            layout.ether_shard,
            trace_bytes_max=layout.shard_bytes_max,
            usage_interval_s=plan.usage_interval_s,
            graph=plan.network,
        )
        emulator.limitations += missing_waits(plan.network)
        if TcpTuning(plan.network, plan.tcp).has_effect:
            emulator.limitations += ("netem leaves TCP with Linux's segment size and window",)
        return emulator

    def verify_links(self, graph: Graph, network: Network) -> LinkVerification:
        return netem_verification.verify_links(self, graph)

    def lags(self) -> Lags:
        return Lags({})

    def finish(self, network: Network) -> RunVerification:
        self.stop()
        return netem_verification.verify_run(self.directions, self.kernel_counters())


EnforcerName = Literal["ether", "netem"]
LINK_EMULATORS: Mapping[EnforcerName, type[LinkEmulator]] = {"ether": EtherEmulator, "netem": NetemEmulator}
