"""Chooses the runs of the playback, and builds its data and its part of the report."""

from __future__ import annotations

import re
import zlib
from base64 import b64encode
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf
from pathlib import Path
from typing import NamedTuple

import msgspec
import numpy as np

from gateway.dashboard import page_files
from topologies.formats import exact_seconds, run_time
from topologies.manifest import Manifest
from topologies.metrics.failures.outage_names import name_outages
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.outage_index import CUTTING_FAULTS
from topologies.reporting.charts.device_ways import device_ways, drawn_links, hit_by
from topologies.reporting.playback import strip
from topologies.reporting.playback.axis import Axis
from topologies.reporting.playback.excerpts import TRACE_BYTES_MAX, Excerpts, excerpt_of
from topologies.reporting.playback.frames import MAPPED_DEVICES_MAX, Frames, Sampling
from topologies.reporting.playback.model import LEVELS, Device, Fault, Pane, Playback
from topologies.reporting.playback.opening import opening_frames
from topologies.reporting.shown_runs import ShownRun, labels_of
from underlay.faults.verb import Pair
from underlay.wording import abridged_list, size

PANES_MAX = 6
_FAULTS_LISTED = 4
_FULL_WIDTH_QUANTILE = 0.97
_FAULT_WORDS = {"crash": "down", "pause": "paused", "slow-device": "slow", "process-ended": "stopped"}


class Section(NamedTuple):
    """The values of `playback.html.j2`. Without `data`, only the notes are shown."""

    notes: list[str]
    data: Playback | None = None
    axis: Axis | None = None

    @property
    def packed(self) -> str:
        """The data as compressed JSON in base 64, which no name can break out of."""
        return b64encode(zlib.compress(msgspec.json.encode(self.data))).decode()

    @property
    def script(self) -> str:
        modules = [page_files()[name].body.decode() for name in ("link-paths.js", "map-labels.js", "pane.js")]
        modules.append(Path(__file__).with_name("playback.js").read_text(encoding="utf-8"))
        return re.sub(r"(?m)^import .*\n", "", "\n".join(modules))

    @property
    def style(self) -> str:
        return page_files()["pane.css"].body.decode()

    def strip(self) -> strip.Strip:
        assert self.data is not None
        assert self.axis is not None
        return strip.strip_of(self.data, self.axis)


def playback_section(shown: Sequence[ShownRun], excerpts: Excerpts | None = None) -> Section | None:
    """None if no run has readings."""
    measured = [run for run in shown if run.summary.ledger.fates.scheduled]
    if not measured:
        return None
    runs, notes = _chosen(measured)
    if sum((run.folder / "trace.jsonl").stat().st_size for run in runs) > TRACE_BYTES_MAX:
        return Section([f"There is no playback, because the traces have over {size(TRACE_BYTES_MAX)}."])
    manifest = runs[0].manifest
    sampling = Sampling(manifest, (outage for run in runs for outage in run.summary.outages))
    excerpts = {} if excerpts is None else excerpts
    sampled = []
    for run in runs:
        frames = excerpt_of(run.folder, excerpts, sampling).frames
        if frames is None:
            return Section(["There is no playback, because a trace is incomplete."])
        sampled.append(frames)
    data = _playback(runs, sampled, sampling)
    notes += _fault_list(runs[0])
    window = f"{run_time(manifest.warmup_s, 0)} to {run_time(manifest.stop_s, 0)}"
    deadlines = manifest.deadlines.text(exact_seconds, in_sentence=True)
    notes.append(f"It counts what was due from {window}, with a deadline of {deadlines}.")
    if not data.devices:
        notes.append(f"Maps are drawn for up to {MAPPED_DEVICES_MAX} devices.")
    elif any(
        not pane.flows and _sent_readings(run, pane) for run, pane in zip(runs, data.panes, strict=True)
    ):
        notes.append("Traffic is not drawn where the run could not tell which packets carry readings.")
    return Section(notes, data, sampling.axis)


def _sent_readings(run: ShownRun, pane: Pane) -> bool:
    """Readings can be on time without any traffic, if their sensors process them."""
    return bool(pane.on_time[-1] and run.summary.row.get("bytes_on_air"))


def _fault_list(run: ShownRun) -> list[str]:
    """A sentence on the first run's faults, in which those of one kind and period are named together."""
    alike: defaultdict[tuple[str, float, float | None], list[Outage]] = defaultdict(list)
    for outage in run.summary.outages:
        alike[outage.kind, outage.start_s, outage.end_s].append(outage)
    texts = [
        f"{name_outages(outages)} from {run_time(round(start_s, 1))} "
        + (f"to {run_time(round(end_s, 1))}" if end_s else "on")
        for (_, start_s, end_s), outages in alike.items()
    ]
    return [f"Faults: {abridged_list(texts, _FAULTS_LISTED)}."] if texts else []


def _chosen(shown: Sequence[ShownRun]) -> tuple[list[ShownRun], list[str]]:
    """One run of each architecture, on the same site and with the same faults, and sentences that say which.

    They have the first seed. Of several settings, it is the one in which their on-time rates differ most.
    """
    cases: defaultdict[str, dict[str, ShownRun]] = defaultdict(dict)
    for run in shown:
        manifest = run.manifest
        if run.row.seed == shown[0].row.seed:
            site = [device.name for device in manifest.devices], manifest.duration_s, manifest.deadlines
            cases[repr((run.row.settings, run.row.killed, site))].setdefault(run.name, run)

    def interest(case: Mapping[str, ShownRun]) -> tuple[int, float, float]:
        rates = [run.summary.row["scheduled_ratio"] for run in case.values()]
        return len(rates), max(rates) - min(rates), -min(rates)

    runs = list(max(cases.values(), key=interest).values())
    notes = []
    if len(runs) > PANES_MAX:
        notes.append(f"It shows the first {PANES_MAX} of {len(runs)} architectures.")
    elif len(runs) < len(shown):
        row = runs[0].row
        varied = (
            key
            for key in row.settings
            if any(run.row.settings.get(key) != row.settings[key] for run in shown)
        )
        choices = [f"seed {row.seed}", *(f"{key} = {row.settings[key]}" for key in varied)]
        if row.killed:
            choices.append(f"{', '.join(row.killed)} killed")
        notes.append(f"It shows {len(runs)} of the {len(shown)} runs: {', '.join(choices)}.")
    return runs[:PANES_MAX], notes


def _playback(runs: Sequence[ShownRun], sampled: Sequence[Frames], sampling: Sampling) -> Playback:
    manifest, axis = runs[0].manifest, sampling.axis
    ways = device_ways(manifest, with_storage=False) if sampling.has_map else []
    devices = [Device(**device) for device in ways]
    moving = {device.name for device in devices if len(device.way) > 1}
    links = drawn_links(manifest.links, manifest.devices, {each.name for each in devices}, moving)
    panes = [_pane(run, frames.pane, axis, links) for run, frames in zip(runs, sampled, strict=True)]
    rates = [frames.rates for frames in sampled]
    every_rate = np.concatenate([[0.0], *(series for by_hop in rates for series in by_hop.values())])
    full_rate = np.quantile(every_rate[every_rate > 0], _FULL_WIDTH_QUANTILE) if every_rate.any() else 1.0
    for pane, by_hop in zip(panes, rates, strict=True):
        for (sender, addressee), series in by_hop.items():
            levels = np.ceil(LEVELS * np.sqrt(np.clip(series.round(9) / full_rate, 0, 1)))
            pane.flows.append((sender, addressee, levels.astype(int).tolist()))
    digits = 1 if np.diff(axis.times_s).min() < 1 else 0
    opening, lead_in = opening_frames(sampled, axis)
    return Playback(
        devices=devices,
        links=links,
        to_scale=bool(manifest.ways),
        noun="delivery" if manifest.subscribers == "all" else "reading",
        pile_max=max(int(np.sum(pile, axis=0).max()) for pane in panes for pile in pane.all_piles()),
        times_s=axis.times_s.tolist(),
        clock=[run_time(t_s, digits) for t_s in axis.times_s.tolist()],
        windows=np.searchsorted(sampling.edges_s[1:-1], axis.times_s, side="right").tolist(),
        opening=opening,
        lead_in=lead_in,
        panes=panes,
    )


def _pane(run: ShownRun, sampled: Pane, axis: Axis, links: Sequence[Pair]) -> Pane:
    labelled = labels_of([run]).in_text
    return msgspec.structs.replace(
        sampled,
        name=run.row.name if run.row.settings else run.name,
        faults=list(_faults(run.manifest, run.summary.outages, links)),
        notes=[labelled(_in_force(run.summary.outages, t_s)) for t_s in axis.times_s.tolist()],
        why=[labelled(sentence) for sentence in sampled.why],
        flows=[],  # a list of its own, because an excerpt can serve several pages
    )


def _in_force(outages: Iterable[Outage], t_s: float) -> str:
    """A line such as `Now: hub outage, outage of 3 links`."""
    alike: defaultdict[tuple[str, str], list[Outage]] = defaultdict(list)
    for outage in outages:
        if outage.start_s <= t_s < outage.until(inf):
            alike[outage.kind, outage.detail].append(outage)
    return f"Now: {', '.join(map(name_outages, alike.values()))}" if alike else ""


def _faults(manifest: Manifest, outages: Sequence[Outage], links: Sequence[Pair]) -> Iterator[Fault]:
    drawn = set(links)
    for outage in outages:
        devices, indices = hit_by(outage, manifest.links)
        word = _FAULT_WORDS.get(outage.kind, "faulty")
        if outage.kind == "stop-service":
            word = f"{outage.detail} stopped"
        faulty = dict.fromkeys(devices, word)
        cut = [(manifest.links[n].a, manifest.links[n].b) for n in indices if outage.kind in CUTTING_FAULTS]
        if outage.kind == "partition" and not drawn.intersection(cut):
            faulty = dict.fromkeys(outage.devices, "cut off")
        yield Fault(
            start_s=outage.start_s,
            end_s=outage.end_s if outage.until(inf) < inf else None,
            faulty=faulty,
            cut=[pair for pair in cut if pair in drawn or len(cut) == 1],
            silent=list(devices) if outage.kind == "crash" else [],
        )
