"""Writes the replay's page. The data is embedded as JSON, and the scripts show it only as text."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from gateway.dashboard import page_files
from topologies.manifest import LinkInfo
from topologies.metrics.failures.outages import Outage
from topologies.replay.episodes import rows_of
from topologies.replay.model import Election, Load, Selection, Step, Story, Term, Transmission
from topologies.reporting.charts.device_ways import device_ways, hit_by
from topologies.reporting.html.templates import render_page
from topologies.reporting.verdicts import CHECK_TITLES
from underlay.node import address

LINKS_MAX = 4000
"""If there are more links than this, the map leaves out the pairs of shared channels."""


class Scene(msgspec.Struct, frozen=True, kw_only=True):
    """What the page's scripts know as `run`. Times are in seconds, and `Story` explains the shared fields."""

    duration: float
    window: tuple[float, float]
    start: float
    """The time at which the page opens."""
    devices: list[dict[str, Any]]
    links: Sequence[tuple[str, str, str | None]]
    """Both ends, and the name in `load`."""
    load: Load
    outages: list[dict[str, Any]]
    findings: list[dict[str, Any]]
    entries: Sequence[Transmission | Step]
    periods: tuple[tuple[float, float], ...]
    abridged: bool
    selection: Selection = Selection()
    awake: dict[str, list[tuple[float, float]]] = {}
    to_scale: bool = False
    has_messages: bool = True
    hosts: list[dict[str, Any]] = []
    terms: tuple[Term, ...] = ()
    elections: tuple[Election, ...] = ()
    episodes: list[dict[str, Any]] = []
    """Each has the `rows` of its messages in `entries`."""
    is_store_test: bool = False
    """A stage of `kv test` has no observations or known leaders, and `birdhouse replay` does not read it."""


def page(story: Story) -> str:
    manifest = story.manifest
    moving = {way.device for way in manifest.ways if len(way.points) > 1}
    # Who hears a moving device changes over time, so its channel pairs get no lines.
    links = [link for link in manifest.links if not (link.channel and moving.intersection((link.a, link.b)))]
    notes = [note.labelled() for note in story.diagnostics]
    pairs = sum(link.channel for link in links)
    if len(links) > LINKS_MAX and pairs:
        links = [link for link in links if not link.channel]
        notes.append(f"The map leaves out the lines between {pairs:,} pairs of devices on shared channels.")
    scene = Scene(
        duration=manifest.duration_s,
        window=story.window,
        awake=story.awake,
        start=manifest.warmup_s,
        selection=story.selection,
        devices=device_ways(manifest),
        links=[(link.a, link.b, None if link.channel else link.name) for link in links],
        load=story.load,
        outages=[_outage(outage, links) for outage in story.summary.outages],
        to_scale=bool(manifest.ways),
        abridged=story.abridged,
        has_messages=bool(story.source),
        hosts=list(_hosts(story)),
        terms=story.terms,
        elections=story.elections,
        episodes=[
            {**msgspec.structs.asdict(episode), "rows": rows_of(episode, story.entries)}
            for episode in story.episodes
        ],
        findings=list(_findings(story)),
        periods=story.periods,
        entries=story.entries,
    )
    _name, _, run_details = story.title.partition(" · ")
    return scene_page(scene, manifest.heading, f"{run_details}. {story.source}", notes)


def scene_page(scene: Scene, name: str, subtitle: str, notes: Sequence[str]) -> str:
    contents: dict[bytes, int] = {}
    data = msgspec.structs.asdict(scene)
    data["entries"] = [_entry(entry, contents) for entry in scene.entries]
    data["contents"] = [msgspec.Raw(content) for content in contents]
    return render_page(
        "replay/replay.html.j2",
        name,
        scene=scene,
        subtitle=subtitle,
        notes=notes,
        map_labels_script=page_files()["map-labels.js"].body.decode(),
        link_paths_script=page_files()["link-paths.js"].body.decode(),
        selection=str(scene.selection),
        # Escaping "<" keeps a text such as "</script>" from ending the element that holds the data.
        data=msgspec.json.encode(data).decode().replace("<", "\\u003c"),
    )


def _entry(entry: Transmission | Step, contents: dict[bytes, int]) -> Step | tuple[Any, ...]:
    """Encode an entry for the page. Messages with equal content share one element of `contents`."""
    if isinstance(entry, Step):
        return entry
    content = (entry.message, entry.size_bytes, entry.fields, entry.observations, entry.carried, entry.keys)
    index = contents.setdefault(msgspec.json.encode(content), len(contents))
    return entry.t_s, entry.sender, entry.to, index, entry.arrivals


def _outage(outage: Outage, links: Sequence[LinkInfo]) -> dict[str, Any]:
    """An outage with what the map marks for it: either devices or links."""
    devices, affected_links = hit_by(outage, links)
    times = {"start_s": outage.start_s, "end_s": outage.end_s}
    return {"name": outage.name, "devices": devices, "links": affected_links, **times}


def _hosts(story: Story) -> Iterator[dict[str, Any]]:
    """One row for each replica, and for each role outside a group."""
    for device, roles in story.roles.items():
        for group in dict.fromkeys(role.group or role.name for role in roles):
            group_roles = [role for role in roles if group == (role.group or role.name)]
            history = [(role.start_s, str(role), role.name) for role in group_roles]
            progress = story.progress.get(address(device, group), [])
            yield {"device": device, "group": group, "roles": history, "progress": progress}


def _findings(story: Story) -> Iterator[dict[str, Any]]:
    """The verdict's evidence and the reasons of `why`, each with its time and subject."""
    for name, check in story.summary.verdict.checks.items():
        for evidence in check.evidence:
            text = f"{evidence.subject}: {evidence.detail}"
            title = f"Check “{CHECK_TITLES.get(name, name)}”"
            yield {"t": evidence.start_s, "title": title, "text": text, "subject": evidence.subject}
    ledger = story.summary.ledger
    for fate, reasons in (("missed", ledger.reasons), ("late or lost in storage", ledger.storage_reasons)):
        for reason in reasons:
            text = f"{reason.count:,} {fate}, such as {reason.example}: {reason.text}"
            yield {"t": reason.start_s, "title": "Why", "text": text, "subject": reason.example}
