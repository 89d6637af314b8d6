"""Turns the edges of a network file into links, with the values that the file gives them.

`graph.taken` and `graph.left` tell `birdhouse check` what was used of the file and what was ignored (see
`FileGraph`).
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from math import inf, prod
from typing import NamedTuple

from msgspec.structs import replace

from topologies.rules import specs as rules
from topologies.spec.files.graph import Attributes, FileEdge, FileGraph, file_error, listed
from topologies.spec.files.positions import Geography
from topologies.spec.files.quantities import convert, in_label, meaning_of
from topologies.spec.layout import Edge
from underlay.links.link import LINK_KEYS
from underlay.wording import counted

FILE_KEYS = ("profile", "down_rate_kbps", *LINK_KEYS)
"""The keys of `[links.*]` that a file may set."""
RADIO_RANGE_KM = 1.0
"""A longer link cannot be the default Wi-Fi."""

_LABELS = ("label", "Label", "LinkLabel", "Edge Label", "edgelabel")
_WHOLE_LINK = ("profile", "down_rate_kbps", *(name for name, key in LINK_KEYS.items() if key.symmetric))
_LIKE_A_VALUE = re.compile(
    r"bandw|throughput|capacity|speed|delay|latenc|jitter|loss|queue|reliab|error|[kmg]bps|^per$"
    r"|(?<![a-z])(bw|rate|rtt|ber|fer|plr|mtu|pdr|prr|rssi|etx|owd|ping|ms)(?![a-z])",
    re.IGNORECASE,
)


class AsymmetricEdge(Edge, frozen=True, kw_only=True):
    """A link whose directions have their own values. The fields of `Edge` describe that from `a` to `b`."""

    back: Edge

    def reversed(self) -> AsymmetricEdge:
        forward = Edge(self.a, self.b, self.attributes, self.converted, self.wired)
        return replace(
            _joined(self.back, forward),
            samples=self.samples,
            link_class=self.link_class,
            surveyed=self.surveyed,
        )


class _Candidate(NamedTuple):
    """One of the file's edges between two devices."""

    link: Edge
    sources: list[str]
    """Where its values come from, as phrases for `birdhouse check`."""
    directed: bool


def links_of(
    graph: FileGraph, names: Mapping[str, str], geography: Geography, convert_values: bool
) -> list[Edge]:
    """One link for each pair of neighbours. Each direction takes the fastest edge, then the shortest."""
    reader = _ValueReader(graph, geography)
    order = {node: n for n, node in enumerate(graph.nodes)}
    edges_without_loops = [edge for edge in graph.edges if edge.a != edge.b]
    pairs: dict[tuple[str, str], list[_Candidate]] = {}
    for edge in sorted(edges_without_loops, key=lambda edge: min(order[edge.a], order[edge.b])):
        link, sources = reader.link(edge, names)
        if not convert_values:
            link = Edge(link.a, link.b, link.attributes)
            sources = list(link.attributes)
        pair = (link.a, link.b) if order[edge.a] < order[edge.b] else (link.b, link.a)
        pairs.setdefault(pair, []).append(_Candidate(link, sources, edge.directed))
    links: list[Edge] = []
    source_counts = Counter[str]()
    parallel_count = 0
    for (a, b), candidates in pairs.items():
        best_edges = [edge for edge in (_best(candidates, a), _best(candidates, b)) if edge is not None]
        # `first` is `last` if one edge is best both ways, or only one way has any.
        first, last = best_edges[0], best_edges[-1]
        links.append(_both_directions(graph, first, last, a, b))
        source_counts.update(list(dict.fromkeys([*first.sources, *last.sources])))
        others = [
            candidate.link for candidate in candidates if candidate is not first and candidate is not last
        ]
        parallel_count += len(others)
        if any(map(_has_values, others)):
            message = "only the fastest of parallel links is used; their rates are not added"
            graph.report(rules.VALUE_IGNORED, message, subjects=[f"{a} - {b}"])
    graph.taken += [f"{source} of {counted(count, 'link')}" for source, count in source_counts.items()]
    if convert_values:
        reader.report_doubts(edges_without_loops)
    else:
        graph.left.append("rates, delays and losses, because network.link_values is false")
    graph.leave(parallel_count, "parallel link", "; the fastest between two devices is used")
    graph.leave(len(graph.edges) - len(edges_without_loops), "link", " from a node to itself")
    graph.edges = edges_without_loops
    return links


def _both_directions(graph: FileGraph, first: _Candidate, last: _Candidate, a: str, b: str) -> Edge:
    """Combine the best edge from `a` and the best edge from `b`, which may be the same one."""
    if first.directed and first is last and _has_values(first.link):
        message = "a directed edge without a reverse edge applies to both directions"
        graph.report(rules.VALUE_MISSING, message, subjects=[f"{a} - {b}"])
    elif first is not last and (first.directed or last.directed):
        forward = _leaving(first.link, a)
        back = _leaving(last.link, b)
        if (forward.attributes, forward.converted) != (back.attributes, back.converted):
            if _can_differ(forward, back):
                return _joined(forward, back)
            message = f"both directions use one edge's values, because {listed(_WHOLE_LINK)} cannot differ"
            graph.report(rules.VALUE_IGNORED, message, subjects=[f"{a} - {b}"])
    return first.link if first.link.a == a else first.link.reversed()


def _has_values(link: Edge) -> bool:
    return bool(link.attributes or link.converted.keys() - {"distance_km"})


def _best(candidates: list[_Candidate], start: str) -> _Candidate | None:
    usable = (candidate for candidate in candidates if not candidate.directed or candidate.link.a == start)
    return min(usable, key=lambda candidate: _rank(candidate.link), default=None)


def _leaving(link: Edge, start: str) -> Edge:
    """The direction of a link that begins at `start`."""
    if link.a != start:
        link = link.reversed()
    return replace(link, converted={key: v for key, v in link.converted.items() if key != "down_rate_kbps"})


def _can_differ(forward: Edge, back: Edge) -> bool:
    """Whether both directions agree on the keys of a whole link, and set no profile or down rate."""
    same = all(forward.attributes.get(key) == back.attributes.get(key) for key in _WHOLE_LINK)
    return same and forward.attributes.keys().isdisjoint(("profile", "down_rate_kbps"))


def _joined(forward: Edge, back: Edge) -> AsymmetricEdge:
    wired = forward.wired or back.wired
    return AsymmetricEdge(
        forward.a, forward.b, forward.attributes, forward.converted, wired, back=replace(back, wired=wired)
    )


def _rank(link: Edge) -> tuple[float, float]:
    """Sort key: the highest rate first, and then the lowest delay."""
    values = link.converted | link.attributes
    with suppress(ValueError):
        return -float(values.get("rate_kbps", 0)), float(values.get("delay_ms", inf))
    return -inf, 0  # keeps an invalid link, so that validation reports it


class _Value(NamedTuple):
    number: float
    source: str
    """Where the number comes from, such as an attribute's name."""


_Values = dict[str, _Value]
"""By quantity, such as `rate_kbps`."""


class _ValueReader:
    def __init__(self, graph: FileGraph, geography: Geography) -> None:
        self._invalid: dict[str, str] = {}
        self._guessed_units: dict[str, str] = {}
        self._unused: dict[str, None] = {}
        self._graph = graph
        self._geography = geography
        # The simulator Shadow gives bandwidths and packet losses to nodes.
        self._access = self._take_node_values("bandwidth")
        self._losses = self._take_node_values("packet")

    def report_doubts(self, edges: list[FileEdge]) -> None:
        """Warn of invalid, ambiguous and unused values. Call it after `link` has read all edges."""
        tables = [*(edge.attributes for edge in edges), *self._graph.nodes.values()]
        names = dict.fromkeys(name for data in tables for name in data)
        unread_names = [name for name in names if _LIKE_A_VALUE.search(name) and name not in self._invalid]
        for name, example in self._invalid.items():
            self._graph.report(rules.VALUE_IGNORED, f"ignored invalid values of {name}, such as on {example}")
        for name, unit in self._guessed_units.items():
            hint = f'Confirm or change this with network.units = {{ "{name}" = "{unit}" }}.'
            self._graph.report(rules.VALUE_AMBIGUOUS, f"{name} has no unit and is read as {unit}", hint)
        unused = [*self._unused, *unread_names]
        if unused:
            hint = "Give each quantity once per edge, with a name such as bandwidth_kbps or delay_ms."
            self._graph.report(rules.VALUE_IGNORED, "some link values are not used", hint, unused)

    def link(self, edge: FileEdge, names: Mapping[str, str]) -> tuple[Edge, list[str]]:
        """The link, and the sources of its values."""
        data = edge.attributes
        if "LinkSpeedRaw" in data:  # the Zoo states it twice
            data.pop("LinkSpeed", None)
            data.pop("LinkSpeedUnits", None)
        elif "LinkSpeed" in data:
            data["LinkSpeed"] += data.pop("LinkSpeedUnits", "")
        # Attributes that are named like a spec's keys need no conversion, and override the others.
        spec_values = {
            key: data.pop(key)
            for key in FILE_KEYS
            if key in data and (self._graph.free_form or not meaning_of(key))
        }
        values = self._take_values(edge)
        # The distance is needed only to derive a delay that the file does not give.
        if "delay_ms" in values or "delay_ms" in spec_values:
            values.pop("distance_km", None)
        elif "distance_km" not in values:
            values |= self._distance(edge)
        converted = {key: value for key, (value, _) in values.items() if key not in spec_values}
        self._note_overridden(values, spec_values)
        # Any converted value marks the link as wired, except a distance that a radio could cover.
        wired = self._graph.wired or any(
            key != "distance_km" or value > RADIO_RANGE_KM for key, value in converted.items()
        )
        converted_sources = [f"{values[key].source} for the {_noun(key)}" for key in converted]
        sources = [*spec_values, *dict.fromkeys(converted_sources)]
        return Edge(names[edge.a], names[edge.b], spec_values, converted, wired), sources

    def _take_node_values(self, word: str) -> dict[str, _Values]:
        """For each node, convert the attributes whose names contain `word`."""
        values: dict[str, _Values] = {}
        for node, data in self._graph.nodes.items():
            names = [name for name in data if word in name.lower()]
            values[node] = self._convert(data, names, f"node {node}")
        return values

    def _take_values(self, edge: FileEdge) -> _Values:
        """Convert the values in the edge's attributes, in its label, and at its two nodes."""
        data = edge.attributes
        values = self._convert(data, list(data), edge.where)
        for name in _LABELS:
            if name not in data:
                continue
            stated = in_label(data[name])
            if stated:
                del data[name]
                # A value from an attribute wins over one from the label.
                values = {key: _Value(value, name) for key, value in stated.items()} | values
        access = self._access_rates(edge)
        if "rate_kbps" not in values:
            values = access | values
        elif any(rate.number < values["rate_kbps"].number for rate in access.values()):
            self._unused["a node's bandwidth where the edge has its own"] = None
        values |= self._loss_with_nodes(edge, values)
        return values

    def _distance(self, edge: FileEdge) -> _Values:
        """The distance between the edge's ends, if both have a position."""
        distance_km = self._geography.distance_km(edge.a, edge.b)
        if distance_km is None:
            return {}
        if edge.a in self._geography.estimated or edge.b in self._geography.estimated:
            return {"distance_km": _Value(distance_km, "positions estimated from neighbours")}
        return {"distance_km": _Value(distance_km, "coordinates")}

    def _note_overridden(self, values: _Values, spec_values: Mapping[str, str]) -> None:
        for key, (_, source) in values.items():
            if key == "distance_km":
                continue
            if key in spec_values:
                self._unused[f"{source} beside {key}"] = None
            elif "profile" in spec_values:
                self._unused[f"{source} beside profile"] = None

    def _access_rates(self, edge: FileEdge) -> _Values:
        """In each direction, the lower of the sender's upstream and the receiver's downstream bandwidth."""
        rates: _Values = {}
        for key, sender, receiver in (("rate_kbps", edge.a, edge.b), ("down_rate_kbps", edge.b, edge.a)):
            upstream = self._access[sender].get("rate_kbps")
            downstream = self._access[receiver].get("down_rate_kbps")
            limits = [limit for limit in (upstream, downstream) if limit is not None]
            if limits:
                lowest = min(limits)
                rates[key] = _Value(lowest.number, f"a node's {lowest.source}")
        return rates

    def _loss_with_nodes(self, edge: FileEdge, values: _Values) -> _Values:
        """Combine the loss ratios of an edge and its two nodes. Empty if neither node has loss."""
        losses: list[_Value] = []
        for node in (edge.a, edge.b):
            node_loss = self._losses[node].get("loss_ratio")
            if node_loss is not None and node_loss.number != 0:
                losses.append(node_loss)
        if not losses:
            return {}
        source = f"a node's {losses[0].source}"
        if "loss_ratio" in values:
            losses.append(values["loss_ratio"])
        # A packet arrives only if neither node nor the edge loses it.
        delivery_ratio = prod(1 - loss.number for loss in losses)
        return {"loss_ratio": _Value(round(1 - delivery_ratio, 12), source)}

    def _convert(self, data: Attributes, names: list[str], where: str) -> _Values:
        values: _Values = {}
        for name in names:
            meaning = meaning_of(name)
            if meaning is None or meaning.key in values:
                continue
            if name in self._graph.units:
                meaning = meaning._replace(unit=self._graph.units[name], assumed=False)
            try:
                value, has_unit = convert(data[name], meaning)
            except ValueError as error:
                if not self._graph.free_form:
                    raise file_error(f"{where}: {name}: {error}") from error
                self._invalid[name] = f"{where}: {error}"
                continue
            if meaning.assumed and not has_unit:
                self._guessed_units[name] = meaning.unit
            del data[name]
            source = name
            if not has_unit and meaning.unit != "ratio":
                source += f" in {meaning.unit}"
            values[meaning.key] = _Value(value, source)
        return values


def _noun(key: str) -> str:
    """What a key measures: the word before its unit, such as "rate" in `down_rate_kbps`."""
    return "delay" if key == "distance_km" else key.split("_")[-2]
