"""Starts, stops and crashes the nodes of a simulated device.

An *endpoint* is a node, or the model of a binding or program. Its `live` attribute is its running
incarnation, or None (`incarnation`). A *provider* is a part that can stop alone: a program, a binding, a
worker, or `NODES`, the process of all nodes (`underlay.plan.providers`).
"""

from __future__ import annotations

from collections.abc import Iterator

from underlay.event_queue import EventQueue
from underlay.faults import BadSensor, LoseDisk, RotDisk, SkewClock, SlowDevice, StartService, StopService
from underlay.faults.state import Change, NetworkState
from underlay.network import Device
from underlay.plan import Plan, providers
from underlay.power.device_usage import MESSAGE_CPU_MS
from underlay.simulation.computer import Computer
from underlay.simulation.disk import Disk
from underlay.simulation.incarnation import Endpoint, Incarnation
from underlay.simulation.streams import Listeners, Stream
from underlay.tracing.drops import WaitingFor
from underlay.tracing.trace import NODES, Cause, NodeStarted, ProcessEnded, TornWrite, TraceWriter


class Host(Computer):
    """One device that runs nodes."""

    # Without slots, CPython is slower to read an object that has more than 30 attributes.
    __slots__ = ("_device", "_plan", "_powered", "_state", "endpoints")

    def __init__(
        self,
        device: Device,
        plan: Plan,
        events: EventQueue,
        listeners: Listeners,
        trace: TraceWriter,
        state: NetworkState,
        active: set[str],
    ) -> None:
        super().__init__(device, plan, events, listeners, trace, self.end, self.stored_bytes, active)
        self.endpoints: dict[str, Endpoint] = {}
        self._state = state
        self._device = device
        self._plan = plan.devices[device.name]
        self._powered = True

    def apply(self, change: Change) -> None:
        """Carry out a change of this device's state."""
        state = self._state
        name = self.name
        self.disk.failing = state.disk_fails(name)
        self.disk.slow_s = state.slow_commit_s(name, self.sync_ms)
        match change.fault:
            case LoseDisk():
                for endpoint in self.endpoints.values():
                    endpoint.disk.lost = True
            case RotDisk():
                self.disk.rot()
            case SlowDevice():
                self._set_speed()
            case SkewClock():
                self._set_clock()
            case BadSensor():
                clock_s = self.clock.monotonic.read(self.events.now)
                self.sensor_faults = change.sensor_faults(self.sensor_faults, clock_s)
            case StopService():
                for provider in providers(state.stopped(name), self._plan):
                    self._kill(provider)
        was_powered = self._powered
        self._powered = state.powered(name)
        if not self._powered:
            self.lose_power()
        elif change.revived or not was_powered or isinstance(change.fault, StartService):
            self._start_when_resumed(None, None)
        elif state.paused(name):
            self.pause()
        elif self.frozen:
            self.resume()

    def start(self) -> None:
        """Start a new incarnation of every endpoint that is not running, unless a failure keeps it down."""
        stopped_providers = providers(self._state.stopped(self.name), self._plan)
        down_providers = (*stopped_providers, *self._state.dead(self.name))
        kept_down: list[Endpoint] = []
        for provider in down_providers:
            kept_down += self._endpoints_of(provider)
        stopped = [endpoint for endpoint in self.endpoints.values() if endpoint.live is None]
        starting = [endpoint for endpoint in stopped if endpoint not in kept_down]
        nodes_run = any(endpoint.live is not None for endpoint in self._endpoints_of(NODES))
        nodes_start = NODES not in down_providers and not nodes_run
        for endpoint in starting:
            self.holdings.check_disk(endpoint)
            if endpoint.is_program:
                endpoint.disk.start(nodes=())
        if nodes_start:
            if self._device.sleep:  # A sleeper is asleep at every start.
                self.listeners.machines[self.name].transceivers.set_awake(self.name, False)
            found_torn_write = self.disk.start(endpoint.name for endpoint in starting)
            if found_torn_write:
                self.trace.write(self.events.now, TornWrite(), self.name)
        self._start_incarnations(starting)

    def _start_incarnations(self, started: list[Endpoint]) -> None:
        """Create all incarnations before the first one runs, so that they can send to each other."""
        for endpoint in started:
            endpoint.incarnation += 1
            endpoint.live = Incarnation(endpoint)
            self.holdings.on_start(endpoint, endpoint.live.node)
            if not endpoint.is_model:
                endpoint.emit(NodeStarted(endpoint.incarnation))
        for endpoint in started:
            if endpoint.live is not None:
                endpoint.live.start()

    @property
    def running(self) -> bool:
        """Whether all of the device's endpoints are running."""
        return all(endpoint.live is not None for endpoint in self.endpoints.values())

    def lose_power(self) -> None:
        """Drop all volatile state without notifying peers."""
        for endpoint in self.endpoints.values():
            self._stop_endpoint(endpoint)
            self._stop_disk(endpoint.disk)
            endpoint.waiting = 0
        for _, _, message in self.backlog:
            self.drops.at_device(self.name, "crash", None, message)
        self.backlog.clear()
        self.resume()
        self.processor.stop()

    def end(self, cause: Cause = "killed") -> None:
        """Terminate the process of the nodes and bindings. The kernel resets their streams."""
        self._kill(NODES)
        self._state.process_died(self.name, NODES)
        self.trace.write(self.events.now, ProcessEnded(NODES, 1, cause=cause), self.name)

    def waiting(self) -> Iterator[tuple[str, WaitingFor, object, str]]:
        """The messages in this device that no node holds, for `DropRecorder.finish`."""
        for _, _, message in self.backlog:
            yield self.name, "processor", message, ""
        for endpoint in self.endpoints.values():
            for _, _, message in endpoint.disk.waiting():
                yield self.name, "disk", message, ""
            if endpoint.live:
                for stream in endpoint.live.streams.ends:
                    for _, message in stream.sender.outbox:
                        yield self.name, "stream", message, stream.there.name

    def _stop_disk(self, disk: Disk) -> None:
        for _, _, message in disk.waiting():
            self.drops.at_device(self.name, "crash", None, message)
        disk.stop()

    def _endpoints_of(self, provider: str) -> list[Endpoint]:
        if provider == NODES:
            return [endpoint for endpoint in self.endpoints.values() if not endpoint.is_program]
        if provider in self.endpoints:
            return [self.endpoints[provider]]
        return []

    def _kill(self, provider: str) -> None:
        for endpoint in self._endpoints_of(provider):
            for stream in self._stop_endpoint(endpoint):
                stream.send_rst()
            if endpoint.is_program:
                self._stop_disk(endpoint.disk)
        if provider == NODES:
            self._stop_disk(self.disk)
            self.processor.stop()

    def _set_speed(self) -> None:
        device = self._device
        share = self._state.cpu_share(self.name, device.cpu_share)
        if device.message_cpu_ms:
            cpu_ms = device.message_cpu_ms
        elif share != device.cpu_share:
            cpu_ms = MESSAGE_CPU_MS  # The fault also slows a device whose messages are otherwise free.
        else:
            cpu_ms = 0.0
        self.service_s = cpu_ms * 1e-3 / (share or 1.0)
        self.processor.set_share(share or 1.0)

    def _set_clock(self) -> None:
        self.clock.skew(self.events.now, *self._state.skew(self.name))
        for endpoint in self.endpoints.values():
            if endpoint.live is not None:
                endpoint.live.follow_clock()

    def _start_when_resumed(self, _: object, __: object) -> None:
        if not self.defer_if_paused(self._start_when_resumed, None, None):
            self.start()

    def stored_bytes(self) -> int:
        incarnations = (endpoint.live for endpoint in self.endpoints.values())
        return sum(incarnation.store.size_bytes for incarnation in incarnations if incarnation is not None)

    def _stop_endpoint(self, endpoint: Endpoint) -> list[Stream]:
        """Stop the endpoint's incarnation and return its streams."""
        self.holdings.on_stop(endpoint)
        incarnation = endpoint.live
        endpoint.live = None
        if incarnation is None:
            return []
        return incarnation.shut_down()
