"""Decides how long each log stays fresh, and whether its entries are announced (`edge.caching.announcer`).

A *feed* names one log of observations (`edge.caching.feeds`). A *mirror* is an awake device that serves such
a log for a sleeping one. A log's *head* is its newest entry. A *renewal* is an observer's new registration
when Max-Age ends. A workload is *quiet* if its sensors report so rarely that idle timers can be long
(`topologies.planning.timing.idle`).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import ceil
from typing import NamedTuple

from edge.caching.feeds import mirrored, server_of, source_of
from topologies.planning.architectures.caching_legs import Legs
from topologies.planning.experiment import Experiment
from topologies.spec.architectures.caching import CachingOptions

FRESH_PERIODS = 2.0
FRESH_S_MAX = 10.0
"""Max-Age is two sensor periods, so that one observation may be late. It is capped, because a silent cache
goes unnoticed for that long.
"""
FRESH_RENEWALS = 20
"""The cap on Max-Age is at least this many off periods of a duty cycle, or round trips.

With a lower cap, renewals would use the whole duty cycle, or one would nearly always be in progress. During a
renewal, notifications for the replaced registration are dropped.
"""
RENEWAL_LOAD_RATIO = 0.25
"""The share of a duty cycle that the renewals of all observers may use together. If they overload it, they
time out and are repeated, and the network never recovers.
"""
FRESH_DEADLINE_RATIO = 0.25
"""On a quiet workload the cap may be this share of the deadline. The rest is for failover and the fetch."""
SAVED_RENEWALS_MIN = 2
"""Announcements are used if each saves more than this many renewals. One costs as much as a renewal."""
ANNOUNCE_DEADLINE_RATIO = 0.1
"""The longest wait before an announcement, as a share of the deadline."""
_MAX_AGE_S_MAX = 2**32 - 1
"""The option has four bytes (RFC 7252 §5.10)."""


class Feed(NamedTuple):
    """The timers of one log."""

    max_age_s: dict[str, int]
    """By kind of observation."""
    head_max_age_s: int | None = None
    """Set if announcements or a duty cycle make the head of the log stay fresh for longer."""
    announce_after_s: float | None = None
    standby: bool = False
    """Whether the log is on a fallback mirror. It is usually empty, so sinks wait for an announcement."""


def feeds_of(
    experiment: Experiment, options: CachingOptions, legs: Legs, mirrors: Mapping[str, Sequence[str]]
) -> dict[str, Feed]:
    """All feeds by name. `mirrors` are those of each sleeping source."""
    feeds = {}
    for source in experiment.sources:
        # A sleeper has a feed on each of its mirrors. An awake source has one feed, on itself.
        names = [mirrored(source, mirror) for mirror in mirrors.get(source, ())]
        if not names:
            names = [source]
        first, *others = names
        feeds[first] = _feed(experiment, options, legs, first)
        for name in others:
            feeds[name] = _feed(experiment, options, legs, name)._replace(announce_after_s=0.0, standby=True)
    return feeds


def _feed(experiment: Experiment, options: CachingOptions, legs: Legs, name: str) -> Feed:
    server = server_of(name)
    sensors = experiment.sources[source_of(name)]
    scale = experiment.idle_scale(source_of(name))
    sinks = experiment.topology.sinks
    fresh_s_max = max(FRESH_S_MAX, FRESH_RENEWALS * legs.renewal_s(server))
    if scale:
        fresh_s_max = max(fresh_s_max, FRESH_DEADLINE_RATIO * scale.deadline_s)
    max_age_s: dict[str, int] = {}
    for sensor in sensors:
        age_s = options.max_age_s or ceil(min(fresh_s_max, FRESH_PERIODS * sensor.period_s))
        max_age_s[sensor.kind] = min(age_s, max_age_s.get(sensor.kind, age_s))
    # With a shorter Max-Age, renewals would take more than their share of a duty cycle.
    affordable_s = ceil(legs.renewal_round_s(server) / RENEWAL_LOAD_RATIO)
    may_announce = options.observe and not options.max_age_s and len(experiment.subscribers) == len(sinks)
    # Announcements pay only on a quiet workload, where each one saves enough renewals.
    saves_renewals = scale is not None and scale.period_s > SAVED_RENEWALS_MIN * fresh_s_max
    if scale is None or not may_announce or not saves_renewals:
        if options.max_age_s or affordable_s <= min(max_age_s.values()):
            return Feed(max_age_s)
        return Feed(max_age_s, head_max_age_s=affordable_s)
    after_s = min(legs.between(sinks[0], server).probe_s, ANNOUNCE_DEADLINE_RATIO * scale.deadline_s)
    head_max_age_s = max(ceil(FRESH_PERIODS * scale.period_s), affordable_s)
    return Feed(max_age_s, head_max_age_s=min(head_max_age_s, _MAX_AGE_S_MAX), announce_after_s=after_s)
