"""`birdhouse kv refound`: founds a group of a stopped store again from one replica's disk.

All hosts are locked, so no old member runs. Every member gets a copy of the chosen disk and a new identity.
An old disk that returns later has the wrong epoch and is fenced (`kv.service.hosting`). While the disks are
rewritten, `service.json` says so, and the store does not start.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from time import time

import msgspec

from kv.integrity.quarantine import MARK
from kv.machine import KeyValueMachine, Reference
from kv.objects.blob_store import BlobStore
from kv.operations import Command, Operation
from kv.records import ChecksummedStore
from kv.service.diagnosis import utc
from kv.service.hosting import Damage, epoch_of, record_damage
from kv.service.recovery.migrations import catch_up, controller_history, known_configurations
from kv.service.recovery.offline import REVISION_GAP, Disks, OfflineReplica
from kv.service.service import Service, change_lock, claim, load, save
from kv.sharding.config import Range, compact
from kv.sharding.controller import ControllerMachine
from kv.sharding.machine import ShardMachine
from kv.state.records import Records
from kv.tiers import CONTROLLER
from underlay.errors import InputError, RunFailed, unknown
from underlay.node import Address, address, device_of
from underlay.store import Damaged, OrderedMap

_DAMAGED = "damaged"


class Copy(msgspec.Struct, frozen=True):
    """What one host's disk has of the group."""

    host: str
    problem: str = ""
    """Why it cannot be used; empty if it is intact."""
    position: int = 0
    """The end of its log."""
    unix_s: float = 0.0
    """The time of its last write; 0 if unknown."""
    keys: int = 0
    votes: bool = False
    diverged: bool = False
    """Whether its state differed from a majority's."""

    def __str__(self) -> str:
        if self.problem:
            return f"{self.host}: {self.problem}"
        text = f"{self.host}: intact, log position {self.position:,}"
        if self.keys:
            noun = "keys" if self.keys > 1 else "key"
            text += f", {self.keys:,} {noun}"
        if self.unix_s:
            text += f", last write at {utc(self.unix_s)}"
        if self.diverged:
            text += ", but it differed from the majority"
        return text


class Refounding(msgspec.Struct, frozen=True):
    """What a refounding keeps and loses."""

    group: str
    copies: tuple[Copy, ...]
    source: Copy
    lost_slots: tuple[Range, ...] = ()
    """Slots that moved to the group after the source's last write, and that their old group has deleted."""
    lost_values: int = 0
    """Number of keys whose large value is on no disk."""

    def describe(self) -> list[str]:
        """Lines for the operator."""
        source = self.source
        what = "changes of the configuration" if self.group == CONTROLLER else "writes"
        when = f" ({utc(source.unix_s)})" if source.unix_s else ""
        lines = [
            *map(str, self.copies),
            f"{self.group} is rebuilt from {source.host}; its data on the other hosts is overwritten.",
            f"May be lost: acknowledged {what} after log position {source.position:,}{when}.",
            "May take effect: writes in this log that were never acknowledged.",
        ]
        newer = [copy.host for copy in self.copies if _recency(copy) > _recency(source)]
        if newer:
            lines.append(f"Lost: the later log entries on {', '.join(newer)}.")
        if self.lost_slots:
            slots = ",".join(f"{first}-{last}" for first, last in self.lost_slots)
            lines.append(f"Lost: the keys that moved here later, in slots {slots}.")
        if self.lost_values:
            lines.append(f"Lost: keys whose large value is on no disk ({self.lost_values:,}).")
        voters = [copy for copy in self.copies if copy.votes]
        if 2 * len(voters) > len(self.copies):
            lines.append("A majority is intact, so `birdhouse kv serve` should recover without any loss.")
        return lines


def refound(
    folder: Path, group: str, *, source: str | None = None, confirm: Callable[[Refounding], bool]
) -> Refounding:
    """Examine a stopped store's disks, and found the group again if `confirm` accepts the plan.

    `source` names the copy to use, by default the most recent intact one. Raises InputError if a host
    runs or there is no such copy, and RunFailed if a disk fails. An interrupted call must be repeated.
    """
    load(folder)  # fails if there is no store, before the lock file is created
    try:
        with change_lock(folder), ExitStack() as claims:
            service = load(folder)
            groups = _groups(service)
            if group not in groups:
                raise unknown("group", group, groups, file=folder)
            # An interrupted refounding of this group may be repeated. One of another group is an error.
            if not service.refounding.endswith(f"/{group}"):
                service.check_not_refounding(folder)
            for host in service.tier.hosts:
                claims.enter_context(claim(folder, host, hint="stop the store first"))
            survey = _Survey(folder, service, group)
            plan = survey.plan(source or device_of(service.refounding))
            if confirm(plan):
                survey.carry_out(plan)
            return plan
    except (OSError, Damaged) as error:
        raise RunFailed(f"{folder}: {error} (make room or replace that disk, and try again)") from error


class _Survey:
    """The state of all disks of a stopped store, as far as it concerns one group."""

    def __init__(self, folder: Path, service: Service, group: str) -> None:
        self._folder = folder
        self._service = service
        self._group = group
        self._controllers: list[ControllerMachine] = []
        self._shards: dict[Address, ShardMachine] = {}
        """Slot states only, without keys."""
        with Disks(folder, service) as disks:
            self._copies: dict[Address, Copy] = {}
            for name in _groups(service):
                for replica in disks.replicas(name):
                    self._copies[replica] = self._examine(disks, replica)
        self._known = known_configurations(self._controllers, list(self._shards.values()))

    def plan(self, host: str) -> Refounding:
        """Choose the copy on `host`, or else the newest intact one, and work out what would be lost."""
        group = self._group
        copies = tuple(copy for replica, copy in self._copies.items() if replica.endswith(f"/{group}"))
        hosts = [copy.host for copy in copies]
        if host and host not in hosts:
            raise InputError(f"{host!r} is not a host of {group}", key="--from", hint=", ".join(hosts))
        usable = [copy for copy in copies if not copy.problem]
        if host:
            usable = [copy for copy in usable if copy.host == host]
        if not usable:
            raise InputError(
                f"there is no intact copy of {group} on {host or 'any host'}: {'; '.join(map(str, copies))}",
                file=self._folder,
                hint="name an intact one with --from, or use `birdhouse kv restore`",
            )
        source = max(usable, key=lambda copy: (not copy.diverged, _recency(copy)))
        if group == CONTROLLER:
            # The result is not needed yet. This raises if the history has a gap that strands a group.
            controller_history(self._known, list(self._shards.values()))
            return Refounding(group, copies, source)
        lost_slots: Sequence[int] = ()
        with Disks(self._folder, self._service) as disks:
            replica = OfflineReplica(disks, address(source.host, group))
            if isinstance(replica.machine, ShardMachine):
                # Catch up on a copy in memory, only to learn which slots would be lost.
                trial = _slot_states(replica)
                lost_slots = self._catch_up(trial, lambda command: trial.execute(Operation(command), 0.0))
            lost_keys = self._find_values(disks, replica, keep=lambda _: None)
        return Refounding(group, copies, source, lost_slots=compact(lost_slots), lost_values=len(lost_keys))

    def carry_out(self, plan: Refounding) -> None:
        folder = self._folder
        service = self._service
        group = self._group
        source = address(plan.source.host, group)
        epoch = service.epochs.get(group, 0) + 1
        save(folder, msgspec.structs.replace(service, refounding=source))
        with Disks(folder, service) as disks:
            replica = OfflineReplica(disks, source)
            if isinstance(replica.machine, ControllerMachine):
                replica.machine.replace_history(controller_history(self._known, list(self._shards.values())))
            else:
                if isinstance(replica.machine, ShardMachine):
                    self._catch_up(replica.machine, replica.execute)
                lost_keys = self._find_values(disks, replica, replica.keep)
                for key in lost_keys:
                    replica.keys.execute(Operation((b"DEL", key)), replica.stored.time_s)
                replica.keys.skip_to(replica.keys.revision + REVISION_GAP)
            replica.found_group(epoch)
        for copy in plan.copies:
            if copy.problem == _DAMAGED:
                record_damage(folder / copy.host, Damage(group, time(), "found by kv refound"))
        save(folder, msgspec.structs.replace(service, epochs=service.epochs | {group: epoch}, refounding=""))

    def _examine(self, disks: Disks, name: Address) -> Copy:
        """Read one replica's disk, and say how recent it is or why it cannot be used."""
        host, _, group = name.partition("/")
        try:
            store = ChecksummedStore(disks.store(name))
            epoch = epoch_of(store)
            if group == self._group:
                for _record in store.scan():
                    pass  # reading verifies every checksum
            replica = OfflineReplica(disks, name)
            if not replica.exists:
                return Copy(host, "empty")
            if (epoch or 0) < self._service.epochs.get(group, 0):
                return Copy(host, "from before the last refounding")
            if isinstance(replica.machine, ControllerMachine):
                self._controllers.append(replica.machine)
            elif isinstance(replica.machine, ShardMachine):
                self._shards[name] = _slot_states(replica)
            keys = replica.machine.query((b"DBSIZE",)).value or 0
            diverged = store.get(MARK) is not None
            votes = replica.votes and not self._service.refounding and not diverged
            return Copy(
                host,
                problem="",
                position=replica.stored.applied,
                unix_s=replica.stored.time_s - replica.machine.lead_ms / 1000,
                keys=keys,
                votes=votes,
                diverged=diverged,
            )
        except Damaged:
            return Copy(host, _DAMAGED)

    def _catch_up(self, machine: ShardMachine, execute: Callable[[Command], object]) -> list[int]:
        peers = [shard for shard in self._shards.values() if shard.group != self._group]
        finished = max((controller.oldest for controller in self._controllers), default=0)
        return catch_up(machine, execute, self._known, peers, finished)

    def _find_values(
        self, disks: Disks, replica: OfflineReplica, keep: Callable[[bytes], object]
    ) -> list[bytes]:
        """Pass large values that only other disks have to `keep`. Return the keys whose value is nowhere."""
        missing = dict.fromkeys(
            digest for digest in replica.keys.references.after() if digest not in replica.blobs
        )
        for name, copy in self._copies.items():
            if missing and not copy.problem:
                with suppress(Damaged):
                    blobs = BlobStore(ChecksummedStore(disks.store(name)))
                    for digest in [digest for digest in missing if digest in blobs]:
                        keep(blobs.read(digest))
                        del missing[digest]
        if not missing:
            return []
        items = replica.keys.export()
        return [key for _, key, value, _ in items if isinstance(value, Reference) and value.digest in missing]


def _groups(service: Service) -> list[str]:
    if service.tier.controller:
        return [CONTROLLER, *service.tier.groups]
    return list(service.tier.groups)


def _recency(copy: Copy) -> tuple[float, int]:
    """The sort key of a copy. Time comes first: a deposed leader may have a long log of unchosen entries."""
    return copy.unix_s, copy.position


def _slot_states(replica: OfflineReplica) -> ShardMachine:
    """Copy a group's slot states into an in-memory machine. Their records sort before those of the keys."""
    machine = ShardMachine(replica.group, KeyValueMachine())
    state_records = dict(replica.stored.records.scan(b"\0", b"\1"))
    machine.open(Records(OrderedMap(state_records)))
    return machine
