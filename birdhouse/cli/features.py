"""Finds out which features work on this machine, by trying each on a small input."""

from __future__ import annotations

import socket
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import msgspec

from underlay.duckdb_guard import GUARD
from underlay.errors import BirdhouseError
from underlay.kernel.sockets import require_loopback
from underlay.kernel.system import LINUX
from underlay.support.packages import explaining_imports, require


class Feature(msgspec.Struct, frozen=True):
    """The result of trying a feature."""

    name: str
    works: bool
    problem: str = ""
    """Why it does not work, and what to do."""


def try_features() -> list[Feature]:
    """Try each feature that does not need Mininet.

    Workbooks and captures count as working if their package can be imported.
    """
    GUARD.try_import()
    trials: dict[str, Callable[[Path], object]] = {
        "kv serve": _store,  # The services come first, because they fork.
        "serve": _service,
        "jobs over files": _job,
        "simulation": _simulation,
        "SQL and Parquet": _sql,
        "workbooks": lambda _: require("python_calamine"),
        "packet captures": lambda _: require("scapy.layers.inet", "scapy.layers.inet6"),
    }
    return [_tried(name, trial) for name, trial in trials.items()]


def _tried(name: str, trial: Callable[[Path], object]) -> Feature:
    try:
        with tempfile.TemporaryDirectory(prefix="birdhouse-doctor-") as folder, explaining_imports("it"):
            trial(Path(folder))
    except BirdhouseError as error:
        return Feature(name, works=False, problem=str(error))
    except Exception as error:  # such as a library that was built for another machine
        return Feature(name, works=False, problem=f"{type(error).__name__}: {error}")
    return Feature(name, works=True)


def _store(folder: Path) -> None:
    """Start a host, which opens its disk and its ports."""
    from kv.service.bootstrap import new_tier
    from kv.service.service import DEFAULT_PORT, LOOPBACK, PORT_MAX, Service
    from underlay.hosting.loopback import LocalDevices

    require("rocksdict")
    layout = new_tier("paxos", hosts=1, groups=None, replicas=None, settings=None)
    port = min(PORT_MAX, *_free_ports(1))
    site = Service(layout, port).site(folder)
    if not LINUX:  # Only the addresses that the user has added exist, and a store may be using them.
        require_loopback([Service(layout, DEFAULT_PORT).address(layout.hosts[0])])
        site = msgspec.structs.replace(site, addresses=dict.fromkeys(site.addresses, LOOPBACK))
    with LocalDevices(site) as hosts:
        hosts.start()


def _service(folder: Path) -> None:
    """Create a service's folder and certificates, and start its storage host, gateway and broker."""
    from gateway.cluster.folder import ensure_local, open_machine
    from gateway.ingest.mqtt.endpoint import find_mosquitto
    from gateway.service.options import Options
    from gateway.service.plan import site_of
    from gateway.service.serving import check_broker
    from underlay.hosting.loopback import LocalDevices

    require("rocksdict")
    folder /= "service"
    http, mqtt, coap, redis = _free_ports(4)
    ensure_local(folder, replicas=1, http=http, mqtt=mqtt, coap=coap, redis=redis)
    machine = open_machine(folder, "")
    options = Options(local_broker=bool(find_mosquitto()))
    with machine.claim():
        if options.local_broker:
            check_broker(machine)
        if LINUX:  # Elsewhere, the user would first have to add this service's loopback address.
            with LocalDevices(site_of(machine, options)) as devices:
                devices.start()
                devices.stop()


def _free_ports(count: int) -> list[int]:
    """Binding to port 0 makes the system choose a free port. The sockets stay open, so the ports differ."""
    with ExitStack() as sockets:
        probes = [sockets.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [probe.getsockname()[1] for probe in probes]


def _job(folder: Path) -> None:
    from gateway.mapreduce.executors.local import run_local
    from gateway.mapreduce.jobs import ready_made

    (folder / "words.txt").write_bytes(b"blue tit\n")
    run_local(ready_made("wordcount"), [folder / "words.txt"])


def _simulation(folder: Path) -> None:
    import topologies

    spec = {
        "duration_s": 15,
        "deadline_s": 2,
        "network": {"shape": "star", "birdhouses": 1},
        "sensor": [{"kind": "temperature", "period_s": 1}],
    }
    topologies.run(spec, "star", fabric="simulation", report=False, out=folder / "run", say=lambda _: None)


def _sql(folder: Path) -> None:
    """Query a Parquet file as `job sql` does, which needs DuckDB's extensions for Parquet and time zones."""
    import duckdb

    from gateway.sql.job_sql import run_sql
    from gateway.tables.options import TableOptions

    file = str(folder / "readings.parquet")
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        database.sql("SELECT 1714521600 AS time, 'pond' AS device, 21 AS temperature").write_parquet(file)
    run_sql("SELECT count(*) FROM readings", [file], TableOptions())
