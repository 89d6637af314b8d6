"""What runs on one machine of a service: the nodes and bindings of its storage and gateway processes."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from shlex import quote

import msgspec

from edge.coap.access import CoapAccess
from gateway.cluster.config import Cluster
from gateway.cluster.folder import Machine
from gateway.cluster.stamp import read_levels
from gateway.delivery.destinations.dispatch import bindings as destination_bindings
from gateway.delivery.routing.config import live_sources
from gateway.delivery.routing.names import STORE
from gateway.delivery.spool import PREFIX as SPOOLS
from gateway.delivery.spool import Bounds
from gateway.deployment import with_unprivileged_jobs
from gateway.devices.registry import PREFIX as LATEST_VALUES
from gateway.ingest.coap import NAME as COAP_INGEST
from gateway.ingest.coap import coap_ingest_plan
from gateway.ingest.http.clients.supervisor_client import NetworkInfo
from gateway.ingest.http.server import HttpConfig, http_binding
from gateway.ingest.mqtt import endpoint as mqtt
from gateway.ingest.mqtt.intake import NAME as MQTT_INGEST
from gateway.mapreduce.engine.coordinator import CoordinatorConfig
from gateway.mapreduce.engine.deployment import Connect, jobs_plan
from gateway.mapreduce.engine.messages import JOBS, WORKER
from gateway.mapreduce.engine.rpc import STUB
from gateway.messages import NODE
from gateway.node import Gateway, GatewayConfig
from gateway.observations.formats.source import ESPHOME, Source
from gateway.observations.validation import Limits
from gateway.service.examples import example_commands
from gateway.service.feature_level import REPORTER, SharedLevels
from gateway.service.options import Options
from gateway.service.ports import Endpoint, client_endpoints
from gateway.service.reporting import ReportBoard, reporter_plan, reporter_port, reports_for_metrics
from gateway.storage.retention.holds import LimitStatus
from kv.client import Client
from kv.redis.binding import Listener, redis_port
from kv.tiers import Tier
from underlay.hosting.loopback import Site
from underlay.node import Context
from underlay.plan import DevicePlan, NodePlan, merge_plans
from underlay.security.access import Access

_NODES = (WORKER, NODE, JOBS, STUB, COAP_INGEST, MQTT_INGEST)
"""In the order of their ports. All machines must agree on it, so new nodes go last."""
_PLACEHOLDER_PORT = 0
"""`_with_ports` replaces it with the node's real port."""
_BATCH_OBSERVATIONS = 128
"""More than in an experiment, because a service reads the store several times before each write."""


def site_of(
    machine: Machine, options: Options, board: ReportBoard | None = None, levels: SharedLevels | None = None
) -> Site:
    """Plan this machine's devices. They serve the report on `board`. Writes nothing."""
    cluster = machine.cluster
    access = Access(machine.credentials, machine.identity, options.certificate)
    board = board or ReportBoard()
    levels = levels or saved_levels(machine)
    jobs = _jobs(cluster, _connect(cluster))
    ports = node_ports(cluster)
    devices = {}
    for device, host in cluster.devices.items():
        if host in machine.hosts:
            # A storage device has its host's name.
            if device == host:
                device_plan = _storage(machine, host, access, board, levels)
            else:
                device_plan = _gateway(machine, device, access, options, board)
            devices[device] = _with_ports(merge_plans(device_plan, jobs[device]), ports)
    return Site(
        machine.data,
        devices,
        cluster.addresses,
        ports=ports,
        identity=machine.identity,
        hosts=cluster.certificate_names,
        membership=None if cluster.local else levels,
    )


def saved_levels(machine: Machine) -> SharedLevels:
    """The feature levels with which this machine starts."""
    return SharedLevels(machine.cluster, machine.hosts, read_levels(machine.data))


def node_ports(cluster: Cluster) -> dict[str, int]:
    """The port of every node."""
    others = {node: port for port, node in enumerate(_NODES, cluster.first_free_port)}
    return cluster.node_ports | others | {REPORTER: reporter_port(cluster)}


def all_endpoints(cluster: Cluster, hosts: tuple[str, ...], options: Options) -> list[Endpoint]:
    """Everything on which these hosts may listen."""
    ports = node_ports(cluster).values()
    nodes = [Endpoint("nodes", cluster.hosts[host].address, port) for host in hosts for port in ports]
    return [*client_endpoints(cluster, hosts, options), *nodes]


def _jobs(cluster: Cluster, connect: Connect) -> dict[str, DevicePlan]:
    first, *others = cluster.gateways
    config = CoordinatorConfig(workers=(), inherits_store=True)
    engine = jobs_plan(first, cluster.tier.hosts, connect, config=config, other_coordinators=others)
    return with_unprivileged_jobs(engine)


def _storage(
    machine: Machine, host: str, access: Access, board: ReportBoard, levels: SharedLevels
) -> DevicePlan:
    advertised = machine.cluster.redis_endpoints
    listener = Listener(*advertised[host], advertised=advertised, access=access)
    nodes = (*machine.store_nodes(host), reporter_plan(machine.cluster, board, levels))
    return DevicePlan(nodes, (redis_port(advertised, [listener]),))


def _gateway(
    machine: Machine, device: str, access: Access, options: Options, board: ReportBoard
) -> DevicePlan:
    cluster = machine.cluster
    routing = machine.cluster.gateway
    host = cluster.devices[device]
    endpoints = {endpoint.name: endpoint for endpoint in client_endpoints(cluster, (host,), options)}
    sources = live_sources(routing.source, [routing])
    direct_sources = (*sources, *ESPHOME)
    access = msgspec.structs.replace(access, plain_text=cluster.ingest.plain_text)
    confirm_flags = f"--dir {quote(str(machine.folder))}"
    is_inherited = machine.inherited_limits() == cluster.retention.code
    limit_status = LimitStatus(
        cluster.retention,
        confirm_flags,
        board.post_hold,
        is_inherited,
        ambiguous=cluster.storage.ambiguous_limits,
    )
    limits = cluster.limits_following(limit_status)
    config = GatewayConfig(
        limits=limits,
        routing=msgspec.structs.replace(
            routing,
            spool_bytes=_spool_bytes(cluster),
            batch_observations=routing.batch_observations or _BATCH_OBSERVATIONS,
        ),
        peers=tuple(gateway for gateway in cluster.gateways if gateway != device),
        retention=cluster.retention,
        limit_status=limit_status,
        durable_registry=True,
        acknowledge_stored=True,
        follow_store=True,
        takes_imports=True,
        pack=cluster.storage.pack,
        keep_dead_letters=True,
        silent_after_s=cluster.ingest.silent_after_s,
    )
    connect = _connect(cluster)
    make_gateway = partial(Gateway, connect, config, access.credentials.devices)
    node = NodePlan(NODE, make_gateway, _PLACEHOLDER_PORT)
    if cluster.storage.replicas == 1:
        # This spares a small computer's disk. A sender keeps its reading until the store has it
        # (`acknowledge_stored`), and the latest values are found there again (`follow_store`).
        deferred = (SPOOLS + f"{STORE}:".encode(), LATEST_VALUES)
        node = msgspec.structs.replace(node, deferred_prefixes=deferred)
    title = machine.folder.name if cluster.local else host
    reports = partial(reports_for_metrics, cluster, machine.identity, host, board)
    http = http_binding(
        HttpConfig(
            endpoints["http"].port,
            endpoints["http"].ip,
            limits=limits,
            sources=direct_sources,
            access=access,
            host_reports=reports,
            mqtt_port=endpoints["mqtt"].port if "mqtt" in endpoints else None,
        ),
        NetworkInfo(title, storage=cluster.tier.kind, examples=example_commands(machine, endpoints)),
    )
    coap_ip = endpoints["coap"].ip
    unauthenticated_ip = coap_ip if options.open_coap else ""
    coap = CoapAccess(access.credentials, public_ip=unauthenticated_ip, loopback_ip=coap_ip)
    # Bindings start in this order, and then the node loads the devices' tokens. A port that opened before
    # the slow start of mosquitto would refuse valid tokens meanwhile.
    return merge_plans(
        DevicePlan((node,), tuple(destination_bindings(routing.destination))),
        _mqtt(cluster, endpoints.get("mqtt"), access, options, sources, connect=connect, limits=limits),
        coap_ingest_plan(limits=limits, port=endpoints["coap"].port, sources=direct_sources, access=coap),
        DevicePlan((), (http,)),
    )


def _spool_bytes(cluster: Cluster) -> int:
    """The size of a gateway's spool.

    A route or a device may get only half of a spool, and the largest message must fit there.
    """
    return max(cluster.gateway.spool_bytes or Bounds().bytes_max, 4 * cluster.ingest.payload_bytes)


def _mqtt(
    cluster: Cluster,
    local: Endpoint | None,
    access: Access,
    options: Options,
    sources: tuple[Source, ...],
    *,
    connect: Connect,
    limits: Limits,
) -> DevicePlan | None:
    if options.broker is not None:
        client_id = f"birdhouse-{cluster.id}"
        return mqtt.remote_plan(options.broker, client_id, connect, sources, _PLACEHOLDER_PORT, limits)
    if local is not None:
        listener = mqtt.Listener(local.ip, local.port, access, limits)
        return mqtt.local_plan(listener, (*sources, *ESPHOME), _PLACEHOLDER_PORT, connect)
    return None


def _with_ports(plan: DevicePlan, ports: Mapping[str, int]) -> DevicePlan:
    nodes = tuple(msgspec.structs.replace(node, port=ports[node.name]) for node in plan.nodes)
    return msgspec.structs.replace(plan, nodes=nodes)


def _connect(cluster: Cluster) -> Connect:
    return partial(_client, cluster.tier)


def _client(tier: Tier, lanes: int) -> Client[Context]:
    return Client(tier.directory(), lanes=lanes)
