"""`birdhouse up --compare`: describes the pane of each architecture, and applies a fault to all of them."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from edge.caching.node import NAME as CACHING
from gateway.ingest.http.clients.simulation_client import SimulationClient
from gateway.ingest.http.clients.supervisor_client import NetworkInfo
from gateway.ingest.http.clients.traffic import EVERYBODY, RecentTraffic
from gateway.ingest.http.panes import LiveComparison, PaneDevice, PaneFrame, PaneSite
from topologies.manifest import device_infos, link_infos
from topologies.network.topology import Topology
from topologies.planning.experiment import Experiment
from topologies.reporting.charts.device_ways import drawn_links
from topologies.reporting.device_labels import DeviceLabels
from topologies.running.live_networks.live_backlog import LiveBacklog
from topologies.running.live_networks.scoreboard import Scoreboard
from underlay.errors import InputError
from underlay.faults import AnyFault, Crash
from underlay.faults.live import Injected, short_description
from underlay.faults.requests import FaultRequest
from underlay.radio.motion import Point, Track
from underlay.simulation.live_world import LiveWorld
from underlay.simulation.pacer import Pacer
from underlay.wording import abridged_list

_FAULTS_NAMED_MAX = 3


class ComparisonClient(SimulationClient):
    """`compared` has the worlds of `pacer`, in the order of the panes."""

    def __init__(
        self,
        place: NetworkInfo,
        pacer: Pacer,
        spec_of_faults: Callable[[], str],
        compared: Sequence[tuple[Experiment, LiveWorld]],
    ) -> None:
        super().__init__(place, pacer, spec_of_faults)
        first, _ = compared[0]
        self._deadlines = first.spec.deadlines
        self._site = site_of(first.topology)
        self._panes = [LivePane(experiment, world, place.window_s) for experiment, world in compared]

    def read_trace(self) -> None:
        for pane in self._panes:
            pane.read_trace()
            # The map of the served world needs the same lines.
            if pane.world is not self._pacer.world:
                pane.world.trace.usage.clear()
                pane.world.trace.elections.clear()
        super().read_trace()

    def comparison(self) -> LiveComparison:
        self.read_trace()
        frames = [pane.frame() for pane in self._panes]
        return LiveComparison(self._deadlines.run_s, self._site, frames, self._deadlines.by_kind_s)

    async def inject(self, fault: AnyFault | FaultRequest) -> Injected:
        """Apply a fault in all worlds, or in none."""
        refusals = {}
        for pane in self._panes:
            try:
                pane.world.checked_fault(fault)
            except InputError as error:
                refusals[pane.name] = error
        for name, refusal in refusals.items():
            if len(refusals) == len(self._panes):
                raise refusal
            raise InputError(f"in {name}, {refusal}", hint="a fault must apply to every architecture")
        for pane in self._panes:
            if pane.world is not self._pacer.world:
                pane.world.inject_fault(fault)
        return await super().inject(fault)


class LivePane:
    """Follows the world of one architecture. Traffic is averaged over `window_s`."""

    def __init__(self, experiment: Experiment, world: LiveWorld, window_s: float) -> None:
        self.name = experiment.name
        self.world = world
        self._window_s = window_s
        self._traffic = RecentTraffic(window_s)
        self._outages = world.state.down, world.state.cut
        self._scoreboard = Scoreboard(experiment)
        self._backlog = LiveBacklog(experiment, world, self._scoreboard)
        world.trace.on_observation = self._scoreboard.on_record
        topology = experiment.topology
        self._labels = DeviceLabels(topology.labels)
        self._shown = [name for name, role in topology.roles.items() if role != "storage"]
        self._moving = {name: track for name, track in _tracks(topology).items() if track.moves}
        self._marks = dict.fromkeys(experiment.brokers, "broker")
        self._marks |= {route.worker: "worker" for route in experiment.work_routes.values()}
        for name, role in topology.roles.items():
            if role in ("hub", "relay") and f"{name}/{CACHING}" in world.endpoints:
                self._marks[name] = "cache"

    def read_trace(self) -> None:
        """Count the new records. The caller then clears the trace's `usage`."""
        self._traffic.add(self.world.trace.usage)
        self._scoreboard.advance(self.world.now)
        self._backlog.update()
        # A window can be longer than an outage. The pane would then show only the paths from before it.
        outages = self.world.state.down, self.world.state.cut
        if outages != self._outages:
            self._outages = outages
            self._traffic = RecentTraffic(self._window_s)

    def frame(self) -> PaneFrame:
        world, state = self.world, self.world.state
        faults = [self._labels.in_text(short_description(fault)) for fault in state.holds.values()]
        return PaneFrame(
            name=self.name,
            marks=self._marks,
            on_time=self._scoreboard.on_time,
            decided=self._scoreboard.decided,
            piles=self._scoreboard.piles(),
            unstored=self._backlog.unstored(),
            flows=self._flows(),
            faulty={name: word for name in self._shown if (word := self._trouble(name))},
            cut=sorted({(min(pair), max(pair)) for pair in state.cut}),
            asleep=sorted(world.carrier.transceivers.sleepers.asleep),
            positions={name: _drawn(track.position_m(world.now)) for name, track in self._moving.items()},
            why=f"In force: {abridged_list(faults, _FAULTS_NAMED_MAX)}."
            if faults
            else "No fault is in force.",
        )

    def _flows(self) -> list[tuple[str, str, float]]:
        """The traffic with readings. Closed hops are left out: a record may span the start of a fault."""
        state = self.world.state
        shown = {*self._shown, EVERYBODY}
        flows = []
        for (sender, addressee), rate in self._traffic.rates(self.world.now).items():
            if not rate.data_bytes or sender not in shown or addressee not in shown:
                continue
            is_open = state.powered(sender) if addressee == EVERYBODY else state.passes(sender, addressee)
            if is_open:
                flows.append((sender, addressee, float(f"{rate.data_bytes:.3g}")))
        return flows

    def _trouble(self, device: str) -> str | None:
        state = self.world.state
        if state.in_force(Crash, device):
            return "down"
        if not state.powered(device):
            return "battery empty"
        if state.paused(device):
            return "paused"
        if state.dead(device) or state.stopped(device):
            return "stopped"
        return None


def site_of(topology: Topology) -> PaneSite:
    """The map. If devices move, it is in metres, and devices without a position stand in a row above it."""
    network = topology.network
    places = {
        device.name: (device.x or 0.0, device.y or 0.0)
        for device in network.devices
        if topology.roles[device.name] != "storage"
    }
    tracks = _tracks(topology)
    extent = None
    if any(track.moves for track in tracks.values()):
        xs, ys = zip(*(_drawn(point) for track in tracks.values() for point in track.points_m), strict=True)
        left, top, right, bottom = min(xs), min(ys), max(xs), max(ys)
        extent = [(left, top), (right, bottom)]
        side_m = max(right - left, bottom - top)
        unplaced = [name for name in places if name not in tracks]
        for number, name in enumerate(unplaced):
            places[name] = left + side_m * (number + 0.5) / len(unplaced), top - side_m / 5
        places |= {name: _drawn(track.position_m(0.0)) for name, track in tracks.items()}
    devices = [
        PaneDevice(name, topology.labels.get(name, ""), topology.roles[name], x, y)
        for name, (x, y) in places.items()
    ]
    moving = {name for name, track in tracks.items() if track.moves}
    infos = device_infos(network, topology.roles, topology.labels)
    return PaneSite(devices, drawn_links(link_infos(network), infos, set(places), moving), extent)


def _tracks(topology: Topology) -> dict[str, Track]:
    devices = (device for device in topology.network.devices if topology.roles[device.name] != "storage")
    return {device.name: device.track for device in devices if device.track}


def _drawn(point_m: Point) -> tuple[float, float]:
    """In a drawing, y grows downwards."""
    x_m, y_m = point_m
    return round(x_m, 2), round(-y_m, 2)
