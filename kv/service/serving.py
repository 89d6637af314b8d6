"""`birdhouse kv serve`: supervises one process for each storage host, without root.

The supervisor follows `service.json` and the tokens. A lock file in each host's data folder prevents two
supervisors from running the same host.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from functools import partial
from pathlib import Path
from time import monotonic
from typing import IO

import msgspec

from kv.paxos import Settings
from kv.service.access import protect, read_tokens
from kv.service.bootstrap import check_ports, ensure_store
from kv.service.connection import Where, connect
from kv.service.diagnosis import disk_reports, outages
from kv.service.replacement import retired
from kv.service.service import HostConfig, Service, change_lock, claim, file_version, load, save
from kv.service.status import ReplicaStatus, StoreStatus, fetch_status
from kv.slots import SLOTS
from kv.tiers import Kind
from underlay.errors import InputError, RunFailed, unknown
from underlay.hosting.loopback import Site
from underlay.hosting.supervisor import POLL_S, Say, Supervisor
from underlay.security.credentials import Role
from underlay.support.packages import require

SETTINGS = Settings(election_timeout_s=1.0)
"""The timeout is long because a busy machine may stall for half a second."""

READY_S = 15.0
"""How long to wait for all slots to be served before reporting an outage."""
FOLLOW_S = 10.0
"""How long to wait for a restarted host to rejoin before restarting the next."""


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
        requested_service = msgspec.structs.replace(service, port=port or service.port)
        if only and requested_service != service:
            raise InputError(
                f"the store uses port {service.port}", file=folder, hint="omit --port when using --host"
            )
        protect(folder)
        supervisor = _Supervisor(folder, requested_service, only, respawn, say)
        try:
            supervisor.claim_all()
            if requested_service != service:
                save(folder, requested_service)
        except BaseException:
            supervisor.release_all()
            raise
    try:
        supervisor.run()
    finally:
        supervisor.release_all()


class _Supervisor(Supervisor[HostConfig]):
    """Supervises the host processes of one folder."""

    def __init__(self, folder: Path, service: Service, only: str, respawn: bool, say: Say) -> None:
        if only in retired(service):
            raise InputError(f"{only} is retired: {retired(service)[only]} has replaced it", file=folder)
        if only and only not in service.tier.hosts:
            raise unknown("host", only, service.tier.hosts, file=folder)
        self._credentials, token_errors = read_tokens(folder)
        super().__init__(service.site(folder, self._credentials), say)
        self._report_tokens(token_errors)
        self._folder = folder
        self._only = only
        self._respawn = respawn
        self._version: object = file_version(folder)
        self._claims: dict[str, IO[str]] = {}
        self._adopt(service)

    def claim_all(self) -> None:
        """Lock the hosts and check that their ports are free. Raises InputError."""
        for host in self.wanted():
            self.acquire(host)
        self.check_ports()

    def release_all(self) -> None:
        for host in list(self._claims):
            self.release(host)

    def wanted(self) -> Mapping[str, HostConfig]:
        return self._roles

    def reload(self) -> Site | None:
        version = file_version(self._folder)
        credentials, token_errors = read_tokens(self._folder)
        has_new_tokens = credentials != self._credentials
        if version == self._version and not has_new_tokens:
            return None
        service = load(self._folder)
        self._version = version
        if has_new_tokens:
            self._credentials = credentials
            self._report_tokens(token_errors)
        elif service == self._service:  # as after this process has saved a new port
            return None
        self._adopt(service)
        return service.site(self._folder, credentials)

    def check_ports(self) -> None:
        check_ports(self._service, self.wanted())

    def outdated(self, had: HostConfig, now: HostConfig) -> bool:
        return had.outdated(now)

    def acquire(self, name: str) -> None:
        """Lock the host. The lock lasts while the file is open."""
        try:
            if name not in self._claims:
                self._claims[name] = claim(self._folder, name)
        except OSError as error:
            raise self.cannot_start(name, error) from error

    def release(self, name: str) -> None:
        if name in self._claims:
            self._claims.pop(name).close()

    def on_started(self) -> None:
        service = self._service
        layout = service.tier
        if layout.kind == "sharded":
            groups = f"{len(layout.groups)} groups"
        else:
            groups = "one group"
        self.say(f"{layout.kind}, {len(layout.hosts)} hosts, {groups}, in {self._folder}")
        for host in self.processes.running:
            pid = self.processes.pid(host)
            self.say(f"  {host}: redis-cli -c -p {service.redis_port(host)}   process {pid}")
        if self._only:
            self._report_damage(self._only)
            return
        status = self._wait(self._is_ready, READY_S)
        for note in disk_reports(status.replicas):
            self.say(note)
        if status.slots == SLOTS:
            self.say("ready; Ctrl-C ends it")
            return
        for note in outages(status):
            self.say(note)
        self.say("some slots are not served yet: birdhouse kv status")

    def on_down(self, name: str) -> None:
        if self._respawn:
            super().on_down(name)
        elif self.processes.running:
            self.say(f"  birdhouse kv serve --dir {self._folder} --host {name} starts it again")
        else:
            raise RunFailed(f"all hosts have exited; {name} was the last")

    def on_respawned(self, name: str) -> None:
        self._report_damage(name)

    def on_added(self, name: str) -> None:
        self.say(f"{name} is new: redis-cli -c -p {self._service.redis_port(name)}")

    def on_removed(self, name: str) -> None:
        self.say(f"{name} was removed from the store")

    def on_reconfigured(self, name: str, had: HostConfig) -> None:
        self._wait(partial(has_rejoined, host=name, groups=had.nodes), FOLLOW_S)

    def _adopt(self, service: Service) -> None:
        self._service = service
        hosts = [self._only] if self._only else service.tier.hosts
        self._roles: dict[str, HostConfig] = {}
        for host in hosts:
            role = service.role(host)
            if role is not None:
                self._roles[host] = msgspec.structs.replace(role, credentials=self._credentials)

    def _report_tokens(self, errors: Mapping[Role, InputError]) -> None:
        for role, error in errors.items():
            self.say(f"{error}; no {role} token is accepted")

    def _report_damage(self, host: str) -> None:
        def replicas_on_host(status: StoreStatus) -> list[ReplicaStatus]:
            return [replica for replica in status.replicas if replica.host == host]

        def all_answer(status: StoreStatus) -> bool:
            return all(replica.role != "silent" for replica in replicas_on_host(status))

        status = self._wait(all_answer, FOLLOW_S)
        for note in disk_reports(replicas_on_host(status)):
            self.say(note)

    def _is_ready(self, status: StoreStatus) -> bool:
        started = [replica for replica in status.replicas if replica.host in self.processes.running]
        return status.slots == SLOTS and all(replica.role != "silent" for replica in started)

    def _wait(self, done: Callable[[StoreStatus], bool], within_s: float) -> StoreStatus:
        return wait_for_status(self._folder, done, within_s)


def wait_for_status(where: Where, done: Callable[[StoreStatus], bool], within_s: float) -> StoreStatus:
    """Poll until `done` holds or `within_s` has passed; return the last status."""

    async def watch() -> StoreStatus:
        until_s = monotonic() + within_s
        async with connect(where) as client:
            status = await fetch_status(client)
            while not done(status) and monotonic() < until_s:
                await asyncio.sleep(POLL_S)
                status = await fetch_status(client)
        return status

    return asyncio.run(watch())


def has_rejoined(now: StoreStatus, host: str, groups: Collection[str]) -> bool:
    """Whether the host has rejoined its earlier `groups`. New groups may need hosts that restart later."""
    replicas = [replica for replica in now.replicas if replica.host == host and replica.group in groups]
    absent_roles = ("silent", "joining", "diverged")
    return all(replica.role not in absent_roles and replica.lag is not None for replica in replicas)
