"""Hosts that each run under `kv serve --host` on one folder, and are upgraded one at a time."""

import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from threading import Event

import pytest
import redis

from kv import service
from kv.service.access import read_tokens
from kv.service.serving import has_rejoined
from tests.kv.service.running import PATIENCE_S
from tests.kv.service.running import until as until_status
from tests.launcher import BIRDHOUSE, MAIN
from tests.ports import free_port
from tests.releases import LAST_RELEASE, unpack_release
from tests.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.linux]

HOSTS = ("store1", "store2", "store3")


class Hosts:
    """The supervisors of a folder's hosts."""

    def __init__(self, folder):
        self.folder = folder
        self._processes = {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for host in list(self._processes):
            self.stop(host)

    def start(self, command, *hosts, options=()):
        for host in hosts:
            with self._log(host).open("wb") as log:
                arguments = ["kv", "serve", "--dir", self.folder, "--host", host, *options]
                self._processes[host] = subprocess.Popen([*command, *arguments], stderr=log)
        for host in hosts:
            until(lambda host=host: f"{host}: redis-cli" in self._log(host).read_text())

    def stop(self, host):
        process = self._processes.pop(host)
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE_S) == 0, self._log(host).read_text()

    def _log(self, host):
        return self.folder.with_name(f"{host}.log")


def all_have_rejoined(status):
    groups = {replica.group for replica in status.replicas}
    return all(has_rejoined(status, host, groups) for host in HOSTS)


@pytest.mark.parametrize("kind", ["paxos", "sharded", "primary-backup"])
def test_an_upgrade_from_the_last_release_loses_nothing(kind, tmp_path):
    release = unpack_release(LAST_RELEASE, tmp_path / "release")
    old_python = (sys.executable, "-c")
    use_release = f"import sys; sys.path.insert(0, {str(release)!r}); "
    old = (*old_python, use_release + MAIN)
    folder = tmp_path / "kv"
    create = f"ensure_store(Path({str(folder)!r}), {kind!r}, 3, port={free_port()})"
    subprocess.run([*old_python, f"{use_release}from kv.service.bootstrap import *; {create}"], check=True)
    acknowledged, finished = [], Event()

    def write():
        for number in count():
            key = b"key%d" % number
            service.put(folder, key, key, deadline_s=PATIENCE_S)
            acknowledged.append(key)
            if finished.wait(0.02):
                return

    def await_writes():
        wanted = len(acknowledged) + 3
        until(lambda: len(acknowledged) >= wanted or (writer.done() and writer.result()))

    with Hosts(folder) as hosts, ThreadPoolExecutor(1) as pool:
        hosts.start(old, *HOSTS)
        writer = pool.submit(write)
        try:
            for host in HOSTS:
                until_status(folder, all_have_rejoined)
                await_writes()
                hosts.stop(host)
                hosts.start(BIRDHOUSE, host)
            until_status(folder, all_have_rejoined)
            await_writes()
        finally:
            finished.set()
        writer.result()
        assert [service.get(folder, key, deadline_s=PATIENCE_S) for key in acknowledged] == acknowledged
        assert subprocess.check_output([*old, "kv", "get", "key0", "--dir", folder]) == b"key0"


def test_hosts_that_start_together_share_the_tokens(tmp_path):
    folder, port = tmp_path / "kv", free_port()
    with Hosts(folder) as hosts:
        hosts.start(BIRDHOUSE, *HOSTS, options=("--kind", "paxos", "--port", str(port)))
        credentials, errors = read_tokens(folder)
        assert not errors
        for offset in range(len(HOSTS)):
            for token in credentials.tokens.values():
                with redis.Redis("127.0.0.1", port + offset, password=token) as client:
                    assert client.ping()
