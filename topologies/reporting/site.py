"""What a map of the site shows: who is out of range, and whose battery is empty first."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from topologies.manifest import Manifest
from topologies.metrics.summary import Summary
from topologies.reporting.power import ShortestLife, mean_lives_s, shortest_life
from topologies.schedule import RunSchedule, SitePlace
from underlay.wording import abridged_list


class Site(NamedTuple):
    """The placed devices of one architecture or choice."""

    places: Mapping[str, SitePlace]
    roles: Mapping[str, str]
    lives_s: Mapping[str, float]
    """Battery life, for the devices whose battery runs out."""
    at_edge: Sequence[str] = ()
    """The devices that delivered something although their signal is below the sensitivity."""
    shortest: ShortestLife | None = None
    shortest_in_range: ShortestLife | None = None

    @property
    def out_of_range(self) -> list[str]:
        return [name for name, place in self.places.items() if not (place.in_range or name in self.at_edge)]

    @property
    def first_empty(self) -> str | None:
        return self.shortest.device if self.shortest and self.shortest.device in self.places else None

    def sentences(self) -> list[str]:
        unheard = self.out_of_range
        groups = {"Out of range": unheard, "At the edge of range": self.at_edge}
        found = [f"{label}: {abridged_list(names, 4)}." for label, names in groups.items() if names]
        uses_channel = any(place.next_hop for place in self.places.values())  # private links have no range
        found = [" ".join(found) or ("All are in range." if uses_channel else "Coverage is assumed.")]
        if first := self.shortest:
            text = f"First empty battery: {first}"
            if first.device in unheard and self.shortest_in_range:  # failed attempts drained it
                text += f"; of those in range, {self.shortest_in_range}"
            found.append(f"{text}.")
        return found


def site_of(folder: Path, summaries: Sequence[Summary], weights: Sequence[float] = ()) -> Site | None:
    """The places of the run in `folder`, with the mean battery lives of `summaries`. None without places."""
    schedule = RunSchedule.read(folder)
    if schedule is None or len(schedule.site) < 2:
        return None
    lives_s = {name: life_s for name, life_s in mean_lives_s(summaries).items() if name in schedule.site}
    manifest = Manifest.read(folder)
    weak = [name for name, place in schedule.site.items() if not place.in_range]
    roles = {each.name: each.role for each in manifest.devices}
    site = Site(schedule.site, roles, lives_s, _delivering(weak, manifest, summaries))
    return site._replace(
        shortest=shortest_life(summaries, weights),
        shortest_in_range=shortest_life(summaries, weights, without=set(site.out_of_range)),
    )


def _delivering(weak: Sequence[str], manifest: Manifest, summaries: Sequence[Summary]) -> list[str]:
    """Those of `weak` that delivered more than they could have by reaching only each other."""
    peers = max(0, len({*weak} & {*manifest.birdhouses}) - 1) if manifest.subscribers == "all" else 0
    found = {
        name
        for run in summaries
        for name, fates in run.ledger.by_source.items()
        if (fates.on_time + fates.late) * len(manifest.birdhouses) > fates.scheduled * peers
    }
    return [name for name in weak if name in found]
