"""A cluster is upgraded one host at a time from the real code of a release, while readings arrive."""

import json
import re
import shutil
import subprocess
import sys
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from itertools import count
from unittest.mock import patch

import pytest

from gateway.cluster.config import load
from gateway.cluster.folder import store_of
from gateway.cluster.stamp import read_levels
from gateway.service.ports import chosen_ports
from kv import service
from kv.features import NEWEST
from kv.service.checking import check
from kv.service.connection import use
from tests.gateway.service.administration import admin_token, birdhouse
from tests.gateway.service.model.clients import Client
from tests.gateway.service.model.wrong_clock import set_error, with_clock
from tests.gateway.service.packing import blocks_in, eager_birdhouse
from tests.gateway.service.served import Served
from tests.ports import free_port
from tests.releases import LAST_RELEASE, unpack_release
from tests.waiting import PATIENCE_S, until

pytestmark = [pytest.mark.integration, pytest.mark.linux]

HOSTS = "abc"
POLL_S = 0.2
DAY_S = 86_400


def released_birdhouse(release, folder):
    """The command line of a release, unpacked from this repository's history."""
    unpack_release(release, folder)
    program = f"import sys; sys.path.insert(0, {str(folder)!r}); from birdhouse.cli import main; main()"
    return sys.executable, "-c", program


class Farm:
    """Three machines that a release has set up, and a sensor that sends old readings to each in turn."""

    def __init__(self, folder, release):
        self.folder = folder
        self.admin = folder / "admin"
        self.old = released_birdhouse(release, folder / "release")
        self.new = eager_birdhouse(folder / "never-crash")
        self.machines = {}
        self.acknowledged = []
        port = free_port()
        ports = chosen_ports(port, {"nodes": port + 6})
        arguments = [f"{host}=127.{port >> 8}.{port & 255}.{last}" for last, host in enumerate(HOSTS, 1)]
        arguments += [f"--port={name}={number}" for name, number in ports.items()]
        init = [*self.old, "cluster", "init", self.admin, "--groups=1", *arguments]
        subprocess.run(init, check=True, capture_output=True)
        self.clients = {}
        for host in HOSTS:
            shutil.copytree(self.admin / host, folder / host)
            self.clients[host] = Client(load(self.admin).hosts[host].address, ports, admin_token(self.admin))

    def start(self, host, command):
        self.machines[host] = Served(self.folder / host, "--host", host, command=command)
        return self.machines[host]

    def stop(self, host):
        machine = self.machines.pop(host)
        machine.process.terminate()
        machine.process.wait(PATIENCE_S)
        print(f"-- the log of {host}\n{machine.said()}")
        assert "Traceback" not in machine.said()

    def close(self):
        with ExitStack() as stopping:
            for host in list(self.machines):
                stopping.callback(self.stop, host)

    def upgrade(self, host):
        """Restart a host with today's code and with packing, and wait until every gateway stores again."""
        self.stop(host)
        file = self.folder / host / "cluster.toml"
        file.write_text(file.read_text().replace("[storage]\n", "[storage]\npack = true\n"))
        self.start(host, self.new).until("ready; ")
        goal = len(self.acknowledged) + 3 * len(HOSTS)
        until(lambda: len(self.acknowledged) >= goal)

    @contextmanager
    def sending(self):
        stop = threading.Event()

        def send():
            for number in count():
                # The times jump back and forth, so that readings land among the blocks.
                body = json.dumps({"time": 1_750_000_000 + number * 7919 % 30_000, "value": number}).encode()
                client = self.clients[HOSTS[number % len(HOSTS)]]
                while not accepts(client, "/api/v1/topics/birdhouse/nest/level", body):
                    stop.wait(POLL_S)
                    if has_failed.is_set():
                        return
                self.acknowledged.append(number)
                if stop.wait(0.05):
                    return

        has_failed = threading.Event()
        sensor = threading.Thread(target=send)
        sensor.start()
        try:
            yield
            stop.set()
            sensor.join(PATIENCE_S)
        finally:
            stop.set()
            has_failed.set()
            sensor.join()

    def execute(self, text):
        command = tuple(text.encode().split())
        outcome = use(store_of(self.admin), lambda client: client.store.do(command), PATIENCE_S).outcome
        assert not outcome.failure
        return outcome.value

    def assert_replicas_are_equal(self):
        until(lambda: all(group.passed for group in check(store_of(self.admin))), POLL_S)
        assert not any(replica.damage_count for replica in self.replicas())  # none had to be rebuilt

    def status(self, exit_code=0):
        return birdhouse("kv", "status", "--dir", self.admin, exit_code=exit_code)

    def replicas(self):
        return service.status(store_of(self.admin)).replicas

    def run_sql(self, exit_code=0):
        query = "select count(*) as readings from readings"
        return birdhouse("job", "sql", query, "--format", "csv", "--dir", self.admin, exit_code=exit_code)

    def count_by_sql(self):
        return int(re.search(r"readings (\d+)", self.run_sql())[1])

    def values_at(self, host):
        return sorted(row.item.content for row in self.clients[host].observations("nest", "level"))


def accepts(client, path, body):
    """Any failure counts as no acknowledgement. A release that is being stopped may even answer 500."""
    connection = HTTPConnection(client.address, client.ports["http"], timeout=PATIENCE_S)
    with suppress(OSError, HTTPException), closing(connection):
        connection.request("POST", path, body, {"Authorization": f"Bearer {client.token}"})
        with connection.getresponse() as response:
            return response.status == HTTPStatus.OK
    return False


def check_that_new_features_wait(farm):
    advice = "upgrade c (release 0.3.0)"
    farm.machines["a"].until(advice)
    assert advice in farm.status()
    assert advice in farm.run_sql(exit_code=1)
    assert advice in birdhouse("device", "add", "pond", "--dir", farm.admin, exit_code=2)
    backup = farm.folder / "backup"
    birdhouse("kv", "backup", backup, "--dir", farm.admin)
    assert advice in birdhouse("kv", "restore", backup, "--merge", "--dir", farm.admin, exit_code=2)
    assert not blocks_in(farm.admin)


def check_that_old_features_go_on(farm, release):
    farm.machines["a"].until(f"the upgrade is not complete: upgrade c (release {release})")
    assert f"upgrade c (release {release})" in farm.run_sql(exit_code=1)  # its jobs give other results
    until(lambda: blocks_in(farm.admin), POLL_S)


def check_that_an_old_host_is_refused(farm, release):
    farm.stop("c")
    restart = [*farm.old, "serve", "--host", "c", "--dir", farm.folder / "c"]
    (farm.folder / "c/cluster.toml").write_text((farm.admin / "cluster.toml").read_text())
    refused = subprocess.run(restart, capture_output=True, text=True, check=False, timeout=PATIENCE_S)
    assert (refused.returncode, "stamp.json" in refused.stderr) == (2, True)

    # With an empty disk, only the other hosts can know better.
    shutil.rmtree(farm.folder / "c/data")
    farm.start("c", farm.old)
    refusal = f"are refused: upgrade c (release {release})"
    farm.machines["a"].until(refusal)
    # A host that is still creating its files may need more than the usual second to answer.
    with patch("kv.service.connection._TLS_TRY_S", PATIENCE_S):
        assert refusal in farm.status(exit_code=1)  # c answers, but has no vote
        replicas = farm.replicas()
    assert {(replica.role, replica.keys) for replica in replicas if replica.host == "c"} == {("joining", 0)}
    assert farm.values_at("a") == farm.acknowledged


def upgrade_while_sending(farm, check_mixed_cluster):
    """Upgrade each host, and check every reading. `check_mixed_cluster` runs while only c is old."""
    for host in HOSTS:
        farm.start(host, farm.old)
    for machine in farm.machines.values():
        machine.until("ready; ")
    with farm.sending():
        until(lambda: len(farm.acknowledged) >= len(HOSTS))
        farm.upgrade("a")
        farm.upgrade("b")
        check_mixed_cluster()
        farm.upgrade("c")
        until(lambda: blocks_in(farm.admin), POLL_S)

    for host in HOSTS:
        assert farm.values_at(host) == farm.acknowledged
        until(lambda host=host: read_levels(farm.folder / host / "data").in_use == NEWEST)
    assert farm.count_by_sql() == len(farm.acknowledged)
    assert "upgrade" not in farm.status()
    farm.assert_replicas_are_equal()


@pytest.mark.parametrize("release", ["0.9.0", LAST_RELEASE])
def test_hosts_of_a_recent_release_are_upgraded_one_at_a_time(tmp_path, release):
    def check_that_the_old_host_serves_packed_readings():
        until(lambda: blocks_in(farm.admin), POLL_S)
        acknowledged = set(farm.acknowledged)
        until(lambda: acknowledged <= set(farm.values_at("c")), POLL_S)

    with closing(Farm(tmp_path, release)) as farm:
        upgrade_while_sending(farm, check_that_the_old_host_serves_packed_readings)


@pytest.mark.parametrize("release", ["0.3.0", "0.4.0", "0.5.0"])
def test_hosts_of_an_older_release_are_upgraded_one_at_a_time(tmp_path, release):
    with closing(Farm(tmp_path, release)) as farm:
        if release == "0.3.0":
            upgrade_while_sending(farm, lambda: check_that_new_features_wait(farm))
        else:
            upgrade_while_sending(farm, lambda: check_that_old_features_go_on(farm, release))
        check_that_an_old_host_is_refused(farm, release)


def test_0_6_0_is_upgraded_while_the_clocks_step(tmp_path):
    farm = Farm(tmp_path, "0.6.0")
    clock = tmp_path / "clock"
    shift = f"import os, time; time.time = lambda real=time.time: real() + int(os.readlink({str(clock)!r})); "
    farm.old = (*farm.old[:-1], shift + farm.old[-1])
    farm.new = with_clock(clock, farm.new)

    def start_all(error_s):
        set_error(clock, error_s)
        for machine in [farm.start(host, farm.old) for host in HOSTS]:
            machine.until("ready; ")

    with closing(farm):
        start_all(0)
        for key, days in (("day", 1), ("week", 7), ("month", 30)):
            farm.execute(f"SET {key} 1 EX {days * DAY_S}")
        farm.close()
        start_all(10 * DAY_S)
        with farm.sending():
            until(lambda: farm.execute("GET week") is None, POLL_S)
            farm.upgrade("a")
            set_error(clock, 5 * DAY_S)
            until(lambda: farm.execute("GET week"), POLL_S)  # All replicas still do as 0.6.0 does.
            assert farm.execute("INCR week") == 2
            farm.upgrade("b")
            farm.assert_replicas_are_equal()
            farm.upgrade("c")
            for host in HOSTS:
                until(lambda host=host: read_levels(farm.folder / host / "data").in_use == NEWEST)
            set_error(clock, 0)
            farm.execute("SET lock 1 PX 500")
            until(lambda: farm.execute("GET lock") is None, POLL_S)
        assert [farm.execute(f"GET {key}") for key in ("day", "week", "month")] == [None, b"2", b"1"]
        for host in HOSTS:
            assert farm.values_at(host) == farm.acknowledged
        farm.assert_replicas_are_equal()
        check_that_an_old_host_is_refused(farm, "0.6.0")
