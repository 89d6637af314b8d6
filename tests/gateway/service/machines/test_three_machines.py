"""Follows the manual's page "Clusters" in network namespaces, with faults.

BIRDHOUSE_FAULTS sets the number of faults, and seeds the choice of their victims.
"""

from __future__ import annotations

import csv
import os
import shutil
import subprocess
import sys
from contextlib import ExitStack, closing
from itertools import cycle, islice
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from time import monotonic

import duckdb
import pytest
from msgspec.structs import replace

from kv.checking.history import Call
from kv.operations import Outcome
from tests.docs.manual import blocks
from tests.gateway.service.machines.clients import Clients
from tests.gateway.service.machines.faults import FAULTS
from tests.gateway.service.machines.network import Machine
from tests.gateway.service.machines.refusals import check_all_ports, check_refused
from tests.gateway.service.machines.workload import KEYS, KIND, Workload
from tests.kv.checking.redis_histories import find_violation
from tests.underlay.security.authorities import issued
from tests.waiting import until
from underlay.kernel.namespace import processes_in
from underlay.security.tls import ADMIN, Identity

GUIDE = blocks("docs/data/cluster.md")
FAULT_COUNT = int(os.environ.get("BIRDHOUSE_FAULTS", "3"))
CLOCKS = {"barn": (300, 1.005), "house": (-300, 0.995), "shed": (0, 1)}
FIRST_NODE_PORT = 7100


def shown(start):
    """The guide's block that starts like this."""
    (text,) = (block.text for block in GUIDE if block.text.startswith(start))
    return text


@pytest.mark.needs("systemd-analyze")
def test_the_systemd_unit_is_valid(tmp_path, monkeypatch):
    unit = tmp_path / "birdhouse@barn.service"
    unit.write_text(shown("[Unit]").replace("/opt/birdhouse", sys.prefix))
    # Without --user, the check needs /run/systemd, which a container lacks and only root can create.
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))
    command = ["systemd-analyze", "--user", "verify", unit]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert unit.name not in done.stderr  # An unknown key is only a warning.


@pytest.fixture
def new_machine():
    with TemporaryDirectory() as name, ExitStack() as stack:  # Other users cannot enter `tmp_path`.
        Path(name).chmod(0o755)
        yield lambda *arguments: stack.enter_context(closing(Machine(Path(name), *arguments)))


@pytest.mark.slow
@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.needs("curl")
@pytest.mark.needs("redis-cli")
@pytest.mark.needs("mosquitto_pub")
@pytest.mark.needs("coap-client-notls")
@pytest.mark.timeout(400 + 30 * FAULT_COUNT)
# In the Redis clients, `ssl.wrap_socket` leaks a socket that a kill resets just before the handshake.
@pytest.mark.filterwarnings("ignore:unclosed <ssl.SSLSocket:ResourceWarning")
def test_three_machines_keep_what_they_acknowledge(new_machine, tmp_path):
    desk = new_machine(100)
    machines = {host: new_machine(n, desk, CLOCKS[host]) for n, host in enumerate(CLOCKS, 1)}
    desk.run(shown("birdhouse cluster init"))
    clients = Clients(desk)
    deploy(clients, machines, *machines)
    await_ready(clients, machines)
    use_as_shown(clients, machines)
    old = shutil.copytree(clients.folder / "barn", tmp_path / "old")

    with closing(Workload(clients, machines)) as workload:
        workload.await_progress()
        inject_faults(clients, machines, workload)
        replace_barn(clients, machines, workload, new_machine(4, desk))
        # Every majority now includes the new machine.
        machines["house"].kill()
        workload.await_progress()
    check_readings(clients, machines["barn"], workload.acknowledged)
    machines["house"].start()
    check_history(clients, machines["barn"], workload.history)
    await_ready(clients, machines)
    check_job(desk, workload.acknowledged)
    print(f"{len(workload.acknowledged)} readings, {len(workload.history)} Redis calls")

    foreign = replace(issued(tmp_path / "other", ADMIN), ca=clients.ca)
    for machine in machines.values():
        check_all_ports(clients, machine, foreign)
        check_refused(
            clients, (machine.ip, FIRST_NODE_PORT), Identity(clients.ca, old / "host.pem", old / "host.key")
        )
    for machine in machines.values():
        check_log_and_stop(clients, machine)


def deploy(clients, machines, *to_start):
    for host, machine in machines.items():
        machine.receive(clients.folder / host)
    for host in to_start:
        machines[host].start(shown("birdhouse serve").replace("barn", host))


def await_ready(clients, machines):
    until(lambda: all(map(clients.ready, machines.values())), 0.3)


def use_as_shown(clients, machines):
    assert "leader" in clients.desk.run(shown("birdhouse kv status"))
    assert "pond" in clients.desk.run(f"set -e; export no_proxy='*'; {shown('mosquitto_pub')}")
    assert clients.redis_cli(machines["barn"].ip, clients.tokens["read"], "get", "gate") == "open"
    # The later reading comes first, which proves that the clocks are skewed.
    levels = [observation["payload"] for observation in clients.stored(machines["shed"].ip, "pond", "level")]
    assert levels == [42.5, 41.5]


def inject_faults(clients, machines, workload):
    rng = Random(FAULT_COUNT)
    for fault in islice(cycle(FAULTS), FAULT_COUNT):
        victim, *others = rng.sample(list(machines.values()), len(machines))
        print(f"{fault.__name__} {victim.ip}:", end=" ")
        started_s = monotonic()
        with fault(victim, others, rng):
            workload.await_progress()
            print(f"all clients wrote within {monotonic() - started_s:.1f} s,", end=" ")
        healed_s = monotonic()
        await_ready(clients, machines)
        print(f"ready {monotonic() - healed_s:.1f} s after its end")


def replace_barn(clients, machines, workload, spare):
    """It is cut off first, so that whatever it acknowledged on its own would be lost with its disk."""
    for host in ("house", "shed"):
        machines["barn"].cut(machines[host])
    workload.await_progress()
    machines["barn"].destroy()
    clients.desk.run(shown("birdhouse cluster replace barn 10."))
    machines["barn"] = spare
    deploy(clients, machines, "barn")
    clients.desk.run(shown("birdhouse cluster replace barn --dir"))
    await_ready(clients, machines)


def check_readings(clients, machine, acknowledged):
    for device in {reading.device for reading in acknowledged}:
        stored = [
            (
                observation["device"],
                observation["sequence"],
                observation["t_event"],
                observation["payload"]["celsius"],
            )
            for observation in clients.stored(machine.ip, device, KIND)
        ]
        assert stored == [reading for reading in acknowledged if reading.device == device]


def check_history(clients, machine, history):
    for key in KEYS:
        started_s = monotonic()
        value = clients.redis_cli(machine.ip, clients.tokens["read"], "get", key.decode())
        history.append(Call("redis-cli", (b"GET", key), started_s, monotonic(), Outcome(value.encode())))
    violation = find_violation(history)
    assert violation is None, str(violation)


def check_job(desk, acknowledged):
    with duckdb.connect() as database:
        database.execute("CREATE TABLE readings (device TEXT, sequence INT, unix_s BIGINT, celsius DOUBLE)")
        database.executemany("INSERT INTO readings VALUES (?, ?, ?, ?)", acknowledged)
        expected = database.execute(
            "SELECT device, strftime(epoch_ms(unix_s * 1000), '%Y-%m-%dT%H:00:00Z'), count(*), avg(celsius),"
            " min(celsius), max(celsius) FROM readings GROUP BY ALL ORDER BY ALL"
        ).fetchall()
    _, *rows = csv.reader(desk.run("birdhouse job run hourly --dir farm --format csv").splitlines())
    actual = sorted((device, window, *map(float, figures)) for device, _, window, *figures in rows)
    assert actual == expected


def check_log_and_stop(clients, machine):
    until(lambda: all(text in machine.log.read_text() for text in ("another cluster", "is not a member")))
    processes = [Path(f"/proc/{pid}") for pid in processes_in(machine.namespace)]
    assert {process.stat().st_uid for process in processes} == {machine.uid}
    visible = machine.log.read_text() + "".join((process / "cmdline").read_text() for process in processes)
    assert not any(token in visible for token in clients.tokens.values())
    assert machine.stop() == 0
    assert "Traceback" not in machine.log.read_text()
    until(lambda: not processes_in(machine.namespace))
