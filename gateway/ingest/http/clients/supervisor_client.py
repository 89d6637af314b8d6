"""Reads the running network's state and injects faults through the supervisor's control socket.

Link usage comes from the ether's trace, which records it once a second. The *ether* is the process that
emulates the links. Elections come from the storage hosts' traces. All I/O runs in a thread, so that it does
not block the device's nodes.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from gateway.ingest.http.clients.elections import Elections
from gateway.ingest.http.clients.tail import Tail
from gateway.ingest.http.clients.traffic import EVERYBODY, Direction, RecentTraffic, Traffic
from gateway.ingest.http.panes import LiveComparison
from underlay.errors import BirdhouseError
from underlay.faults import AnyFault
from underlay.faults.live import Injected, Pace
from underlay.faults.requests import FaultRequest
from underlay.network import Network

_NOT_SIMULATED = "this needs `birdhouse up --fabric simulation`"
WINDOW_S_MIN = 3.0
KEEP_UP_S = 30.0
"""How often the traces are read without a client. A trace file takes far longer to fill and rotate."""


class NotRunning(Exception):
    """There is no run, or it does not answer. The message is shown to the HTTP client."""


class NetworkInfo(msgspec.Struct, frozen=True):
    """The experiment's name, network, device roles, architecture and kind of storage."""

    name: str = ""
    network: Network = Network(())
    roles: Mapping[str, str] = {}
    architecture: str = ""
    storage: str = ""
    window_s: float = WINDOW_S_MIN
    """The time over which rates are averaged."""
    examples: Mapping[str, str] = {}
    """A service's shell commands that send a first reading (`gateway.service.examples`)."""
    labels: Mapping[str, str] = {}
    """The devices' names as the user wrote them, by stored name."""


class SupervisorClient:
    """A client of the run named `run`, which is None outside an emulated network."""

    def __init__(self, place: NetworkInfo, run: str | None) -> None:
        self.place = place
        self.emulated = run is not None
        self._run = run
        self._lock = asyncio.Lock()
        self._ether: Tail | None = None
        self._elections: Elections | None = None
        self._traced_hosts = [name for name, role in place.roles.items() if role == "storage"]
        self._traffic = RecentTraffic(place.window_s)
        self.faults: list[dict[str, Any]] = []
        """The newest faults and process deaths, as of the last `snapshot`."""

    async def snapshot(self) -> dict[str, Any]:
        """Return the current state of devices and links. Raises NotRunning."""
        async with self._lock:  # calls share the read position in the trace
            return await asyncio.to_thread(self._snapshot)

    async def keep_up(self) -> None:
        """Read the traces also while no client asks, so that no election is lost when they rotate."""
        while self._traced_hosts:
            await asyncio.sleep(KEEP_UP_S)
            with suppress(NotRunning):
                await self.snapshot()

    async def inject(self, fault: AnyFault | FaultRequest) -> Injected:
        """Inject a fault. Raises NotRunning, or BirdhouseError if the fault is invalid."""
        from underlay.emulation.run import control  # noqa: PLC0415 - it needs Linux

        return await asyncio.to_thread(control.inject, fault, self._run_name())

    @property
    def pace(self) -> Pace | None:
        """None unless the network is simulated."""
        return None

    def comparison(self) -> LiveComparison | None:
        """The panes of `up --compare`, and otherwise None."""
        return None

    def set_speed(self, speed: float) -> Pace:
        """Pause a simulation or change its speed. Raises BirdhouseError."""
        raise BirdhouseError(_NOT_SIMULATED)

    def spec_of_faults(self) -> str:
        """The TOML of a spec with the faults of a simulation so far. Raises BirdhouseError."""
        raise BirdhouseError(_NOT_SIMULATED)

    def _run_name(self) -> str:
        if self._run is None:
            raise NotRunning("this gateway is not part of an emulated network")
        return self._run

    def _snapshot(self) -> dict[str, Any]:
        from underlay.emulation.run import control  # noqa: PLC0415 - it needs Linux

        try:
            status = control.status(self._run_name())
        except BirdhouseError as error:
            raise NotRunning(str(error)) from error
        if self._ether is None or self._elections is None:
            shards = Path(status["folder"]) / "shards"
            self._ether = Tail(shards / "1-ether.jsonl")
            self._elections = Elections(shards / f"2-{host}.jsonl" for host in self._traced_hosts)
        self._elections.read()
        self._traffic.add(self._ether.lines())
        return self._describe(status, self._elections)

    def _describe(self, status: Mapping[str, Any], elections: Elections) -> dict[str, Any]:
        rates = self._traffic.rates(status["t_s"])
        devices = self._describe_devices(status["devices"], rates)
        up = {device["name"]: device["up"] for device in devices}
        cut = {frozenset(pair) for pair in status.get("cut", ())}
        links = self._describe_links(up, cut, rates)
        self.faults = status["events"]
        leaders = dict(elections.leaders)
        for group, leader in elections.leaders.items():
            if not up.get(leader):
                leaders[group] = ""
        return {
            "t_s": status["t_s"],
            "run": status["run"],
            "devices": devices,
            "links": links,
            "faults": status["faults"],
            "events": status["events"],
            # Not the sum of the links, which lack the broadcasts.
            "bytes_per_s": sum((rate.size_bytes for rate in rates.values()), 0.0),
            "window_s": self.place.window_s,
            "elections": list(elections.listed),
            "leaders": leaders,
        }

    def _describe_devices(
        self, states: Mapping[str, Any], rates: defaultdict[Direction, Traffic]
    ) -> list[dict[str, Any]]:
        positions = {device.name: (device.x, device.y) for device in self.place.network.devices}
        devices = []
        for name, state in states.items():
            x, y = positions.get(name, (None, None))
            role = self.place.roles.get(name, "")
            flags = {flag: state[flag] for flag in ("up", "paused", "failed")}
            sensors = state.get("sensors", [])
            device = {"name": name, "role": role, "x": x, "y": y, "sensors": sensors, **flags}
            devices.append({**device, "broadcast_bytes_per_s": rates[name, EVERYBODY].size_bytes})
        return devices

    def _describe_links(
        self, up: Mapping[str, bool], cut: set[frozenset[str]], rates: defaultdict[Direction, Traffic]
    ) -> list[dict[str, Any]]:
        """Describe each link and each pair on a channel. A device that is down does not make it `cut`."""

        def describe(a: str, b: str, profile: str, loss_ratio: float) -> dict[str, Any]:
            pair = frozenset((a, b))
            return {
                "a": a,
                "b": b,
                "up": pair not in cut and up.get(a, False) and up.get(b, False),
                "cut": pair in cut,
                "profile": profile,
                "loss_ratio": loss_ratio,
                "bytes_per_s": rates[a, b].size_bytes + rates[b, a].size_bytes,
                "lost_per_s": rates[a, b].lost + rates[b, a].lost,
            }

        network = self.place.network
        links = [describe(link.a, link.b, link.profile, link.forward.loss_ratio) for link in network.links]
        for channel in network.channels:
            for a, b in channel.pairs:
                link = describe(a, b, channel.profile, channel.spec.loss_ratio)
                links.append({**link, "channel": channel.name})
        return links
