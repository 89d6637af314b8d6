"""A cluster is upgraded from the real code of a release: from the last one while readings arrive."""

import json
import re
import shutil
import subprocess
import sys
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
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
from kv.features import LEVEL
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
BACKLOG = {
    "level": [{"value": value} for value in (5, 6, 5, 7)],
    "amount": [{"amount": amount, "transaction_code": f"TX-{amount}", "spin_code": 9} for amount in (2, 3)],
    "signal": [{"value": value, "wifi": {"password": "swordfish"}} for value in (-70, -71)],
    "lock": [{"value": 3, "master_pin": "112299", "stream": "rtsp://admin:swordfish@cam.example/h264"}],
}
"""Messages of one instant that 0.11.0 stored at other times or with other fields, by kind."""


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

    def count_by_sql(self):
        query = "select count(*) as readings from readings where device = 'nest'"
        table = birdhouse("job", "sql", query, "--format", "csv", "--dir", self.admin)
        return int(re.search(r"readings (\d+)", table)[1])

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


def start_all(farm, command):
    for machine in [farm.start(host, command) for host in HOSTS]:
        machine.until("ready; ")


def assert_is_upgraded(farm):
    for host in HOSTS:
        assert farm.values_at(host) == farm.acknowledged
        data = farm.folder / host / "data"
        until(lambda data=data: read_levels(data).hosts == dict.fromkeys(HOSTS, LEVEL))
    assert farm.count_by_sql() == len(farm.acknowledged)
    assert "refused" not in farm.status()
    farm.assert_replicas_are_equal()


def send_backlog(farm, host):
    """Send `BACKLOG` one message at a time. Return the number of rows of each kind."""
    client = farm.clients[host]
    for kind, messages in BACKLOG.items():
        for fields in messages:
            body = json.dumps({"time": 1_740_000_000} | fields).encode()
            until(partial(accepts, client, f"/api/v1/topics/birdhouse/till/{kind}", body), POLL_S)
    pages = {kind: client.request(f"/api/v1/devices/till/{kind}/observations") for kind in BACKLOG}
    return {kind: len(json.loads(page)["observations"]) for kind, page in pages.items()}


def test_hosts_of_the_last_release_are_upgraded_one_at_a_time(tmp_path):
    with closing(Farm(tmp_path, LAST_RELEASE)) as farm:
        start_all(farm, farm.old)
        rows = send_backlog(farm, "a")
        with farm.sending():
            until(lambda: len(farm.acknowledged) >= len(HOSTS))
            farm.upgrade("a")
            assert send_backlog(farm, "a") == rows
            farm.upgrade("b")
            until(lambda: blocks_in(farm.admin), POLL_S)
            acknowledged = set(farm.acknowledged)
            until(lambda: acknowledged <= set(farm.values_at("c")), POLL_S)
            assert farm.count_by_sql() >= len(acknowledged)
            farm.upgrade("c")
        assert send_backlog(farm, "c") == rows
        assert_is_upgraded(farm)


def test_a_new_cluster_forms_from_hosts_of_the_last_release_and_of_this_one(tmp_path):
    with closing(Farm(tmp_path, LAST_RELEASE)) as farm:
        for machine in [farm.start("a", farm.new), farm.start("b", farm.old), farm.start("c", farm.old)]:
            machine.until("ready; ")
        with farm.sending():
            until(lambda: len(farm.acknowledged) >= len(HOSTS))
        assert_is_upgraded(farm)


@pytest.mark.parametrize("release", ["0.3.0", "0.4.0", "0.6.0"])
def test_a_host_of_an_older_release_is_refused_until_it_is_upgraded(tmp_path, release):
    with closing(Farm(tmp_path, release)) as farm:
        start_all(farm, farm.old)
        with farm.sending():
            until(lambda: len(farm.acknowledged) >= len(HOSTS))
        farm.execute("SET gate open")
        farm.close()

        # The upgrade of c was forgotten.
        farm.start("c", farm.old)
        for machine in [farm.start(host, farm.new) for host in "ab"]:
            machine.until("c is refused because it runs release 0.6.0 or earlier: stop all hosts")
        until(lambda: "leader" in [replica.role for replica in farm.replicas()], POLL_S)
        farm.execute("SET pond full")
        # A host that has just started may need more than the usual second to answer.
        with patch("kv.service.connection._TLS_TRY_S", PATIENCE_S):
            assert "c is refused" in farm.status(exit_code=1)
            keys = {replica.host: replica.keys for replica in farm.replicas()}
        assert keys["c"] < max(keys["a"], keys["b"])

        farm.stop("c")
        farm.start("c", farm.new).until("ready; ")
        assert_is_upgraded(farm)
        assert [farm.execute("GET gate"), farm.execute("GET pond")] == [b"open", b"full"]

        farm.stop("c")
        downgrade = [*farm.old, "serve", "--host", "c", "--dir", farm.folder / "c"]
        refused = subprocess.run(downgrade, capture_output=True, text=True, check=False, timeout=PATIENCE_S)
        assert (refused.returncode, "stamp.json" in refused.stderr) == (2, True)


def test_keys_that_0_6_0_has_expired_stay_gone_when_the_clocks_step_back(tmp_path):
    farm = Farm(tmp_path, "0.6.0")
    clock = tmp_path / "clock"
    shift = f"import os, time; time.time = lambda real=time.time: real() + int(os.readlink({str(clock)!r})); "
    old = (*farm.old[:-1], shift + farm.old[-1])
    with closing(farm):
        set_error(clock, 0)
        start_all(farm, old)
        for key, days in (("day", 1), ("week", 7), ("month", 30)):
            farm.execute(f"SET {key} 1 EX {days * DAY_S}")
        farm.close()
        set_error(clock, 10 * DAY_S)
        start_all(farm, old)
        until(lambda: farm.execute("GET week") is None, POLL_S)
        set_error(clock, 5 * DAY_S)
        until(lambda: farm.execute("GET week"), POLL_S)  # Release 0.6.0 undoes the expiry.
        assert farm.execute("INCR week") == 2
        farm.close()

        set_error(clock, 0)
        start_all(farm, with_clock(clock, farm.new))
        farm.execute("SET lock 1 PX 500")
        until(lambda: farm.execute("GET lock") is None, POLL_S)
        assert [farm.execute(f"GET {key}") for key in ("day", "week", "month")] == [None, b"2", b"1"]
        farm.assert_replicas_are_equal()
