"""Looks into a live simulation for the readings that are lost, and for those that wait for the store.

The rule is the ledger's (`topologies.metrics.ledger.loss_location`): a reading is lost when no node, disk or
link has a copy of it. A run asks for the copies at its end, and a live pane asks while it has late readings.
"""

from __future__ import annotations

from gateway.delivery.spool import Spool
from gateway.messages import NODE as GATEWAY
from gateway.node import Gateway
from gateway.storage.retention.pages import kind_of, series_of
from topologies.planning.experiment import SENSORS, Experiment
from topologies.planning.plan import observation_finder
from topologies.running.live_networks.scoreboard import Scoreboard
from underlay.node import Node, address
from underlay.simulation.live_world import LiveWorld

_SEARCHED_PER_S = 1000
"""The copies that are searched for each simulated second. In gossip, every device has thousands."""


class LiveBacklog:
    """Tells a scoreboard what is lost. Call `update` after each `Scoreboard.advance`."""

    def __init__(self, experiment: Experiment, world: LiveWorld, scoreboard: Scoreboard) -> None:
        self._experiment = experiment
        self._world = world
        self._scoreboard = scoreboard
        self._find = observation_finder(experiment)
        self._next_search_s = 0.0
        self._spools: dict[str, Spool] = {}
        """By sink. A crashed gateway's last spool stands for what is on its disk."""
        self._arrived_s: dict[str, dict[str, float]] = {}
        """By sink and id. A spool forgets these times in a restart."""

    def update(self) -> None:
        world, experiment = self._world, self._experiment
        for device in experiment.sources:
            if not world.state.paused(device) and not world.hosts[device].backlog:
                self._scoreboard.lose_skipped(device, is_running=self._node(device, SENSORS) is not None)
        # A user's protocol may keep a reading in a form that no search finds.
        if experiment.protocol is None and world.now >= self._next_search_s:
            self._scoreboard.lose_vanished(self._without_copy)
        for sink in experiment.topology.sinks:
            gateway = self._node(sink, GATEWAY)
            if isinstance(gateway, Gateway):
                self._spools[sink] = gateway.store_spool

    def unstored(self) -> dict[str, tuple[int, int]]:
        """See `PaneFrame.unstored`. Readings from outside do not count."""
        experiment = self._experiment
        deadlines = experiment.spec.deadlines
        piles = {}
        for sink, spool in self._spools.items():
            clock = experiment.topology.network.device(sink).clock
            known_s = self._arrived_s.get(sink, {})
            arrived_s = self._arrived_s[sink] = {
                entry.id: known_s.get(entry.id, clock.global_s(entry.since_s))
                for entry in spool.entries()
                if entry.device in experiment.sources
            }
            late = sum(
                self._world.now - arrived_s[entry.id] > deadlines.of(kind_of(series_of(entry.key)))
                for entry in spool.entries()
                if entry.id in arrived_s
            )
            piles[sink] = len(arrived_s) - late, late
        return piles

    def _without_copy(self, ids: set[str]) -> set[str]:
        missing = set(ids)
        searched = 0
        for content in self._world.copies():
            searched += 1
            missing.difference_update((content,) if isinstance(content, str) else self._find(content))
            if not missing:
                break
        self._next_search_s = self._world.now + searched / _SEARCHED_PER_S
        return missing

    def _node(self, device: str, name: str) -> Node | None:
        endpoint = self._world.endpoints.get(address(device, name))
        return endpoint.live.node if endpoint and endpoint.live else None
