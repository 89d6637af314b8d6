"""Turns the rows of a site survey or a K7 trace into samples for each direction of each link.

K7 is the trace format of the 6TiSCH simulator. A hop is one direction of a link: (sender, receiver).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from itertools import groupby
from statistics import fmean
from typing import Annotated

import msgspec

from topologies.rules import specs as rules
from topologies.spec.files.graph import FileGraph, listed
from topologies.spec.files.quantities import meaning_of
from topologies.spec.files.survey_rows import Row, Survey, is_loss
from topologies.spec.layout import Sample
from topologies.spec.values import Seconds, Table
from underlay.errors import InputError
from underlay.wording import counted

Hop = tuple[str, str]
_KEY = "network.survey"


class SurveySettings(Table, frozen=True, kw_only=True):
    """How to read the measured links of a CSV or K7 file."""

    channel: int | None = None
    """The radio channel to replay. It is required if the file has several."""
    start_s: Seconds = 0.0
    """Where the run starts, counted from the channel's first measurement."""
    one_way: bool | None = None
    """Whether a direction without a row delivers nothing. Otherwise it is like its reverse.
    Default: true for K7, and if most links have rows for both directions."""
    round_s: Seconds | None = None
    """A sender's rows within this time are one round, and a receiver without a row in it heard nothing.
    With 0, each value holds until its link's next row. Default: 60 for K7, else 0."""
    sensitivity_dbm: Annotated[float, msgspec.Meta(ge=-200, le=0)] | None = None
    """For rows with only a signal: where a tenth of the frames is lost. Default: the profile's."""


def take_samples(graph: FileGraph, settings: SurveySettings) -> dict[Hop, tuple[Sample, ...]]:
    """The samples by sender and receiver. Removes the edges of other channels. Raises InputError."""
    survey = graph.survey
    if survey is None or not any(survey.rows.values()):
        # Without measurements, only `one_way` may be set, and only for a table.
        allowed_settings = SurveySettings(one_way=settings.one_way) if survey else SurveySettings()
        if settings != allowed_settings:
            hint = "use a K7 file, or a CSV with a column such as pdr or rssi"
            raise InputError("the file has no measurements", key=_KEY, hint=hint)
        if survey:
            _direct_losses(graph, settings)
        return {}
    rows = _on_channel(survey, settings.channel)
    graph.edges = [
        edge for edge in graph.edges if (edge.a, edge.b) in rows or not survey.rows[edge.a, edge.b]
    ]
    _direct_opposite_edges(graph)
    _report_missing_values(graph, survey, rows)

    first_s = min(hop_rows[0].time_s for hop_rows in rows.values())
    span_s = max(hop_rows[-1].time_s for hop_rows in rows.values()) - first_s
    if settings.start_s > span_s:
        raise InputError(f"the last measurement is at {span_s:,.0f} s", key=f"{_KEY}.start_s")
    count = counted(sum(map(len, rows.values())), "measurement")
    description = f"{count} of {counted(len(rows), 'direction')}"
    if span_s:
        description += f" over {span_s:,.0f} s"
    graph.taken.append(description)

    round_s = settings.round_s
    one_way = settings.one_way
    if survey.rounds:  # the defaults of a K7 trace
        if round_s is None:
            round_s = 60.0
        if one_way is None:
            one_way = True
    if round_s:
        rows = _in_rounds(rows, round_s)
    samples = {hop: _samples(hop_rows, first_s + settings.start_s) for hop, hop_rows in rows.items()}

    # A direction without measurements either delivers nothing, or is like its opposite.
    opposites = {(b, a): hop_samples for (a, b), hop_samples in samples.items()}
    if _is_one_way(graph, samples, one_way):
        opposites = dict.fromkeys(opposites, (Sample(time_s=0.0, delivery_ratio=0.0),))
    return opposites | samples


def _report_missing_values(graph: FileGraph, survey: Survey, rows: dict[Hop, list[Row]]) -> None:
    hops = [(edge.a, edge.b) for edge in graph.edges]
    unmeasured = [f"{a} - {b}" for a, b in hops if (a, b) not in rows and (b, a) not in rows]
    if unmeasured:
        message = "links without a measurement keep their usual loss"
        graph.report(rules.VALUE_MISSING, message, subjects=unmeasured)
    repeated = [f"{a} to {b}" for a, b in rows if len(rows[a, b]) > 1]
    if repeated and "time" not in survey.columns:
        message = "there is no column time_s, so repeated rows are averaged"
        graph.report(rules.VALUE_MISSING, message, subjects=repeated)


def surveyed_hops(graph: FileGraph, sampled: Collection[Hop]) -> list[Hop]:
    """The hops that have samples, and the rows of a table that give a loss."""
    if graph.survey is None:
        return []
    with_loss = [(edge.a, edge.b) for edge in graph.edges if any(map(is_loss, edge.attributes))]
    return [*sampled, *with_loss]


def _on_channel(survey: Survey, channel: int | None) -> dict[Hop, list[Row]]:
    """Each direction's rows in order of time. A row without a channel applies to all channels."""
    channels = sorted(
        {row.channel for rows in survey.rows.values() for row in rows if row.channel is not None}
    )
    hint = f"choose one of {listed(channels, 16)}" if channels else "remove this key"
    if channel is None and len(channels) > 1:
        raise InputError(f"the file has {len(channels)} channels", key=f"{_KEY}.channel", hint=hint)
    if channel is not None and channel not in channels:
        raise InputError(f"the file has no channel {channel}", key=f"{_KEY}.channel", hint=hint)
    rows_by_hop: dict[Hop, list[Row]] = {}
    for hop, rows in survey.rows.items():
        channel_rows = [row for row in rows if channel is None or row.channel in (channel, None)]
        if channel_rows:
            rows_by_hop[hop] = sorted(channel_rows, key=lambda row: row.time_s)
    return rows_by_hop


def _in_rounds(rows: dict[Hop, list[Row]], round_s: float) -> dict[Hop, list[Row]]:
    """Move each row to the start of its round, and add a row for each round that a receiver missed."""
    starts_s = _round_starts_s(rows, round_s)
    completed = {}
    for (a, b), hop_rows in rows.items():
        moved = [row._replace(time_s=starts_s[a][row.time_s]) for row in hop_rows]
        missed_s = sorted(set(starts_s[a].values()) - {row.time_s for row in moved})
        moved += [Row(time_s, delivery_ratio=0.0, signal_dbm=None, channel=None) for time_s in missed_s]
        completed[a, b] = sorted(moved, key=lambda row: row.time_s)
    return completed


def _round_starts_s(rows: dict[Hop, list[Row]], round_s: float) -> dict[str, dict[float, float]]:
    """By sender and time of a report, the start of its round.

    Receivers report one burst at slightly different times. A second report by one of them starts a new round.
    """
    receivers_of: defaultdict[tuple[str, float], set[str]] = defaultdict(set)
    for (sender, receiver), hop_rows in rows.items():
        for row in hop_rows:
            receivers_of[sender, row.time_s].add(receiver)

    starts_s: dict[str, dict[float, float]] = {}
    start_s = 0.0
    receivers_in_round: set[str] = set()
    for sender, time_s in sorted(receivers_of):
        receivers = receivers_of[sender, time_s]
        is_new_sender = sender not in starts_s
        is_second_report = not receivers.isdisjoint(receivers_in_round)
        if is_new_sender or is_second_report or time_s - start_s >= round_s:
            start_s = time_s
            receivers_in_round = set()
        receivers_in_round |= receivers
        starts_s.setdefault(sender, {})[time_s] = start_s
    return starts_s


def _samples(rows: list[Row], zero_s: float) -> tuple[Sample, ...]:
    """One sample for each time, from the one in force at `zero_s` on. Repeated rows are averaged."""
    samples: list[Sample] = []
    for time_s, group in groupby(rows, key=lambda row: row.time_s):
        _, ratios, signals_dbm, _ = zip(*group, strict=True)
        if time_s <= zero_s:
            samples.clear()
        run_time_s = time_s - zero_s if samples else 0.0
        samples.append(Sample(run_time_s, _mean(ratios), _mean(signals_dbm)))
    return tuple(samples)


def _mean(values: Iterable[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return fmean(known) if known else None


def _is_one_way(graph: FileGraph, hops: Collection[Hop], given: bool | None) -> bool:
    """Whether the directions without a row deliver nothing. A guess is reported."""
    if given is not None:
        return given
    missing = [f"{b} to {a}" for a, b in hops if (b, a) not in hops]
    # Guess so if more pairs were measured in both directions than in only one.
    two_way_pairs = (len(hops) - len(missing)) / 2
    one_way = two_way_pairs > len(missing)
    if missing:
        guess = "delivers nothing" if one_way else "is like its reverse"
        message = f"a direction without a row {guess}"
        graph.report(rules.VALUE_MISSING, message, f"Confirm or change this with {_KEY}.one_way.", missing)
    return one_way


def _direct_opposite_edges(graph: FileGraph) -> None:
    hops = {(edge.a, edge.b) for edge in graph.edges}
    for edge in graph.edges:
        edge.directed = (edge.b, edge.a) in hops


def _direct_losses(graph: FileGraph, settings: SurveySettings) -> None:
    """In a table with a loss column, treat opposite rows as the two directions of one link.

    If loss is the only link value, the table counts as a survey, in which a direction without a row may
    deliver nothing. See `_is_one_way`.
    """
    names = list(dict.fromkeys(name for edge in graph.edges for name in edge.attributes if meaning_of(name)))
    loss_column = next(filter(is_loss, names), None)
    if loss_column is None and not settings.one_way:
        return
    _direct_opposite_edges(graph)
    is_survey = names == [loss_column] and any(edge.directed for edge in graph.edges)
    hops = dict.fromkeys((edge.a, edge.b) for edge in graph.edges)
    if (is_survey or settings.one_way) and _is_one_way(graph, hops, settings.one_way):
        without_opposite = [edge for edge in graph.edges if not edge.directed]
        total_loss = {loss_column or "loss": "100%"}
        for edge in without_opposite:
            edge.directed = True
            graph.add_edge(edge.b, edge.a, edge.attributes | total_loss, edge.where, directed=True)
