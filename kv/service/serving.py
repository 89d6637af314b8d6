"""`birdhouse kv serve`: supervises one process for each storage host, without root.

The supervisor watches `service.json`. It starts new hosts and stops removed ones. It restarts changed hosts
one at a time, so that groups keep their majorities. A lock file in each host's data folder prevents two
supervisors from running the same host.
"""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from time import monotonic
from typing import IO

import msgspec

from kv.paxos import Settings
from kv.service.bootstrap import check_ports, ensure_store
from kv.service.connection import connect
from kv.service.diagnosis import disk_reports, outages
from kv.service.service import HostConfig, Service, change_lock, claim, file_version, load, save
from kv.service.status import ReplicaStatus, StoreStatus, fetch_status
from kv.slots import SLOTS
from kv.tiers import Kind
from underlay.errors import InputError, RunFailed, unknown
from underlay.hosting.disks.log_file import free_bytes
from underlay.hosting.loopback import Ended, LocalDevices
from underlay.kernel.system import allocate
from underlay.support.packages import require

Say = Callable[[str], None]

SETTINGS = Settings(election_timeout_s=1.0)
"""The timeout is long because a busy machine may stall for half a second."""

READY_S = 15.0
"""How long to wait for all slots to be served before reporting an outage."""
FOLLOW_S = 10.0
"""How long to wait for a restarted host to rejoin before restarting the next."""
POLL_S = 0.25
"""Polling interval for `service.json` and the status."""
PAUSE_S, PAUSE_S_MAX = 1.0, 30.0
"""Delay before a respawn. It doubles each time."""
STEADY_S = 60.0
"""Uptime after which the respawn delay is reset."""


BALLAST_BYTES = 4 << 20
RELEASE_BYTES = 512 << 10
"""The ballast is deleted below this much free space."""
SPARE_BYTES = 4 * BALLAST_BYTES
"""It is created above this much."""


def serve(
    folder: Path,
    *,
    kind: Kind | None = None,
    hosts: int | None = None,
    groups: int | None = None,
    replicas: int | None = None,
    port: int | None = None,
    only: str = "",
    respawn: bool = False,
    settings: Settings = SETTINGS,
    say: Say = print,
) -> None:
    """Create or open the store in a folder and serve it until interrupted.

    Args:
        kind: sharded by default. Like `hosts`, `groups` and `replicas`, it must match an existing store.
        port: Redis port of the first host on 127.0.0.1; the others follow. An existing store moves to it.
        only: serve only this host, so that other processes can serve the rest.
        respawn: restart a host whose process exits.
        settings: Paxos settings of a new store.
        say: receives progress messages.

    Raises InputError if the folder, hosts or ports are in use or do not match. Raises RunFailed if no host
    can start or all hosts have exited.
    """
    require("rocksdict")
    ensure_store(folder, kind, hosts, groups, replicas, port, settings)
    with change_lock(folder):
        service = load(folder)
        service.check_not_refounding(folder)
        moved = msgspec.structs.replace(service, port=port or service.port)
        if only and moved != service:
            raise InputError(
                f"the store uses port {service.port}", file=folder, hint="omit --port when using --host"
            )
        serving = _Supervisor(folder, moved, only, respawn, say)
        try:
            serving.claim()
            if moved != service:
                save(folder, moved)
        except BaseException:
            serving.release()
            raise
    try:
        with serving.hosts:
            serving.run()
    finally:
        serving.release()


class _Supervisor:
    """Starts, watches and stops the host processes of one folder."""

    def __init__(self, folder: Path, service: Service, only: str, respawn: bool, say: Say) -> None:
        self.hosts = LocalDevices(service.site(folder))
        self._folder = folder
        self._service = service
        self._only = only
        self._respawn = respawn
        self._say = say
        self._version: object = None
        self._claims: dict[str, IO[str]] = {}
        self._roles: dict[str, HostConfig] = {}
        """The configuration with which each host last started, including hosts that have exited."""
        self._began_s: dict[str, float] = {}
        self._pause_s: dict[str, float] = {}
        self._due_s: dict[str, float] = {}
        """Scheduled respawn times."""

    def claim(self) -> None:
        """Lock the hosts and check that their ports are free. Raises InputError."""
        for host in self._own_hosts():
            self._claim(host)
        check_ports(self._service, self._own_hosts())

    def release(self) -> None:
        for file in self._claims.values():
            file.close()
        self._claims.clear()

    def run(self) -> None:
        """Start the hosts and supervise them until interrupted."""
        try:
            self._version = file_version(self._folder)
            self._start_all()
            self._announce()
            while self._own_hosts():
                for ended in self.hosts.ended(POLL_S):
                    self._on_ended(ended)
                for host in self.hosts.running:
                    _adjust_ballast(self._folder / host)
                self._start_due()
                self._reconcile()
        except KeyboardInterrupt:
            self._say("stopping")
        self.hosts.stop()

    def _own_hosts(self) -> Sequence[str]:
        present = self._service.tier.hosts
        if not self._only:
            return present
        if self._only not in present and not self._roles:
            raise unknown("host", self._only, present, file=self._folder)
        return [host for host in present if host == self._only]

    def _start_all(self) -> None:
        """Go on without the hosts that cannot start."""
        try:
            self._start(*self._own_hosts())
        except RunFailed:
            if len(self._own_hosts()) == 1:
                raise
            for host in self.hosts.running:  # they still wait for the common start
                self.hosts.kill(host)
            check_ports(self._service, self._own_hosts())  # another store may have started at the same time
            failures = {}
            for host in self._own_hosts():
                try:
                    self._start(host)
                except RunFailed as error:
                    failures[host] = error
            if not self.hosts.running:
                raise
            for host, failure in failures.items():
                self._say(str(failure))
                self._on_down(host)

    def _start(self, *hosts: str) -> None:
        for host in hosts:
            role = self._service.role(host)
            assert role is not None
            self._began_s[host] = monotonic()
            self._due_s.pop(host, None)
            self._claim(host)
            _adjust_ballast(self._folder / host)
            self._roles[host] = role
        try:
            self.hosts.start(*hosts)
        except OSError as error:
            failed = next((host for host in hosts if host not in self.hosts.running), hosts[0])
            raise self._cannot_start(failed, error) from error

    def _cannot_start(self, host: str, error: OSError) -> RunFailed:
        return RunFailed(f"{host} does not start: {self._folder / host}: {error.strerror}")

    def _stop(self, host: str) -> None:
        self.hosts.stop(host)
        self._claims.pop(host).close()

    def _on_ended(self, ended: Ended) -> None:
        self._say(f"{ended.device} has ended: {_exit_reason(ended.status)}")
        for line in ended.last_lines:
            self._say(f"  {line}")
        self._on_down(ended.device)

    def _on_down(self, host: str) -> None:
        if host in self._claims:
            self._claims.pop(host).close()
        if self._respawn:
            steady = monotonic() - self._began_s[host] > STEADY_S
            pause_s = PAUSE_S if steady else min(PAUSE_S_MAX, 2 * self._pause_s.get(host, PAUSE_S / 2))
            self._pause_s[host] = pause_s
            self._due_s[host] = monotonic() + pause_s
        elif self.hosts.running:
            self._say(f"  birdhouse kv serve --dir {self._folder} --host {host} starts it again")
        else:
            raise RunFailed(f"all hosts have exited; {host} was the last")

    def _start_due(self) -> None:
        for host in [host for host, due_s in self._due_s.items() if due_s <= monotonic()]:
            if self._try_to_start(host):
                self._say(f"{host} starts again: process {self.hosts.pid(host)}")
                self._report_damage(host)

    def _report_damage(self, host: str) -> None:
        def own(now: StoreStatus) -> list[ReplicaStatus]:
            return [replica for replica in now.replicas if replica.host == host]

        now = self._wait(lambda now: all(replica.role != "silent" for replica in own(now)), FOLLOW_S)
        for note in disk_reports(own(now)):
            self._say(note)

    def _try_to_start(self, host: str) -> bool:
        """Start a host, and treat a failure like an exit."""
        try:
            self._start(host)
        except (RunFailed, InputError) as error:
            self._say(str(error))
            if isinstance(error, RunFailed):  # otherwise another process serves it
                self._on_down(host)
            return False
        return True

    def _reconcile(self) -> None:
        """Apply changes of `service.json`."""
        written = file_version(self._folder)
        if written == self._version:
            return
        self._version, self._service = written, load(self._folder)
        self.hosts.site = self._service.site(self._folder)
        for host in [host for host in self._roles if self._service.role(host) is None]:
            if host in self.hosts.running:
                self._stop(host)
            del self._roles[host]
            self._due_s.pop(host, None)
            self._say(f"{host} was removed from the store")
        for host in self._own_hosts():
            if host not in self._roles:
                self._say(f"{host} is new: redis-cli -c -p {self._service.redis_port(host)}")
                if self._try_to_start(host):
                    self._say(f"  process {self.hosts.pid(host)}")
        for host in self._own_hosts():
            role = self._service.role(host)
            if role is not None and host in self.hosts.running and self._roles[host].outdated(role):
                self._say(f"{host} restarts because its configuration changed")
                had = self._roles[host].nodes
                self._stop(host)
                if self._try_to_start(host):
                    self._say(f"  process {self.hosts.pid(host)}")
                    self._wait(partial(_follows, host=host, groups=had), FOLLOW_S)

    def _announce(self) -> None:
        layout, service = self._service.tier, self._service
        groups = f"{len(layout.groups)} groups" if layout.kind == "sharded" else "one group"
        self._say(f"{layout.kind}, {len(layout.hosts)} hosts, {groups}, in {self._folder}")
        for host in self.hosts.running:
            pid = self.hosts.pid(host)
            self._say(f"  {host}: redis-cli -c -p {service.redis_port(host)}   process {pid}")
        if self._only:
            self._report_damage(self._only)
            return
        now = self._wait(self._is_ready, READY_S)
        ready = now.slots == SLOTS
        for note in (*disk_reports(now.replicas), *(() if ready else outages(now))):
            self._say(note)
        self._say("ready; Ctrl-C ends it" if ready else "some slots are not served yet: birdhouse kv status")

    def _is_ready(self, now: StoreStatus) -> bool:
        started = [replica for replica in now.replicas if replica.host in self.hosts.running]
        return now.slots == SLOTS and all(replica.role != "silent" for replica in started)

    def _wait(self, done: Callable[[StoreStatus], bool], within_s: float) -> StoreStatus:
        """Poll until `done` holds or `within_s` has passed; return the last status."""

        async def watch() -> StoreStatus:
            until_s = monotonic() + within_s
            async with connect(self._folder) as client:
                while not done(now := await fetch_status(client)) and monotonic() < until_s:
                    await asyncio.sleep(POLL_S)
            return now

        return asyncio.run(watch())

    def _claim(self, host: str) -> None:
        """Lock the host. The lock lasts while the file is open."""
        try:
            if host not in self._claims:
                self._claims[host] = claim(self._folder, host)
        except OSError as error:
            raise self._cannot_start(host, error) from error


def _follows(now: StoreStatus, host: str, groups: Collection[str]) -> bool:
    """Whether the host has rejoined its earlier `groups`. New groups may need hosts that restart later."""
    own = [replica for replica in now.replicas if replica.host == host and replica.group in groups]
    return all(replica.role not in ("silent", "joining") and replica.lag is not None for replica in own)


def _exit_reason(status: int) -> str:
    return f"exit status {status}" if status >= 0 else f"killed by {signal.Signals(-status).name}"


def _adjust_ballast(folder: Path) -> None:
    """Create or delete the ballast in a host's folder. Errors are left for the host to report.

    The ballast holds back space for the day when another program fills the disk. A host needs a little space
    to start and to elect a leader, even if it then serves only reads.
    """
    path = folder / "ballast"
    with suppress(OSError):
        left_bytes = free_bytes(str(folder))
        if left_bytes < RELEASE_BYTES:
            path.unlink(missing_ok=True)
        elif left_bytes > SPARE_BYTES and not (path.exists() and path.stat().st_size == BALLAST_BYTES):
            with path.open("wb") as file:
                allocate(file.fileno(), 0, BALLAST_BYTES)
