"""Finds the cluster's feature level (`kv.features`), and refuses the hosts that are below it.

The level in use rises when every host is known to have a higher one, or when another host already uses a
higher one. It never falls, and the supervisor saves it in the stamp (`gateway.cluster.stamp`).

A host announces its own level in the hello of each connection. Releases 0.3.0 and 0.4.0 announce none. They
differ in that only 0.4.0 answers a request for its report (`reporting`). So such a host is *unverified* until
its report arrives, and again when its reporter stops. It is refused meanwhile, and counts as 0.3.0 if it
keeps sending messages. Release 0.4.0 uses its features without asking, so one such host puts them in use.
"""

from __future__ import annotations

import mmap
from collections.abc import Callable, Iterator

from gateway.cluster.config import Cluster, gateway_of
from gateway.host_report import Reports
from kv.features import NEWEST, Features, Level, Levels
from underlay.node import Address, device_of

REPORTER = "report"
"""The node that serves a host's report. It talks to hosts of any level, because it finds out their levels."""

UNVERIFIED_POLLS_MAX = 6
"""A host of release 0.4.0 also sends without a reporter while it starts or stops, but not for this long."""

_WAITING = "packing, retention, jobs, imports, deletion, restores and new device tokens"


class SharedLevels(Features):
    """The levels in memory that all processes of a machine share. It is also their `Membership`.

    Each fact is one byte, so the processes need no lock. The level in use has one flag for each level, so
    that a slow process cannot overwrite a higher level with a lower one.
    """

    own_level = int(NEWEST)

    def __init__(self, cluster: Cluster, own_hosts: tuple[str, ...], saved: Levels) -> None:
        self._hosts = {host: index for index, host in enumerate(sorted(cluster.hosts))}
        # A host may get a gateway later, without a restart of the supervisor.
        self._indexes = self._hosts | {gateway_of(host): index for host, index in self._hosts.items()}
        self._host_levels = mmap.mmap(-1, len(self._hosts))
        self._verified = mmap.mmap(-1, len(self._hosts))
        self._sent_unverified = mmap.mmap(-1, len(self._hosts))
        self._unverified_polls = dict.fromkeys(self._hosts, 0)
        """Only the reporter's process uses this."""
        self._reached = mmap.mmap(-1, NEWEST + 1)
        self._use(saved.in_use)
        for host, index in self._hosts.items():
            level = NEWEST if host in own_hosts else saved.hosts.get(host, Level.UNKNOWN)
            self._note(index, level, is_verified=level >= Level.ANNOUNCED)

    @property
    def level(self) -> int:
        return self._reached.rfind(b"\1", 0)

    def levels(self) -> Levels:
        return Levels(self.level, {host: self._host_levels[index] for host, index in self._hosts.items()})

    def on_hello(self, peer: Address, level: int) -> None:
        index = self._indexes.get(device_of(peer))
        if index is None:
            return
        if level:
            self._note(index, level, is_verified=True)
        elif self._host_levels[index] >= Level.ANNOUNCED:  # It has been replaced by an older installation.
            self._note(index, Level.UNKNOWN, is_verified=False)

    def on_report(self, host: str, levels: Levels | None) -> None:
        """Note a host's report. One of release 0.4.0 has no levels."""
        if levels is None:
            levels = Levels(Level.BLOCKS, {host: Level.BLOCKS})
        # The host's own level comes first, or it would be refused for a moment.
        self._note(self._hosts[host], levels.hosts.get(host, Level.UNKNOWN), is_verified=True)
        self._unverified_polls[host] = 0
        self._use(levels.in_use)

    def on_reporter_down(self, host: str) -> None:
        """A host that only its report has verified may return with release 0.3.0."""
        index = self._hosts[host]
        if self._host_levels[index] < Level.ANNOUNCED:
            self._verified[index] = False

    def on_poll(self) -> None:
        """Call whenever the reports are requested, to find the hosts that run but never report."""
        for host, index in self._hosts.items():
            if self._verified[index]:
                self._unverified_polls[host] = 0
            elif self._sent_unverified[index]:
                self._unverified_polls[host] += 1
                if self._unverified_polls[host] >= UNVERIFIED_POLLS_MAX:
                    self._host_levels[index] = Level.FIRST
            self._sent_unverified[index] = False

    def accepts(self, peer: Address) -> bool:
        index = self._index_of(peer)
        if index is None:
            return True
        if self._verified[index]:
            return self._host_levels[index] >= self.level
        self._sent_unverified[index] = True
        return self.level == Level.FIRST

    def may_contact(self, peer: Address) -> bool:
        index = self._index_of(peer)
        if index is None:
            return True
        # Two hosts that have not heard from each other could otherwise never do so.
        return self._host_levels[index] == Level.UNKNOWN or self._host_levels[index] >= self.level

    def _index_of(self, peer: Address) -> int | None:
        """The index of a peer's host. None for reporters and callers, which are never refused."""
        device, _, node = peer.partition("/")
        return None if node == REPORTER else self._indexes.get(device)

    def _note(self, index: int, level: int, *, is_verified: bool) -> None:
        self._verified[index] = is_verified
        self._host_levels[index] = max(Level.UNKNOWN, min(level, NEWEST))
        self._use(min(self._host_levels[:]))

    def _use(self, level: int) -> None:
        self._reached[max(Level.FIRST, min(level, NEWEST))] = 1


def combined(reports: Reports) -> Levels:
    """What these hosts know together. Without a host that knows about levels, nothing has to wait."""
    known = [report.levels for report in reports.values() if report and report.levels]
    hosts: dict[str, int] = {}
    for levels in known:
        for host, level in levels.hosts.items():
            hosts[host] = max(level, hosts.get(host, Level.UNKNOWN))
    return Levels(max((levels.in_use for levels in known), default=int(NEWEST)), hosts)


def upgrade_notes(levels: Levels) -> Iterator[str]:
    """Say which hosts must be upgraded, and what happens until then."""
    refused = {host: known for host, known in levels.hosts.items() if Level.UNKNOWN < known < levels.in_use}
    if refused:
        advice = Levels(levels.in_use, refused).advice(levels.in_use)
        yield f"hosts that are too old for this cluster's data are refused: {advice}"
    if levels.in_use == Level.FIRST:
        yield f"{_WAITING} wait: {levels.advice(NEWEST)}"
    elif levels.in_use < NEWEST:
        yield f"the upgrade is not complete: {levels.advice(NEWEST)}"


class UpgradeLog:
    """Logs the `upgrade_notes` when they change, and the end of an upgrade.

    It says nothing while no host is known to be old, so a cluster's first start is not called an upgrade.
    """

    def __init__(self, say: Callable[[str], None]) -> None:
        self._say = say
        self._said: list[str] = []

    def update(self, levels: Levels) -> None:
        notes = list(upgrade_notes(levels))
        if notes == self._said:
            return
        has_old_host = any(Level.UNKNOWN < known < NEWEST for known in levels.hosts.values())
        if has_old_host or not notes:
            self._said = notes
            self._say("\n".join(notes) or "all hosts are upgraded")
