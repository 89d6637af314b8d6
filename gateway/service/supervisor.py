"""Supervises one machine's processes, and applies changes of its cluster file, keys and tokens."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from math import inf
from pathlib import Path
from time import monotonic

import msgspec
from msgspec.structs import replace

from gateway.api_client import ApiError
from gateway.delivery.routing.config import Routing
from gateway.service.announcement import announcement, waiting_for
from gateway.service.client import client_of
from gateway.service.cluster import FILE, Cluster
from gateway.service.cluster_folder import Machine, changing, open_machine, store_of
from gateway.service.cluster_stamp import write_stamp
from gateway.service.log_relay import LogRelay
from gateway.service.options import Options
from gateway.service.plan import all_endpoints, site_of
from gateway.service.ports import Endpoint, check_free, client_endpoints
from kv.service.diagnosis import disk_reports
from kv.service.serving import FOLLOW_S, READY_S, has_rejoined, wait_for_status
from kv.service.status import StoreStatus
from kv.slots import SLOTS
from underlay.errors import InputError
from underlay.hosting.logs import last_lines
from underlay.hosting.loopback import Ended, Site
from underlay.hosting.supervisor import Say, Supervisor
from underlay.security.credentials import Role, token_file

SETTLE_S = 1.0
"""Changed files are applied after this long without another change, because a copy takes several writes."""


class _Config(msgspec.Struct, frozen=True):
    cluster: Cluster
    secrets_digest: bytes


class MachineSupervisor(Supervisor[_Config]):
    """`ready` receives the URLs by protocol, once the store serves all slots and `/readyz` succeeds."""

    def __init__(
        self, machine: Machine, options: Options, say: Say, ready: Callable[[dict[str, str]], object]
    ) -> None:
        super().__init__(site_of(machine, options), say)
        self._options = options
        self._ready = ready
        self._was_ready = False
        self._explain_at_s = monotonic() + READY_S
        self._relays: dict[str, LogRelay] = {}
        self._adopt(machine)
        self._version = self._files_digest()
        self._reload_s: float | None = None

    def step(self) -> None:
        super().step()
        for name in self.processes.running:
            self._relay(name)
        for host in self._machine.discard_requests():
            self.say(f"{host} restarts with an empty store")
            self.restart(host, partial(self._machine.discard, host))
        if not self._was_ready:
            self._check_readiness()

    def wanted(self) -> Mapping[str, _Config]:
        return self._wanted

    def reload(self) -> Site | None:
        if (version := self._files_digest()) != self._version:
            self._version, self._reload_s = version, monotonic() + SETTLE_S
        if self._reload_s is None or monotonic() < self._reload_s:
            return None
        self._reload_s = None
        try:
            return self._reopen()
        except InputError as error:
            self.say(f"the change is not applied: {error}")
            return None

    def check_ports(self) -> None:
        check_free(self._endpoints(self._machine), local=self._machine.cluster.local)

    def acquire(self, name: str) -> None:
        self._relays[name] = LogRelay(self.site.log(name))

    def on_started(self) -> None:
        self.say(announcement(self._machine, self._options, self._urls()))

    def on_ended(self, ended: Ended) -> None:
        self._relay(ended.device)
        logged = last_lines(self.site.log(ended.device))
        unlogged = tuple(line for line in ended.last_lines if line not in logged)
        super().on_ended(replace(ended, last_lines=unlogged))

    def on_reconfigured(self, name: str, had: _Config) -> None:
        if name in self._machine.hosts:
            self._status(partial(has_rejoined, host=name, groups=had.cluster.node_ports), FOLLOW_S)

    def _reopen(self) -> Site:
        old = self._machine
        new = open_machine(old.folder, "" if old.cluster.local else old.hosts[0])
        site, held = site_of(new, self._options), self._endpoints(old)
        check_free([each for each in self._endpoints(new) if each not in held], local=False)
        with changing(new.folder):
            write_stamp(new.data, new.cluster, new.hosts)
        self._adopt(new)
        return site

    def _adopt(self, machine: Machine) -> None:
        self._store = store_of(machine.folder)
        self._machine = machine
        cluster, secrets = machine.cluster, _digest(self._secret_files())
        # Storage processes keep running when only routes or retention change.
        size = replace(cluster.storage, keep_days=None, keep_bytes=None)
        for_storage = replace(cluster, gateway=Routing(), storage=size)
        self._wanted = {
            device: _Config(for_storage if device == host else cluster, secrets)
            for device, host in cluster.devices.items()
            if host in machine.hosts
        }

    def _check_readiness(self) -> None:
        now = self._status(lambda _: True, 0.0)
        if now is None:
            return
        problem = waiting_for(now) if now.slots < SLOTS else self._gateway_problem()
        if not problem:
            self._was_ready = True
            self.say("\n".join((*disk_reports(now.replicas), "ready; Ctrl-C stops it")))
            self._ready(self._urls())
        elif self._explain_at_s < monotonic():
            self._explain_at_s = inf
            self.say("\n".join((*disk_reports(now.replicas), f"not ready yet: {problem}")))

    def _gateway_problem(self) -> str:
        try:
            if url := self._urls().get("http"):
                client_of(self._machine.folder, Role.READ, at=url).request("GET", "/readyz")
        except (ApiError, InputError) as error:
            return str(error)
        return ""

    def _status(self, done: Callable[[StoreStatus], bool], within_s: float) -> StoreStatus | None:
        with suppress(InputError, OSError):  # The keys are being replaced. `reload` reports bad ones.
            return wait_for_status(self._store, done, within_s)
        return None

    def _relay(self, name: str) -> None:
        for line in self._relays[name].new_lines():
            self.say(f"{name}: {line}")

    def _urls(self) -> dict[str, str]:
        urls: dict[str, str] = {}
        for each in client_endpoints(self._machine.cluster, self._machine.hosts, self._options):
            urls.setdefault(each.name, each.url)
        return urls

    def _endpoints(self, machine: Machine) -> list[Endpoint]:
        return all_endpoints(machine.cluster, machine.hosts, self._options)

    def _secret_files(self) -> list[Path]:
        identity = self._machine.identity
        tokens = [token_file(self._machine.tokens, role) for role in Role]
        return [identity.ca, identity.certificate, identity.key, *tokens, *(self._options.certificate or ())]

    def _files_digest(self) -> bytes:
        return _digest([self._machine.folder / FILE, *self._secret_files()])


def _digest(files: list[Path]) -> bytes:
    digest = hashlib.sha256()
    for file in files:
        with suppress(OSError):
            digest.update(file.read_bytes())
    return digest.digest()
