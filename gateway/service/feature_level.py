"""Finds the cluster's feature level (`kv.features`), and refuses the hosts that are below it.

The level in use rises when every host is known to have a higher one, or when another host already uses a
higher one. It never falls, and the supervisor saves it in the stamp (`cluster_stamp`).

A host announces its own level in the hello of each connection. Releases 0.3.0 and 0.4.0 announce none. They
differ in that only 0.4.0 answers a request for its report (`reporting`). So a host without a level counts as
0.3.0 until its report arrives. Release 0.4.0 uses its features without asking, so one such host is enough to
put them in use.
"""

from __future__ import annotations

import mmap
from collections.abc import Callable, Iterator

from gateway.host_report import Reports
from gateway.service.cluster import Cluster, gateway_of
from kv.features import NEWEST, Features, Level, Levels
from underlay.node import Address, device_of

REPORTER = "report"
"""The node that serves a host's report. It talks to hosts of any level, because it finds out their levels."""

_SETTLE_S = 3.0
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
        self._reached = mmap.mmap(-1, NEWEST + 1)
        self._use(saved.in_use)
        for host, index in self._hosts.items():
            self._note(index, NEWEST if host in own_hosts else saved.hosts.get(host, Level.UNKNOWN))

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
            self._note(index, level)
        elif self._host_levels[index] != Level.BLOCKS:
            self._note(index, Level.FIRST)

    def on_report(self, host: str, levels: Levels | None) -> None:
        """Note a host's report. One of release 0.4.0 has no levels."""
        if levels is None:
            levels = Levels(Level.BLOCKS, {host: Level.BLOCKS})
        # The host's own level comes first, or it would be refused for a moment.
        self._note(self._hosts[host], levels.hosts.get(host, Level.UNKNOWN))
        self._use(levels.in_use)

    def on_reporter_down(self, host: str) -> None:
        """Forget a level that only the host's report has shown. The host may return with release 0.3.0."""
        index = self._hosts[host]
        if self._host_levels[index] == Level.BLOCKS:
            self._note(index, Level.UNKNOWN)

    def accepts(self, peer: Address) -> bool:
        known = self._level_of(peer)
        return known >= self.level or self.level == Level.FIRST

    def may_contact(self, peer: Address) -> bool:
        # Two hosts that have not heard from each other could otherwise never do so.
        return self.accepts(peer) or self._level_of(peer) == Level.UNKNOWN

    def _level_of(self, peer: Address) -> int:
        """The level of a peer's host. Reporters and callers, such as commands, are never refused."""
        device, _, node = peer.partition("/")
        index = self._indexes.get(device)
        if index is None or node == REPORTER:
            return NEWEST
        return self._host_levels[index]

    def _note(self, index: int, level: int) -> None:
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

    It waits for the levels to settle, because a host of release 0.4.0 counts as 0.3.0 just after its start.
    It says nothing new about an absent host, so the first start of a cluster is not called an upgrade.
    """

    def __init__(self, say: Callable[[str], None]) -> None:
        self._say = say
        self._levels = Levels()
        self._changed_s = 0.0
        self._said: list[str] = []

    def update(self, levels: Levels, now_s: float) -> None:
        if levels != self._levels:
            self._levels = levels
            self._changed_s = now_s
        notes = list(upgrade_notes(levels))
        if notes == self._said or now_s < self._changed_s + _SETTLE_S:
            return
        has_old_host = any(Level.UNKNOWN < known < NEWEST for known in levels.hosts.values())
        if has_old_host or not notes:
            self._said = notes
            self._say("\n".join(notes) or "all hosts are upgraded")
