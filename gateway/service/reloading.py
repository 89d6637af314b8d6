"""Decides which of a running machine's files take effect. It writes nothing, and the supervisor acts on it.

Each setting is judged on its own. If one bad file made the machine ignore all changes, it would keep a stolen
token or certificate alive. So what replaces a rejected setting never grants access that was withdrawn:

- The cluster file: the previous one, but with the newest generation of each other host, and without the
  access that the rejected one withdraws (`gateway.cluster.withdrawals`).
- A token: nobody has its role.
- The user's certificate: a process that starts presents the cluster's certificate.
- The host's certificate or key: no process starts. One with outdated credentials is still stopped.

A host's *generation* is a number in its certificate's name. Raising it shuts out the host's earlier machines
(`cluster_replacement`). A folder's *stamp* records the generations too (`gateway.cluster.stamp`).
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from gateway.cluster.config import CA, FILE, Cluster, load, read_text
from gateway.cluster.folder import Machine, check_identity, own_hosts
from gateway.cluster.stamp import check_stamp, read_stamp
from gateway.cluster.withdrawals import with_withdrawals
from gateway.service.options import Options
from gateway.service.plan import all_endpoints
from gateway.service.ports import check_free
from underlay.errors import InputError
from underlay.security.access import check_own_certificate
from underlay.security.credentials import Credentials, Role, token_file

HOST_CERTIFICATE = "host.pem"
OWN_CERTIFICATE = "--tls-cert"


class Settings(msgspec.Struct, frozen=True):
    """What a process that starts now would use."""

    machine: Machine
    options: Options
    digests: dict[str, bytes]
    """Hashes of the accepted certificates and keys."""
    expires_unix_s: dict[str, float]
    rejected: dict[str, str]
    """Why each rejected file or option was rejected."""


class SettingsReader:
    """Reads the folder of a machine that `open_machine` has accepted."""

    def __init__(self, machine: Machine, options: Options) -> None:
        self._machine = machine
        self._options = options
        self._authority = _digest([machine.identity.ca])

    def version(self) -> bytes:
        """A hash of the watched files, to detect changes."""
        machine = self._machine
        tokens = [token_file(machine.tokens, role) for role in Role]
        certificate_files = self._options.certificate or ()
        return _digest([machine.folder / FILE, *self._identity_files(), *tokens, *certificate_files])

    def read(self) -> Settings:
        rejected: dict[str, str] = {}
        digests: dict[str, bytes] = {}
        cluster = self._machine.cluster
        options = self._options

        try:
            cluster = self._checked_cluster()
            self._authority = _digest([self._machine.identity.ca])
        except InputError as error:
            rejected[FILE] = str(error)
            cluster = with_withdrawals(cluster, self._rejected_text())

        credentials, errors = Credentials.load_usable(self._machine.tokens)
        if not cluster.ingest.shared_token:
            credentials = credentials.without(Role.INGEST)
        for role, problem in errors.items():
            rejected[token_file(self._machine.tokens, role).name] = f"{problem}; no {role} token is accepted"

        try:
            self._check_identity()
            digests[HOST_CERTIFICATE] = _digest(self._identity_files())
        except InputError as error:
            rejected[HOST_CERTIFICATE] = str(error)

        if options.certificate is not None:
            try:
                check_own_certificate(*options.certificate)
                digests[OWN_CERTIFICATE] = _digest(options.certificate)
            except InputError as error:
                rejected[OWN_CERTIFICATE] = str(error)
                options = replace(options, certificate=None)

        cluster = self._with_newest_generations(cluster)
        self._machine = replace(self._machine, cluster=cluster, credentials=credentials)
        return Settings(
            self._machine, options, digests=digests, expires_unix_s=self._expiries(), rejected=rejected
        )

    def _checked_cluster(self) -> Cluster:
        running = self._machine
        cluster = load(running.folder)
        host_option = "" if running.cluster.local else running.hosts[0]
        hosts = own_hosts(running.folder, cluster, host_option)
        check_stamp(running.data, cluster, hosts)
        check_stamp(running.folder, cluster)
        # The running processes hold their own ports, so only new ones can be tested.
        in_use = all_endpoints(running.cluster, hosts, self._options)
        wanted = all_endpoints(cluster, hosts, self._options)
        check_free([endpoint for endpoint in wanted if endpoint not in in_use], local=False)
        return cluster

    def _rejected_text(self) -> str:
        """What can be read of the cluster file. A missing one grants nothing."""
        folder = self._machine.folder
        with suppress(InputError):
            return read_text(folder)
        with suppress(OSError):
            return (folder / FILE).read_text(encoding="utf-8", errors="replace")
        return ""

    def _with_newest_generations(self, cluster: Cluster) -> Cluster:
        """Give each other host the highest generation known for it, because generations only rise.

        The stamp is read too, in case the cluster file cannot be parsed.
        """
        running = self._machine
        sources = [_generations(cluster), _generations(running.cluster)]
        with suppress(InputError):
            cluster_on_disk = load(running.folder)
            if cluster_on_disk.id == cluster.id:
                sources.append(_generations(cluster_on_disk))
        with suppress(InputError):
            stamp = read_stamp(running.folder)
            if stamp is not None and stamp.cluster == cluster.id:
                sources.append(stamp.generations)
        hosts = dict(cluster.hosts)
        for name, host in cluster.hosts.items():
            if name not in running.hosts:  # This machine's data belongs to its present generation.
                hosts[name] = replace(host, generation=max(source.get(name, 1) for source in sources))
        return replace(cluster, hosts=hosts)

    def _check_identity(self) -> None:
        machine = self._machine
        check_identity(machine.identity, machine.cluster.certificate_names[machine.hosts[0]])
        # Files copied from another cluster pass that check, but its hosts must not reach this data.
        if _digest([machine.identity.ca]) != self._authority:
            raise InputError(f"a new authority needs a usable {FILE}", file=machine.identity.ca)

    def _expiries(self) -> dict[str, float]:
        from underlay.security.certificates import expiry_unix_s

        identity = self._machine.identity
        files = {CA: identity.ca, HOST_CERTIFICATE: identity.certificate}
        if self._options.certificate is not None:
            certificate, _key = self._options.certificate
            files[OWN_CERTIFICATE] = certificate
        expiries = {}
        for name, file in files.items():
            with suppress(InputError):  # It is reported as rejected.
                expiries[name] = expiry_unix_s(file)
        return expiries

    def _identity_files(self) -> list[Path]:
        identity = self._machine.identity
        return [identity.ca, identity.certificate, identity.key]


def _generations(cluster: Cluster) -> dict[str, int]:
    return {name: host.generation for name, host in cluster.hosts.items()}


def _digest(files: Iterable[Path]) -> bytes:
    digest = hashlib.sha256()
    for file in files:
        with suppress(OSError):
            digest.update(file.read_bytes())
    return digest.digest()
