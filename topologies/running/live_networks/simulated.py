"""`birdhouse up --fabric simulation`: runs a simulation by the wall clock, and serves it on local ports."""

from __future__ import annotations

import asyncio
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from gateway.deployment import with_binding
from gateway.ingest.http import server
from gateway.ingest.http.clients.simulation_client import SimulationClient
from gateway.ingest.http.server import HttpBinding, HttpConfig, http_binding
from gateway.ingest.intake.listing_sink import ListingSink
from gateway.mapreduce.compute.scratch import scratch_binding
from kv.redis.binding import Listener, RedisBinding, redis_port
from topologies.planning import deployment
from topologies.planning.endpoint import Endpoint
from topologies.planning.experiment import SINK, Experiment
from topologies.planning.gateways import sources_of
from topologies.running.fabrics import choose_fabric
from topologies.running.live_networks.comparison import ComparisonClient
from topologies.running.live_networks.live import needs_mininet
from topologies.running.live_networks.paused_store import PausedStore
from topologies.running.live_networks.simulated_ports import FolderScratch, HttpPort, Port, RedisPort, Relay
from topologies.running.live_networks.simulation_list import announce, private_folder
from topologies.running.runner import OnMessage
from underlay.diagnostics import report, visible
from underlay.errors import InputError
from underlay.hosting.local_ports import LOCALHOST, PortRequest, bind_sockets
from underlay.node import Address
from underlay.plan import DevicePlan, Plan, merge_plans
from underlay.security.credentials import generate_token
from underlay.security.owner import from_owner
from underlay.simulation.live_world import LiveWorld
from underlay.simulation.pacer import Pacer
from underlay.tracing.trace import Record

_UP = "up in the simulation; Ctrl-C ends it and deletes its data; `birdhouse fault` breaks a device"
_ENDING_SIGNALS = ("SIGINT", "SIGTERM", "SIGHUP")

_Bound = dict[PortRequest, socket.socket]


def keep_simulated(
    experiment: Experiment,
    *,
    speed: float,
    ports: Mapping[str, int],
    token: str,
    ready: Callable[[list[Endpoint]], None],
    say: OnMessage,
    file: str,
    spec_with: Callable[[list[Record]], str],
    compared: Sequence[Experiment] = (),
) -> None:
    """Run the experiment until interrupted. The arguments are as in `topologies.up`.

    `spec_with` turns the trace's records of faults into the TOML of a spec. `compared` has the panes of
    `--compare`, one of which is `experiment`.
    """
    others = [other for other in compared if other.name != experiment.name]
    for checked in (experiment, *others):
        _check_simulated(checked)
    experiment = deployment.unending(experiment)
    others = [deployment.unending(other) for other in others]
    plan = deployment.plan_without_names(experiment)
    other_plans = [deployment.plan_without_names(other) for other in others]
    with ExitStack() as stack:
        bound = _bind(deployment.simulated_ports(experiment, ports), stack)
        folder = stack.enter_context(private_folder())
        report(visible(experiment.topology.diagnostics, experiment.spec.ignore))
        accepted_token = token or generate_token()
        shown_token = "" if token or _recognises_owner() else accepted_token
        by_address: dict[Address, Port[Any]] = {}
        world = LiveWorld(_with_relays(plan, experiment, by_address, folder))
        worlds = {experiment.name: (experiment, world)}
        for number, (other, other_plan) in enumerate(zip(others, other_plans, strict=True)):
            worlds[other.name] = other, LiveWorld(_for_live_world(other_plan, folder / f"compared-{number}"))

        async def serve() -> None:
            pacer = Pacer([live for _, live in worlds.values()], speed, say)
            info = deployment.network_info(experiment, file)
            arguments = info, pacer, lambda: spec_with(world.trace.faults)
            client: SimulationClient
            if compared:
                client = ComparisonClient(*arguments, [worlds[pane.name] for pane in compared])
            else:
                client = SimulationClient(*arguments)
            served = list(_ports(experiment, bound, client, pacer, folder, accepted_token))
            by_address.update((port.address, port) for port in served)

            async def follow() -> None:
                client.read_trace()
                for port in served:
                    await port.follow()

            for port in served:
                await port.start()
            try:
                with _stopping_on_signals(pacer.stop):
                    announce(folder, next(iter(bound)).local_port, accepted_token)
                    if shown_token:
                        say(f"this system cannot recognise you, so clients need the token {shown_token}")
                    say(_UP)
                    ready(deployment.describe_simulated(list(bound), shown_token))
                    await pacer.run(follow)
            finally:
                for port in served:
                    await port.close()

        # Windows's default loop cannot serve a socket for a second time, as a restarted Redis port does.
        with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
            runner.run(serve())
    raise KeyboardInterrupt  # Only a signal ends it, and callers see that as they do on Mininet.


def _check_simulated(experiment: Experiment) -> None:
    spec = experiment.spec
    if spec.is_plain:
        raise InputError("a plain network needs Mininet", key="network", hint="omit --fabric simulation")
    choose_fabric(spec, "simulation", architectures=[experiment.name])
    if spec.program:
        raise needs_mininet("a real program", "program")
    if spec.pcap:
        raise needs_mininet("a capture", "pcap")


def _bind(requests: list[PortRequest], stack: ExitStack) -> _Bound:
    """Bind the ports, and return each request with its port. Required ports come first."""
    bound = {}
    for request in sorted(requests, key=lambda request: not request.exact_port):
        port, sockets = bind_sockets(request)
        bound[request] = replace(request, local_port=port), stack.enter_context(closing(sockets["tcp"]))
    return dict(bound[request] for request in requests)


def _with_relays(plan: Plan, experiment: Experiment, ports: dict[Address, Port[Any]], folder: Path) -> Plan:
    """The plan with models that lead to real engines."""
    devices = dict(plan.devices)
    relay = partial(Relay, ports)
    if not experiment.gateways:
        sink = experiment.topology.sink
        nodes = tuple(
            replace(node, make=partial(ListingSink, node.make)) if node.name == SINK else node
            for node in devices[sink].nodes
        )
        devices[sink] = merge_plans(
            replace(devices[sink], nodes=nodes), DevicePlan(bindings=(http_binding(),))
        )
    devices = with_binding(devices, replace(http_binding(), model=relay))
    devices = with_binding(devices, replace(redis_port(()), model=relay))
    return _for_live_world(replace(plan, devices=devices), folder)


def _for_live_world(plan: Plan, folder: Path) -> Plan:
    """The plan with a folder for tasks and today's date, and without the records that only a report reads."""
    devices = with_binding(plan.devices, replace(scratch_binding(), model=partial(FolderScratch, folder)))
    return replace(plan, devices=devices, epoch_s=time.time(), find_observations=None, subscribers=())


def _ports(
    experiment: Experiment, bound: _Bound, client: SimulationClient, pacer: Pacer, folder: Path, token: str
) -> Iterator[Port[Any]]:
    stores = {port.device: (LOCALHOST, port.local_port) for port in bound if port.port != server.PORT}
    paused_store = PausedStore(experiment, pacer.world) if experiment.tier else None
    for port, listening in bound.items():
        if port.port == server.PORT:
            config = HttpConfig(token=token, sources=sources_of(experiment.spec, live=True), bound=listening)
            yield HttpPort(pacer, port.device, folder, HttpBinding(config, supervisor=client), paused_store)
        else:
            listener = Listener(advertised=stores, password=token.encode(), bound=listening)
            yield RedisPort(pacer, port.device, folder, RedisBinding(stores, [listener]), listening)


def _recognises_owner() -> bool:
    """Whether this system names the user behind a connection. Some Linux sandboxes do not."""
    with socket.create_server((LOCALHOST, 0)) as listening:
        address = listening.getsockname()
        with socket.create_connection(address) as client:
            return from_owner(client.getsockname(), address)


@contextmanager
def _stopping_on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """Let the first signal call `stop`. The HTTP server would swallow a KeyboardInterrupt in a request."""
    previous: dict[int, Any] = {}

    def on_signal(*_: object) -> None:
        stop()
        for number in previous:  # A second signal also ends a node that never returns.
            signal.signal(number, signal.default_int_handler)

    if threading.current_thread() is threading.main_thread():
        for name in _ENDING_SIGNALS:
            number = getattr(signal, name, None)
            if number is not None and callable(signal.getsignal(number)):
                previous[number] = signal.signal(number, on_signal)
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
