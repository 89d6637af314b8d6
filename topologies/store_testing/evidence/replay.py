"""Puts a stage's recorded messages on the page of `birdhouse replay`.

A stage is one part of the test, with new processes. Its proof is a few calls on one key that no order
explains, and the culprit is the call whose reply is impossible (see `StageResult`).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from math import cos, sin, tau
from pathlib import Path
from typing import Any

import msgspec

from topologies.replay.excerpt import ANCHORS_MAX, Excerpt
from topologies.replay.model import Load, Selection, Transmission
from topologies.replay.page import Scene, scene_page
from topologies.replay.stages import Call, Fault, fault_steps, read_recording
from topologies.store_testing.evidence import words
from topologies.store_testing.results import FaultSpan, StageResult
from underlay.faults.state import NetworkState
from underlay.network import Network
from underlay.wording import escaped

_LEAD_S = 1e-6
"""The message log rounds its times, so a call's request is looked for this much earlier."""
_LOAD_INTERVAL_S = 0.25


def replay_page(stage: StageResult, nodes: tuple[str, ...], network: Network, log: Path) -> str:
    proof = words.labelled_proof(stage)
    excerpt = Excerpt(Selection(), None, stage.duration_s, _times_to_show_s(stage))
    load = _read(log, stage, excerpt)
    messages = excerpt.entries()
    notes = []
    omitted = excerpt.offered - len(messages)
    if omitted:
        notes.append(f"{omitted:,} of {excerpt.offered:,} messages are left out. {log.name} has them.")
    pairs = [(a, b) for a, peers in network.neighbours().items() for b in sorted(peers) if a < b]
    # Any node may reply to any client. All those links would hide the ones between the nodes.
    pairs = [(a, b) for a, b in pairs if (a in nodes and b in nodes) or _link_name(a, b) in load.links]
    steps = fault_steps(msgspec.convert(stage.faults, list[Fault], from_attributes=True), stage.duration_s)
    scene = Scene(
        duration=stage.duration_s,
        window=(0.0, stage.duration_s),
        start=_playback_start_s(stage),
        devices=list(_devices(stage, nodes, network)),
        links=[(a, b, _link_name(a, b)) for a, b in pairs],
        load=load,
        outages=[_outage(fault, network, pairs) for fault in stage.faults],
        findings=[
            {
                "t": call.invoked_s - _LEAD_S,
                "title": f"Call {label}",
                "text": escaped(words.call_sentence(call)),
                "subject": "",
            }
            for label, call in proof.items()
        ],
        entries=sorted([*steps, *messages], key=lambda entry: entry.t_s),
        periods=excerpt.periods(),
        abridged=bool(omitted),
        is_store_test=True,
    )
    return scene_page(scene, f"stage {stage.name}", f"A recording. {words.NOT_REPEATABLE}", notes)


def _times_to_show_s(stage: StageResult) -> list[float]:
    """The times around which messages are kept: the last calls of the proof, or else the faults."""
    calls = list(words.labelled_proof(stage).values())
    if not calls:
        return [fault.from_s for fault in stage.faults]
    calls_max = ANCHORS_MAX - 1  # `Excerpt` uses one of its anchors for the start
    return [call.invoked_s - _LEAD_S for call in calls[-calls_max:]]


def _playback_start_s(stage: StageResult) -> float:
    """Start at the call that got the wrong answer, if there is one."""
    for call in stage.proof:
        if call.number == stage.culprit:
            return call.invoked_s - _LEAD_S
    return 0.0


def _read(log: Path, stage: StageResult, excerpt: Excerpt) -> Load:
    """Pass each logged message to `excerpt`. Return the bytes on each link."""
    intervals = int(stage.duration_s / _LOAD_INTERVAL_S) + 1
    load = Load(_LOAD_INTERVAL_S, links=defaultdict(lambda: [0] * intervals), senders={})

    def offer(message: Transmission) -> bool:
        interval = min(intervals - 1, int(message.t_s / _LOAD_INTERVAL_S))
        load.links[_link_name(message.source, message.target)][interval] += message.size_bytes or 0
        return excerpt.offer(message)

    read_recording(log, msgspec.convert(stage.calls, list[Call], from_attributes=True), offer)
    return load


def _link_name(a: str, b: str) -> str:
    return " ".join(sorted((a, b)))


def _devices(stage: StageResult, nodes: tuple[str, ...], network: Network) -> Iterator[dict[str, Any]]:
    """The nodes stand on a circle, and the clients on a wider one, near the nodes that they ask."""
    first_node_asked: dict[str, int] = {}
    for call in stage.calls:
        first_node_asked.setdefault(call.client, nodes.index(call.node))
    clients = [name for name in network.neighbours() if name not in nodes]
    clients.sort(key=lambda client: first_node_asked.get(client, 0))
    for names, role, radius in ((nodes, "storage", 1.0), (clients, "client", 1.8)):
        for index, name in enumerate(names):
            angle = tau * (index + 0.5) / len(names)
            x = round(radius * sin(angle), 3)
            y = round(radius * cos(angle), 3)
            way = [(0.0, x, y)]  # a single waypoint, at time 0
            yield {"name": name, "label": name, "role": role, "way": way}


def _outage(span: FaultSpan, network: Network, pairs: list[tuple[str, str]]) -> dict[str, Any]:
    """Describe a fault: the devices that are down, and the indices of the cut or impaired links."""
    state = NetworkState(network)
    for fault in span.faults:
        state.apply(fault)

    def is_affected(a: str, b: str) -> bool:
        if span.kind == "noise":
            return a in span.nodes and b in span.nodes
        return span.kind == "loss" or (a, b) in span.links or (b, a) in span.links or not state.passes(a, b)

    links = [index for index, (a, b) in enumerate(pairs) if is_affected(a, b)]
    return {
        "name": span.description,
        "devices": state.down,
        "links": links,
        "start_s": span.from_s,
        "end_s": span.to_s,
    }
