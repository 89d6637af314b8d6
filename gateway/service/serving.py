"""`birdhouse serve`: checks the arguments, the folder and the ports before it writes, then supervises."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from pathlib import Path

from edge.mqtt.broker_check import check_private_broker
from gateway.cluster.config import FILE, Cluster
from gateway.cluster.folder import DATA, Machine, ensure_local, open_machine
from gateway.ingest.mqtt.endpoint import find_mosquitto, remote_broker
from gateway.service.options import Options
from gateway.service.plan import all_endpoints
from gateway.service.ports import check_free, chosen_ports
from gateway.service.supervisor import MachineSupervisor
from kv.service.service import is_served
from underlay.errors import InputError
from underlay.hosting.preload import preload
from underlay.kernel.processes import handling
from underlay.kernel.sockets import require_loopback
from underlay.security.access import check_own_certificate
from underlay.support.files import create_folder
from underlay.support.packages import require


def serve(
    folder: str | Path = "birdhouse-data",
    *,
    host: str = "",
    port: int | None = None,
    ports: Mapping[str, int] | None = None,
    pack: bool | None = None,
    replicas: int | None = None,
    mqtt: str = "",
    mqtt_password_file: str | Path | None = None,
    mqtt_ca: str | Path | None = None,
    mqtt_cert: str | Path | None = None,
    mqtt_key: str | Path | None = None,
    open_coap: bool = False,
    tls_cert: str | Path | None = None,
    tls_key: str | Path | None = None,
    show_token: bool = False,
    say: Callable[[str], None] = print,
    ready: Callable[[dict[str, str]], object] | None = None,
) -> None:
    """Serve the gateway, the store, job workers and the dashboard until Ctrl-C or SIGTERM.

    It forks, so call it from a script and outside an event loop.

    Args:
        folder: holds the data, keys and settings. Without `host`, it is created at the first start.
        host: serve this machine of a cluster. By default, everything runs on loopback.
        port: the first of six consecutive ports. The folder remembers them.
        ports: single ports by name: http, mqtt, coap, redis or nodes.
        pack: store readings in compressed blocks, which Redis clients cannot read. The folder remembers it.
        replicas: 1 or 3 (the default) copies of the data. It is fixed at the first start.
        mqtt: the URL of a broker to subscribe to, instead of running mosquitto.
        mqtt_password_file, mqtt_ca, mqtt_cert, mqtt_key: files for connecting to that broker.
        open_coap: accept CoAP from everybody on the host's address.
        tls_cert, tls_key: your own certificate, for clients that connect by a DNS name.
        show_token: put the read token into the dashboard's link. Leave it off if `say` writes to a log.
        say: receives progress messages.
        ready: called once with the URLs by protocol, when readings can be stored. Supervision pauses until it
            returns. It may raise KeyboardInterrupt to stop the service.

    Raises InputError, before any data is changed, if the folder, a port, a certificate or mosquitto cannot be
    used. Raises RunFailed if no process can start.
    """
    require("rocksdict")
    files = {"password_file": mqtt_password_file, "ca": mqtt_ca, "certificate": mqtt_cert, "key": mqtt_key}
    stated_files = {name: Path(file).absolute() for name, file in files.items() if file is not None}
    if stated_files and not mqtt:
        raise InputError("the --mqtt-* options need a broker", hint="add --mqtt URL")
    options = Options(
        broker=remote_broker(mqtt, **stated_files) if mqtt else None,
        local_broker=not mqtt and bool(find_mosquitto()),
        open_coap=open_coap,
        certificate=_certificate(tls_cert, tls_key),
        show_token=show_token,
    )
    folder = Path(folder).absolute()
    stated_ports = chosen_ports(port, ports or {})
    if host:
        _refuse_cluster_settings(stated_ports, pack, replicas)
    with _interrupting_on_sigterm():
        if os.path.isdir(folder / DATA) and is_served(folder / DATA):
            raise InputError("is already served", file=folder, hint="stop that service, or use another --dir")
        if not host:
            ensure_local(folder, partial(_check_local, options), pack=pack, replicas=replicas, **stated_ports)
        machine = open_machine(folder, host)
        if options.certificate is not None:
            check_own_certificate(*options.certificate)
        supervisor = MachineSupervisor(machine, options, say, ready or (lambda _: None))
        supervisor.check_ports()
        with machine.claim():
            if options.local_broker:
                check_broker(machine)
            preload(["duckdb"])  # every task is a fork, and would import it again
            supervisor.run()


def check_broker(machine: Machine) -> None:
    """Raise Unavailable if mosquitto cannot start, because the machine's gateway would never get ready."""
    for gateway in machine.cluster.gateways:
        if machine.cluster.devices[gateway] in machine.hosts:
            # On a full disk the service must still answer reads. The gateway reports that error, and retries.
            with suppress(OSError):
                create_folder(machine.data / gateway)
                check_private_broker(machine.data / gateway)


def _refuse_cluster_settings(ports: Mapping[str, object], pack: bool | None, replicas: int | None) -> None:
    """Raise InputError if one machine is given a setting that all machines must share."""
    if ports:
        raise InputError("all machines use the same ports", key="--port", hint=f"set [ports] in {FILE}")
    if pack is not None:
        hint = f"set `pack = {str(pack).lower()}` under [storage] in {FILE}"
        raise InputError("is a setting of the whole cluster", key="--pack", hint=hint)
    if replicas is not None:
        hint = "omit it; `birdhouse cluster init` has set it"
        raise InputError("is a setting of the whole cluster", key="--replicas", hint=hint)


def _certificate(certificate: str | Path | None, key: str | Path | None) -> tuple[Path, Path] | None:
    if certificate is None and key is None:
        return None
    if certificate is None or key is None:
        raise InputError("--tls-cert and --tls-key must be given together")
    return Path(certificate).absolute(), Path(key).absolute()


def _check_local(options: Options, cluster: Cluster) -> None:
    if options.open_coap or options.certificate:
        raise InputError(
            "needs --host, because this service listens only on loopback",
            key="--open-coap" if options.open_coap else "--tls-cert",
            hint="`birdhouse cluster init` sets up one or more machines",
        )
    require_loopback(host.address for host in cluster.hosts.values())
    check_free(all_endpoints(cluster, tuple(cluster.hosts), options), local=True)


def _interrupting_on_sigterm() -> AbstractContextManager[None]:
    is_main = threading.current_thread() is threading.main_thread()
    if is_main:
        return handling(signal.SIGTERM, signal.default_int_handler)
    return nullcontext()
