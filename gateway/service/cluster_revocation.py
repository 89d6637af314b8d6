"""Shuts out stolen machines: replaces the tokens, raises the hosts' generations, and confirms both.

Unlike a replacement, it needs neither a majority nor a new machine, and it never contacts a stolen one.

The administrator's folder keeps the old credentials in `revoked_credentials/` until every host has refused
them. They are saved before anything else changes, and the record beside them is saved last. So a repeated
call continues with the same new tokens, wherever the earlier one was interrupted.

A host's *generation* is a number in its certificate's name. Raising it shuts out the host's earlier machines
(`cluster_replacement`).
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable, Collection
from pathlib import Path

import msgspec

from gateway.cluster.config import TOKENS, Cluster, load, parse, read_text
from gateway.cluster.folder import changing, check_identity, identity_in, issue, save_text
from gateway.cluster.text import with_value
from gateway.service.cluster_admin import GENERATION_GAP, load_as_administrator, write_machines
from gateway.service.cluster_replacement import awaiting_replacement, mark_pending, wait_until_clear
from gateway.service.probes import Probe, Secrets
from underlay.errors import InputError, RunFailed, unknown
from underlay.node import device_of
from underlay.security.credentials import Credentials
from underlay.security.tls import ADMIN
from underlay.support.files import replacing

_SAVED = "revoked_credentials"
_RECORD = "revocation.json"
_POLL_S = 1.0


class _Revocation(msgspec.Struct, frozen=True):
    generations: dict[str, int]
    """The newest generation of each host that is shut out."""
    replaced: bool
    """Whether those hosts already have new machines, which must also confirm the revocation."""


def begin(folder: Path, hosts: Collection[str], *, replaced: bool = False, force: bool = False) -> bool:
    """Write the machines' folders. Return False if this continues an unconfirmed revocation.

    With `replaced`, the hosts' former machines are shut out and their present ones stay. `force` starts anew,
    even if the store loses a majority. Raises InputError.
    """
    with changing(folder):
        cluster = load_as_administrator(folder)
        _check_hosts(folder, cluster, hosts, replaced=replaced)
        earlier = None if force else _read_record(folder)
        if earlier is not None and set(earlier.generations) == set(hosts) and earlier.replaced == replaced:
            _apply(folder, cluster, earlier)
            return False
        generations = {host: cluster.hosts[host].generation for host in hosts}
        if replaced:
            generations = {host: generation - 1 for host, generation in generations.items()}
        elif not force:
            _check_majorities(cluster, {*hosts, *awaiting_replacement(folder, cluster)})
        revocation = _Revocation(generations, replaced=replaced)
        _save_old_credentials(folder, cluster, revocation)
        _apply(folder, cluster, revocation)
    return True


def confirm(folder: Path, deadline_s: float, say: Callable[[str], None]) -> list[str]:
    """Wait until the remaining hosts refuse the old credentials. Return those hosts, or raise RunFailed."""
    with changing(folder):
        cluster = load(folder)
        revocation = _read_record(folder)
        if revocation is None:
            raise RunFailed("no revocation is in progress")
        old = _secrets(folder / _SAVED, revocation)
        new = _secrets(folder, revocation)
        awaiting = set(awaiting_replacement(folder, cluster)) - set(revocation.generations)
    remaining = [host for host in cluster.hosts if revocation.replaced or host not in revocation.generations]
    unconfirmed = {host: Probe(cluster, host, identity_in(folder), old=old, new=new) for host in remaining}

    async def try_hosts() -> str:
        obstacles = await asyncio.gather(*(probe.obstacle() for probe in unconfirmed.values()))
        lines = []
        for host, obstacle in zip(list(unconfirmed), obstacles, strict=True):
            if obstacle and host in awaiting:
                lines.append(f"  {host}: {obstacle} (if it has no new machine yet, revoke it too)")
            elif obstacle:
                lines.append(f"  {host}: {obstacle}")
            else:
                say(f"confirmed on {host}")
                del unconfirmed[host]
        if not lines:
            return ""
        return "\n".join([f"the revocation is not confirmed on {', '.join(unconfirmed)}", *lines])

    problem = wait_until_clear(lambda: asyncio.run(try_hosts()), deadline_s, say, poll_s=_POLL_S)
    if problem:
        raise RunFailed(f"{problem}\nThe old credentials may still work. Repeat the command to continue.")
    with changing(folder):
        if _read_record(folder) == revocation:
            _discard_saved(folder)
    return remaining


def has_revoked_tokens(folder: Path) -> bool:
    """Whether a revocation has begun, but has not replaced all tokens yet."""
    old_tokens = _usable_tokens(folder / _SAVED).tokens.values()
    return any(token in old_tokens for token in _usable_tokens(folder).tokens.values())


def _check_hosts(folder: Path, cluster: Cluster, hosts: Collection[str], *, replaced: bool) -> None:
    if cluster.local:
        hint = "its folder holds the authority's key, so restore a backup into a new folder"
        raise InputError("this service has only one machine", file=folder, hint=hint)
    for host in hosts:
        if host not in cluster.hosts:
            raise unknown("host", host, cluster.hosts)
        # Generations 1, 1001 and so on are the first of their cluster.
        if replaced and cluster.hosts[host].generation % GENERATION_GAP == 1:
            raise InputError(f"{host} was never replaced", key="--replaced", hint="omit this option")
    if not replaced and set(hosts) == set(cluster.hosts):
        raise InputError("no host would remain", hint="restore a backup into a new cluster")


def _check_majorities(cluster: Cluster, lost: set[str]) -> None:
    """Raise InputError if a group would lose its majority.

    A revoked host's data is never used again, so a wrong name could end the store.
    """
    for replicas in (cluster.tier.controller, *cluster.tier.groups.values()):
        voters = [replica for replica in replicas if device_of(replica) not in lost]
        if 2 * len(voters) <= len(replicas):
            raise InputError(
                f"nothing was revoked: without {', '.join(sorted(lost))}, the store stops permanently",
                hint="add --force to proceed, and restore a backup into a new cluster",
            )


def _save_old_credentials(folder: Path, cluster: Cluster, revocation: _Revocation) -> None:
    """Save the credentials that `confirm` expects the hosts to refuse.

    Hosts judge a certificate by its name, so this issues fresh certificates with the old names. They cannot
    be refused for another reason, such as expiry.
    """
    _discard_saved(folder)
    saved = folder / _SAVED
    saved.mkdir(mode=0o700)
    _usable_tokens(folder).save(saved / TOKENS)
    for host, generation in revocation.generations.items():
        former = msgspec.structs.replace(cluster.hosts[host], generation=generation)
        names = msgspec.structs.replace(cluster, hosts={host: former}).certificate_names
        issue(folder, saved / host, names[host])
    with replacing(saved / _RECORD) as fresh:
        fresh.write_bytes(msgspec.json.encode(revocation))


def _apply(folder: Path, cluster: Cluster, revocation: _Revocation) -> None:
    """Raise the generations, replace the tokens and write the machines' folders. A call can be repeated."""
    text = read_text(folder)
    for host, generation in revocation.generations.items():
        # An interrupted call may have raised the generation already.
        if cluster.hosts[host].generation <= generation:
            text = with_value(text, f"hosts.{host}", "generation", generation + 1)
            mark_pending(folder, host, generation + 1)
    save_text(folder, text)

    _, errors = Credentials.load_usable(folder / TOKENS)
    if errors or has_revoked_tokens(folder):
        Credentials.generate().save(folder / TOKENS)

    try:
        check_identity(identity_in(folder), ADMIN)
    except InputError:
        issue(folder, folder, ADMIN)
    write_machines(folder, parse(text), text)


def _secrets(folder: Path, revocation: _Revocation) -> Secrets:
    identities = {host: identity_in(folder / host) for host in revocation.generations}
    return Secrets(_usable_tokens(folder), identities)


def _usable_tokens(folder: Path) -> Credentials:
    credentials, _ = Credentials.load_usable(folder / TOKENS)
    return credentials


def _read_record(folder: Path) -> _Revocation | None:
    file = folder / _SAVED / _RECORD
    try:
        return msgspec.json.decode(file.read_bytes(), type=_Revocation)
    except FileNotFoundError:
        return None
    except (ValueError, msgspec.DecodeError) as error:
        raise InputError(f"cannot be read: {error}", file=file, hint="add --force to start anew") from error


def _discard_saved(folder: Path) -> None:
    if (folder / _SAVED).exists():
        (folder / _SAVED / _RECORD).unlink(missing_ok=True)
        shutil.rmtree(folder / _SAVED)
