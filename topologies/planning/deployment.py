"""What `birdhouse up` adds to a plan: HTTP and CoAP servers on the gateways, DNS, and forwarded ports."""

from __future__ import annotations

from collections.abc import Mapping
from math import ceil, inf
from typing import TYPE_CHECKING

import msgspec

from edge.caching.node import NAME as CACHING
from edge.caching.node import POSTED
from edge.coap.messages import ENDPOINT as COAP
from edge.coap.messages import PORT as COAP_PORT
from gateway.deployment import with_binding, with_unprivileged_jobs
from gateway.experiments.dns.plan import NAMES_PORT, Served, names_plan
from gateway.experiments.dns.server import NAME as DNS
from gateway.experiments.dns.server import PORT as DNS_PORT
from gateway.ingest.coap import NAME as COAP_INGEST
from gateway.ingest.coap import RESOURCE, coap_ingest_plan
from gateway.ingest.http.clients.supervisor_client import WINDOW_S_MIN, NetworkInfo
from gateway.ingest.http.server import PORT as HTTP_PORT
from gateway.ingest.http.server import HttpConfig, http_binding
from gateway.observations.formats.source import Source
from kv.redis.binding import PORT as REDIS_PORT
from kv.redis.binding import Listener, redis_port
from topologies.faults.timeline import timeline
from topologies.planning.common_nodes import spec_programs
from topologies.planning.endpoint import Endpoint as Endpoint  # noqa: PLC0414
from topologies.planning.experiment import Experiment
from topologies.planning.gateways import sources_of
from topologies.planning.plain import plain_plan
from topologies.planning.plan import build_plan
from topologies.spec.model import Spec
from underlay.errors import InputError, unknown
from underlay.hosting.local_ports import PortRequest
from underlay.network import addresses
from underlay.plan import DOMAIN, DevicePlan, Plan, merge_plans
from underlay.program_service import PORT_MAX, Transport

if TYPE_CHECKING:
    from underlay.emulation.run.forwarding import PortForward

REDIS_EXTERNAL_PORT = 16_379
"""A storage host's second Redis port. It redirects clients to the forwarded ports on 127.0.0.1."""
LOCAL_DNS_PORT = 5353
MQTT = "mosquitto"
MQTT_PORT = 1883
LOCAL_INGEST_PORT = 5684
_ANY_FREE_PORT = 0
_UNPRIVILEGED_MIN = 1024
_PRIVILEGED_SHIFT = 8000
"""Only root can bind a lower port, so a program's port 80 is forwarded from 8080."""
_PERIOD_RATIO_MAX = 10

_EXAMPLE = '{"device": "phone", "sequence": 1, "kind": "temperature", "payload": {"h": 2150, "u": "Cel"}}'


def unending(experiment: Experiment) -> Experiment:
    """The experiment without an end: every fault with `for_s` ends, also after the spec's `duration_s`.

    Random and repeated faults are listed in advance, so they still begin only within `duration_s`.
    """
    spec = experiment.spec
    faults = timeline(spec, experiment.topology, unending=True)
    # A job's default time is counted back from the end, and a short duration puts it before the start.
    jobs = []
    for at_s, job in experiment.jobs:
        submit_s = at_s if at_s > 0 else spec.duration_s
        jobs.append((submit_s, job))
    return msgspec.structs.replace(experiment, unending=True, faults=faults, jobs=tuple(jobs))


def live_plan(experiment: Experiment, token: str = "", file: str = "") -> Plan:
    """The plan without an end, with HTTP, CoAP ingest and DNS. `token` is as in `topologies.up`.

    The dashboard shows the name of the spec's `file` if the spec has no `name` of its own.
    """
    if experiment.spec.is_plain:
        return plain_plan(experiment)
    return _with_names(plan_without_names(experiment, token, file), experiment)


def plan_without_names(experiment: Experiment, token: str = "", file: str = "") -> Plan:
    """Like `live_plan`, without DNS. A simulation has no port on which anybody could ask for a name."""
    plan = build_plan(msgspec.structs.replace(experiment, unending=True))
    plan = msgspec.structs.replace(plan, duration_s=inf, devices=with_unprivileged_jobs(plan.devices))
    sources = sources_of(experiment.spec, live=True)
    for gateway in experiment.gateways:
        plan = _with_coap_ingest(plan, gateway, sources)
        server = http_binding(HttpConfig(token=token, sources=sources), network_info(experiment, file))
        device_plan = merge_plans(plan.devices[gateway], DevicePlan(bindings=(server,)))
        plan = msgspec.structs.replace(plan, devices={**plan.devices, gateway: device_plan})
    return plan


def _with_names(plan: Plan, experiment: Experiment) -> Plan:
    """Add a name server to each sink, and an announcer to each device."""
    topology = experiment.topology
    roles = {name: str(role) for name, role in topology.roles.items()}
    served = Served(
        mqtt=dict.fromkeys(devices_running(plan, MQTT), MQTT_PORT),
        coap=dict.fromkeys(devices_running(plan, COAP), COAP_PORT),
        # Upstream gateways cannot replace a sink's gateway, so they are not listed for the service.
        http={sink: HTTP_PORT for sink in topology.sinks if sink in experiment.gateways},
    )
    kinds = {device: [sensor.kind for sensor in sensors] for device, sensors in experiment.sources.items()}
    dns_plans = names_plan(
        addresses(topology.network),
        topology.sinks,
        roles=roles,
        kinds=kinds,
        served=served,
        storage=experiment.tier,
    )
    devices = {device: merge_plans(parts, dns_plans.get(device)) for device, parts in plan.devices.items()}
    return msgspec.structs.replace(
        plan, devices=devices, name_servers=topology.sinks, search_domain=DOMAIN, unmetered_port=NAMES_PORT
    )


def network_info(experiment: Experiment, file: str) -> NetworkInfo:
    """What the dashboard shows of the experiment. `file` is as in `live_plan`."""
    spec, topology = experiment.spec, experiment.topology
    title = file if file and spec.name == Spec().name else spec.name
    roles = {name: str(role) for name, role in topology.roles.items()}
    window_s = rate_window_s(experiment)
    return NetworkInfo(
        title,
        topology.network,
        roles,
        experiment.name,
        spec.storage.kind,
        window_s,
        labels=dict(topology.labels),
    )


def rate_window_s(experiment: Experiment) -> float:
    """The time over which the dashboard averages rates: whole periods, so that steady traffic looks steady.

    It follows the slowest sensor, but not one that is far slower than the rest. With a photograph a day and a
    temperature every second, the map would otherwise show yesterday's paths.
    """
    periods_s = []
    for device, sensors in experiment.sources.items():
        sleep = experiment.topology.network.device(device).sleep
        for sensor in sensors:
            if sleep is None:
                periods_s.append(sensor.period_s)
            else:  # A sleeper sends several readings at once.
                periods_s.append(max(sensor.period_s, sleep.interval_s or sleep.batch_size * sensor.period_s))
    if not periods_s:
        return WINDOW_S_MIN
    limit_s = _PERIOD_RATIO_MAX * max(min(periods_s), WINDOW_S_MIN)
    period_s = max(period_s for period_s in periods_s if period_s <= limit_s)
    return float(round(period_s * ceil(WINDOW_S_MIN / period_s)))  # Usage is recorded each second.


def with_deferred_programs(plan: Plan, experiment: Experiment) -> Plan:
    """Defer each `[[program]]`. Brokers and an architecture's own programs start as usual."""
    replace = msgspec.structs.replace
    devices = dict(plan.devices)
    for device, user_programs in spec_programs(experiment).items():
        programs = tuple(
            replace(program, deferred=program in user_programs) for program in devices[device].programs
        )
        devices[device] = replace(devices[device], programs=programs)
    return replace(plan, devices=devices)


def _with_coap_ingest(plan: Plan, sink: str, sources: tuple[Source, ...]) -> Plan:
    """Add CoAP ingest to a device. It shares one endpoint with the caching node, if there is one."""
    device_plan = plan.devices[sink]
    if any(node.name == CACHING for node in device_plan.nodes):
        ingest = coap_ingest_plan(CACHING, sources=sources, posted=tuple(POSTED))
    else:
        ingest = coap_ingest_plan(COAP_INGEST, sources=sources, posted=())
    bindings = tuple(binding for binding in device_plan.bindings if binding.name != COAP)
    device_plan = merge_plans(msgspec.structs.replace(device_plan, bindings=bindings), ingest)
    return msgspec.structs.replace(plan, devices={**plan.devices, sink: device_plan})


def ports_to_forward(experiment: Experiment, plan: Plan, ports: Mapping[str, int]) -> list[PortRequest]:
    """The ports to forward. `ports` are the user's choices by name; invalid ones raise InputError."""
    built_in = [] if plan.plain else _built_in_ports(experiment, plan)
    return _with_user_ports(_with_program_ports(built_in, plan), ports)


def simulated_ports(experiment: Experiment, ports: Mapping[str, int]) -> list[PortRequest]:
    """Like `ports_to_forward`, for a simulation: HTTP first, also without a gateway, and then Redis."""
    gateways = list(experiment.gateways) or [experiment.topology.sink]
    http = _one_each("http", gateways, HTTP_PORT, HTTP_PORT, "tcp")
    return _with_user_ports([*http, *_redis_ports(experiment)], ports)


def _with_user_ports(endpoints: list[PortRequest], ports: Mapping[str, int]) -> list[PortRequest]:
    names = [endpoint.name for endpoint in endpoints]
    for name, port in ports.items():
        if name not in names:
            raise unknown("endpoint", name, names, "--port")
        if not 0 <= port <= PORT_MAX:
            raise InputError(
                f"port {port} is out of range (1 to {PORT_MAX})", key="--port", hint="0 selects a free port"
            )
    return [_with_user_port(endpoint, ports) for endpoint in endpoints]


def _built_in_ports(experiment: Experiment, plan: Plan) -> list[PortRequest]:
    hub = experiment.topology.hub
    gateways = list(experiment.gateways)

    endpoints = _one_each("http", gateways, HTTP_PORT, HTTP_PORT, "tcp")
    brokers = list(experiment.brokers[:1])
    if hub not in brokers and hub in devices_running(plan, MQTT):  # as for a gateway's MQTT destination
        brokers.append(hub)
    endpoints += _one_each("mqtt", brokers, MQTT_PORT, MQTT_PORT, "tcp")
    coap_servers = devices_running(plan, COAP)
    for device in (hub, *experiment.sources):
        if device in coap_servers:
            endpoints.append(PortRequest("coap", device, COAP_PORT, COAP_PORT, ("udp",)))
            break
    for request in _one_each("coap-ingest", gateways, COAP_PORT, LOCAL_INGEST_PORT, "udp"):
        if any(node.name == COAP_INGEST for node in plan.devices[request.device].nodes):
            endpoints.append(request)
    endpoints += _one_each("dns", devices_running(plan, DNS), DNS_PORT, LOCAL_DNS_PORT, "udp", "tcp")
    return endpoints + _redis_ports(experiment)


def _one_each(
    name: str, devices: list[str], port: int, first_local_port: int, *transports: Transport
) -> list[PortRequest]:
    """Request one port per device. The first is called `name`, and the others `name-DEVICE`."""
    requests: list[PortRequest] = []
    for n, device in enumerate(devices):
        endpoint_name = name if n == 0 else f"{name}-{device}"
        requests.append(PortRequest(endpoint_name, device, port, first_local_port + n, transports))
    return requests


def _redis_ports(experiment: Experiment) -> list[PortRequest]:
    return [
        PortRequest(f"redis-{host}", host, REDIS_EXTERNAL_PORT, REDIS_PORT + n)
        for n, host in enumerate(experiment.topology.storage)
    ]


def _with_program_ports(built_in: list[PortRequest], plan: Plan) -> list[PortRequest]:
    """Add an endpoint for each port of each program on each device."""
    by_name = {endpoint.name: endpoint for endpoint in built_in}
    taken = {endpoint.local_port for endpoint in built_in}
    placed = [
        (device, program) for device, device_plan in plan.devices.items() for program in device_plan.programs
    ]
    for device, program in placed:
        for declared in program.ports:
            name = f"{program.name}-{device}"
            if len(program.ports) > 1:
                name += f"-{declared.port}"
            if name in by_name:
                hint = f"rename the program {program.name!r}"
                raise InputError(f"two endpoints would be named {name!r}", key="program", hint=hint)
            if declared.port >= _UNPRIVILEGED_MIN:
                default_port = declared.port
            else:
                default_port = declared.port + _PRIVILEGED_SHIFT
            local_port = _first_free_port(declared.local_port or default_port, taken)
            taken.add(local_port)
            by_name[name] = PortRequest(
                name, device, declared.port, local_port, declared.transports, of_program=True
            )
    return list(by_name.values())


def _first_free_port(wanted_port: int, taken: set[int]) -> int:
    for port in range(wanted_port, PORT_MAX + 1):
        if port not in taken:
            return port
    return _ANY_FREE_PORT


def with_redis_listeners(plan: Plan, ways: list[PortForward], token: str = "") -> Plan:
    """Add the external Redis listeners, which advertise the local ports and ask guests for the token."""
    stores = [forward for forward in ways if forward.name.startswith("redis-") and not forward.of_program]
    advertised = {forward.device: ("127.0.0.1", forward.local_port) for forward in stores}
    external = Listener(port=REDIS_EXTERNAL_PORT, advertised=advertised, password=token.encode())
    binding = redis_port(tuple(advertised), (Listener(), external))
    return msgspec.structs.replace(plan, devices=with_binding(plan.devices, binding))


def describe_endpoints(experiment: Experiment, ways: list[PortForward]) -> list[Endpoint]:
    """Describe each forwarded port, with an example command."""
    return [
        Endpoint(forward.name, forward.device, forward.local_port, _example_command(experiment, forward))
        for forward in ways
    ]


def describe_simulated(ports: list[PortRequest], token: str) -> list[Endpoint]:
    """Like `describe_endpoints`. The commands carry `token`, unless it is empty."""
    endpoints = []
    for port in ports:
        if port.port == HTTP_PORT:
            command = f"http://127.0.0.1:{port.local_port}/" + (f"#token={token}" if token else "")
        else:
            command = f"redis-cli -c -p {port.local_port}" + (
                f" --no-auth-warning -a {token}" if token else ""
            )
        endpoints.append(Endpoint(port.name, port.device, port.local_port, command))
    return endpoints


def _example_command(experiment: Experiment, forward: PortForward) -> str:
    port = forward.local_port
    if forward.of_program:
        if "tcp" in forward.sockets:
            return f"nc 127.0.0.1 {port}"
        return f"nc -u 127.0.0.1 {port}"
    source = experiment.topology.hub
    kind = "temperature"
    if experiment.sources:
        source, sensors = next(iter(experiment.sources.items()))
        kind = sensors[0].kind
    commands = {
        "http": f"curl http://127.0.0.1:{port}/api/v1/devices  # browser: http://127.0.0.1:{port}/",
        "mqtt": f"mosquitto_sub -p {port} -t 'birdhouse/+/{kind}' -F '%t %l bytes'",
        "coap": f"coap-client-notls -m get coap://127.0.0.1:{port}/{source}/{kind}",
        "coap-ingest": (
            f"coap-client-notls -m post -t 50 -e '{_EXAMPLE}' coap://127.0.0.1:{port}/{RESOURCE}"
        ),
        "dns": f"dig @127.0.0.1 -p {port} {source}.{DOMAIN}",
    }
    service = forward.name.removesuffix(f"-{forward.device}")
    return commands.get(service, f"redis-cli -c -p {port}")


def _with_user_port(request: PortRequest, ports: Mapping[str, int]) -> PortRequest:
    if request.name not in ports:
        return request
    return msgspec.structs.replace(request, local_port=ports[request.name], exact_port=True)


def devices_running(plan: Plan, name: str) -> list[str]:
    """Devices with a binding or a program of that name."""
    devices: list[str] = []
    for device, device_plan in plan.devices.items():
        has_binding = any(binding.name == name for binding in device_plan.bindings)
        has_program = any(program.name == name for program in device_plan.programs)
        if has_binding or has_program:
            devices.append(device)
    return devices
