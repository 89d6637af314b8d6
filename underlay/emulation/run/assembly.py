"""Creates a `Machine` for each device of a plan, and sets up name resolution for the run."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from underlay.emulation.mininet.net import Network
from underlay.emulation.run.cleanup import Journal
from underlay.emulation.run.layout import Layout
from underlay.emulation.run.machine import Machine, Watcher
from underlay.emulation.run.processor import Processor
from underlay.emulation.run.programs import Program
from underlay.hosting.incarnation import Incarnation
from underlay.kernel.cgroups import limit
from underlay.kernel.processes import bind_mount
from underlay.kernel.reactor import Reactor
from underlay.network import Device
from underlay.plan import DevicePlan, Plan

Hops = Mapping[str, Mapping[str, int]]
"""`hops[source][destination]`."""

RESOLVER, NSSWITCH = Path("/etc/resolv.conf"), Path("/etc/nsswitch.conf")
SERVERS_MAX = 3
"""The C library reads at most this many `nameserver` lines (resolv.conf(5), MAXNS)."""
_TOO_FAST = "cannot create control groups, so the devices' processors are not slowed down with the clock"


class Assembly:
    """Creates the machines of one run. `hops` returns the current hop counts whenever a device starts."""

    def __init__(
        self,
        plan: Plan,
        layout: Layout,
        journal: Journal,
        addresses: Mapping[str, str],
        hops: Callable[[], Hops],
    ) -> None:
        self._plan = plan
        self._layout = layout
        self._journal = journal
        self._addresses = addresses
        self._hops = hops
        self._ports = plan.ports()
        self._neighbours = plan.network.neighbours()

    def machines(
        self, network: Network, reactor: Reactor, watcher: Watcher, findings: list[str]
    ) -> dict[str, Machine]:
        """Return all machines by name, powered off. Missing host features are added to `findings`."""
        self._configure_names(findings)
        return {
            device.name: Machine(
                device.name,
                network[device.name],
                self._incarnation_factory(device),
                self._programs(network, device.name),
                self._processor(device, findings),
                reactor,
                watcher,
            )
            for device in self._plan.network.devices
        }

    def _device_plan(self, device: str) -> DevicePlan:
        return self._plan.devices.get(device, DevicePlan())

    def _incarnation_factory(self, device: Device) -> Callable[[int], Incarnation] | None:
        """Return a function that describes the n-th incarnation, or None without nodes and bindings."""
        plan, layout, name = self._plan, self._layout, device.name
        if not (self._device_plan(name).nodes or self._device_plan(name).bindings):
            return None
        disk = layout.devices / name
        disk.mkdir(exist_ok=True)
        describe = plan.describe_message if layout.shard_bytes_max is None else None
        return lambda number: Incarnation(
            device=name,
            number=number,
            seed=plan.seed,
            plan=plan.devices[name],
            addresses=self._addresses,
            ports=self._ports,
            hops=self._hops().get(name, {}),
            clock=device.clock,
            duration_s=plan.duration_s,
            usage_interval_s=plan.usage_interval_s,
            store=disk / "store",
            trace=layout.shard(name, number),
            trace_bytes_max=layout.shard_bytes_max,
            log=layout.logs / f"{name}.log",
            run=self._journal.run,
            endurance_bytes=device.drive.endurance_bytes if device.drive else None,
            messages=(layout.message_shard(name, number), describe) if describe else None,
        )

    def _programs(self, network: Network, device: str) -> list[Program]:
        layout = self._layout
        return [
            Program(
                program,
                network[device],
                self._addresses[device],
                layout.devices / device / program.name,
                layout.logs / f"{device}-{program.name}.log",
                self._journal.run,
                self._neighbours[device],
            )
            for program in self._device_plan(device).programs
        ]

    def _processor(self, device: Device, findings: list[str]) -> Processor:
        run, record = self._journal.run, partial(self._journal.record, "cgroup")
        made = Processor(
            device.cpu_share, lambda share: limit(run, device.name, share, device.memory_mb, record)
        )
        if made.cgroup is None and (device.cpu_share or device.memory_mb):
            findings.append(
                f"{device.name}: cannot create a control group, so CPU share and memory are not limited"
            )
        elif made.cgroup is None and made.planned and _TOO_FAST not in findings:
            findings.append(_TOO_FAST)
        return made

    def _configure_names(self, findings: list[str]) -> None:
        """Make device names resolve, through a private /etc/hosts or the plan's DNS servers."""
        plan = self._plan
        if not plan.name_servers:
            names = "".join(f"{ip}\t{device}\n" for device, ip in self._addresses.items())
            self._mount_file("hosts", f"127.0.0.1\tlocalhost\n{names}", Path("/etc/hosts"))
            return
        # Only the plan's servers may answer. The host's resolver would be reachable by a local socket.
        self._mount_file("hosts", "127.0.0.1\tlocalhost\n", Path("/etc/hosts"))
        servers = [self._addresses[device] for device in plan.name_servers[:SERVERS_MAX]]
        if not self._mount_file("resolv.conf", resolver_configuration(servers, plan.search_domain), RESOLVER):
            findings.append(
                f"there is no {RESOLVER} on this machine: programs will not ask the run's name servers"
            )
        if NSSWITCH.exists():
            self._mount_file("nsswitch.conf", files_then_dns(NSSWITCH.read_text()), NSSWITCH)

    def _mount_file(self, name: str, text: str, target: Path) -> bool:
        """Bind-mount a file with `text` over `target`. Return False if `target` does not exist."""
        if not target.exists():
            return False
        own = self._journal.directory / name
        own.write_text(text)
        bind_mount(own, target)
        return True


def resolver_configuration(servers: Sequence[str], search_domain: str) -> str:
    """Return a resolv.conf(5) with short timeouts, because a server may be down."""
    lines = [f"nameserver {ip}" for ip in servers]
    if search_domain:
        lines.append(f"search {search_domain}")
    return "\n".join((*lines, "options timeout:1 attempts:2", ""))


def files_then_dns(nsswitch: str) -> str:
    r"""Rewrite an nsswitch.conf(5) so that hosts are looked up only in /etc/hosts and DNS.

    >>> files_then_dns("passwd: files\nhosts: files resolve [!UNAVAIL=return] dns\n")
    'passwd: files\nhosts: files dns\n'
    """
    lines = [line for line in nsswitch.splitlines() if not line.lstrip().startswith("hosts:")]
    return "\n".join((*lines, "hosts: files dns", ""))
