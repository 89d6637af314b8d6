"""Finds the changes of the store and the jobs of a run, and the messages that belong to each."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from gateway.mapreduce.engine.messages import JOBS, WORKER
from kv.node_names import CONTROLLER, OPERATOR
from topologies.formats import seconds
from topologies.metrics.summary import Summary
from topologies.replay.essentials import without_heartbeats
from topologies.replay.history import History
from topologies.replay.model import Episode, Step, Transmission


def episodes_of(history: History, summary: Summary) -> Iterator[Episode]:
    """The changes, and then the jobs. An unfinished one lasts until the end of the trace."""
    planned = history.store.schedule.changes
    groups = tuple(history.store.hosts_of)
    for change, result in zip(planned, summary.changes.each if summary.changes else (), strict=False):
        if change.kind != "switch-on":
            new_hosts = change.hosts if change.kind == "replace" else ()
            end_s = min(result.end_s, history.end_s)
            yield Episode("Move", str(result), change.at_s, end_s, groups=groups, new_hosts=new_hosts)
    for job, submitted in history.submitted_jobs.items():
        ended = history.ended_jobs.get(job)
        start_s = submitted["t"]
        outcome = f"{ended['state']} after {seconds(ended['t'] - start_s)}" if ended else "not finished"
        end_s = ended["t"] if ended else history.end_s
        yield Episode("Job", f"{submitted['name']}: {outcome}", start_s, end_s, job=job)


def rows_of(episode: Episode, entries: Sequence[Transmission | Step]) -> list[int]:
    """The positions of an episode's messages among the entries, without heartbeats."""
    return [
        row
        for row, entry in enumerate(entries)
        if isinstance(entry, Transmission)
        and episode.start_s <= entry.t_s <= episode.end_s
        and _belongs(entry, episode)
        and any(without_heartbeats([entry]))
    ]


def _belongs(message: Transmission, episode: Episode) -> bool:
    nodes = {end.partition("/")[2] for end in (message.sender, message.to)}
    if episode.job:
        # An attempt's name begins with its job's. A call to the store names neither.
        named = message.fields.get("job") or message.fields.get("attempt") or episode.job
        return not nodes.isdisjoint((JOBS, WORKER)) and episode.job in named
    if not nodes <= {OPERATOR, CONTROLLER, *episode.groups}:
        return False
    # Within one group, only the messages of a new replica are part of a move.
    return len(nodes) > 1 or message.source in episode.new_hosts or message.target in episode.new_hosts
