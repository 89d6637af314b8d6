"""The result of `birdhouse check`, and its rows for the terminal and notebooks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

import msgspec

from topologies.cards import CARDS_SHOWN, DeviceCard, assumption_sentences, card_lines
from topologies.checks.link_table import LinkGroup, link_lines
from topologies.checks.location import location_sentences
from topologies.checks.site_wording import ground_sentences, margin_sentences
from topologies.deadlines import Deadlines
from topologies.formats import link_count, run_span, run_time
from topologies.notebook_view import Displayed, View
from topologies.ratings import SitePlace
from topologies.user_code import Code
from underlay.diagnostics import Diagnostic, texts
from underlay.faults import AnyFault, describe
from underlay.radio.path_loss import GroundModel
from underlay.wording import abridged_list, counted

DEVICES_SHOWN = 8
FAULTS_SHOWN = 12
"""Random failures can make a timeline very long."""


class Checked(Displayed, msgspec.Struct, frozen=True):
    """The result of `birdhouse check`."""

    name: str
    architectures: tuple[str, ...]
    birdhouses: int
    relays: int
    links: int
    channels: int
    hops_max: int
    """Hops between the sink and the furthest birdhouse."""
    observations: dict[str, int]
    """Approximate number of counted observations, by kind."""
    faults: tuple[dict[str, Any], ...]
    """The fault timeline."""
    single_points_of_failure: dict[str, int]
    """Devices whose crash cuts birdhouses off from the sink, with the number cut off."""
    warnings: tuple[str, ...]
    """The texts of the warnings in `diagnostics`."""
    hub: str = ""
    hub_reason: str = ""
    sink: str = ""
    sink_at: tuple[str, ...] = ()
    """The devices that the sink is attached to, without storage hosts and other sinks."""
    sink_reason: str = ""
    taken: tuple[str, ...] = ()
    """The parts of a network file that were used."""
    left: tuple[str, ...] = ()
    """The parts that were ignored."""
    labels: dict[str, str] = {}
    """The names that a network file writes differently, by device."""
    triggers: tuple[str, ...] = ()
    """The faults whose times depend on the run."""
    motion: tuple[str, ...] = ()
    """The range of channels and the tracks of devices. Hops count every link that is ever in range."""
    assumed: tuple[str, ...] = ()
    """The texts of the assumptions in `diagnostics`."""
    code: tuple[Code, ...] = ()
    """The user's Python that these architectures need, each with `kind`, `key`, `origin` and `name`."""
    executed: bool = False
    """Whether the check executed that code."""
    unchecked: tuple[str, ...] = ()
    """What could not be checked without executing it."""
    network_known: bool = True
    """False if a Mininet script was not executed. All counts are then 0."""
    diagnostics: tuple[Diagnostic, ...] = ()
    """Warnings, assumptions and notes, grouped over the architectures."""
    site: dict[str, SitePlace] = {}
    """The placed devices with `x_m`, `y_m`, `margin_db`, `rating` and `next_hop`. Empty if any moves."""
    ground: GroundModel | None = None
    """Under outdoor signals: `flat`, `points` (interpolated altitudes) or `raster` (an elevation file)."""
    hosts: tuple[str, ...] = ()
    """The hosts of a plain network. Empty for other shapes."""
    centre_deg: tuple[float, float] | None = None
    """The latitude and longitude of the site. None if the positions do not say where it is."""
    duration_s: float | None = None
    """The length of a run."""
    counted_s: tuple[float, float] | None = None
    """The start and the end of its measurement window."""
    deadline_s: float | None = None
    """The time within which an observation is on time."""
    mininet_duration_s: float | None = None
    """The length on Mininet. It differs only if the spec has no `duration_s`, and is None if it needs one."""
    sensor_data: tuple[str, ...] = ()
    """How data time relates to run time. `cards` say which values are invented."""
    channel_links: int = 0
    """The pairs of neighbours on channels. `links` counts only private links."""
    title: str = ""
    """The spec's `name`, or else that of its file."""
    cards: tuple[DeviceCard, ...] = ()
    """What each group of equal devices is taken to be: its `devices`, `facts` and `examples` of values.
    A fact has a `topic`, a `text`, and a `default_key` if it is a default."""
    link_groups: tuple[LinkGroup, ...] = ()
    """All links, grouped by equal values. `forward` and `backward` have the rate, delay, loss and queue."""
    own_figures: tuple[str, ...] = ()
    """The names of the programs' figures."""
    kind_deadlines_s: dict[str, float] = {}
    """The deadlines that differ from `deadline_s`, by kind."""

    def _view(self) -> View:
        number = sum(diagnostic.severity == "warning" for diagnostic in self.diagnostics)
        extent = " as far as it was checked" if self.unchecked else ""
        noun = "warning" if number == 1 else "warnings"
        answer = f"The spec is valid{extent}, with {number or 'no'} {noun}."
        rows = [(heading, "\n".join(lines)) for heading, lines in check_rows(self)]
        return View(self.title or self.name, [answer], rows=rows, diagnostics=self.diagnostics)


def check_rows(checked: Checked, *, details: bool = True) -> list[tuple[str, Sequence[str]]]:
    """Headings with their lines of plain text. Warnings are shown separately.

    Without `details`, defaults appear only if they can change a result.
    """
    if checked.hosts:
        return [(heading, lines) for heading, lines in _plain_rows(checked).items() if lines]
    code_heading = "executed" if checked.executed else "not executed"
    rows: dict[str, Sequence[str]] = {
        "architectures": [", ".join(checked.architectures)] if checked.architectures else [],
        code_heading: [str(code) for code in checked.code],
        "not checked": checked.unchecked,
    }
    if checked.network_known:
        rows |= _network_rows(checked)
        if not details:
            label = partial(_device, checked)
            defaults = assumption_sentences(checked.cards, label, ["architectures"])[:CARDS_SHOWN]
            rows |= {"devices": (), "assumed": [*defaults, *rows["assumed"]], "notes": (), "data time": ()}
    return [(heading, lines) for heading, lines in rows.items() if lines]


def _network_rows(checked: Checked) -> dict[str, Sequence[str]]:
    sink_at = _listed([_device(checked, name) for name in checked.sink_at])
    counts = ", ".join(f"{count:,} {kind}" for kind, count in checked.observations.items())
    observations = f"about {counts}" if counts else "none: the spec has no sensors"
    weak_points = [
        f"losing {_device(checked, name)} disconnects {counted(n, 'birdhouse')}"
        for name, n in checked.single_points_of_failure.items()
    ]
    # The rows about weak points and the sink say the same, except that a second attachment bypasses the hub.
    # `topologies.rules` imports `gateway`, which a user's own module may shadow here (`child_calls`).
    repeated = {"single-point-of-failure"}
    if len(checked.sink_at) < 2:
        repeated.add("sink-placement")
    diagnostics = [diagnostic for diagnostic in checked.diagnostics if diagnostic.code not in repeated]
    return {
        "network": [
            f"{counted(checked.birdhouses, 'birdhouse')}, {counted(checked.relays, 'relay')}, hub, sink; "
            f"{link_count(checked.links, checked.channel_links, checked.channels)}; "
            f"up to {counted(checked.hops_max, 'hop')} to the sink"
        ],
        "hub": [f"{_device(checked, checked.hub)} ({checked.hub_reason})"],
        "sink": [f"{_device(checked, checked.sink)}, attached to {sink_at} ({checked.sink_reason})"],
        "links": link_lines(checked.link_groups),
        "taken from the file": checked.taken,
        "not used": checked.left,
        "devices": card_lines(checked.cards, partial(_device, checked)),
        "location": location_sentences(checked.centre_deg),
        "motion": checked.motion,
        "margins": margin_sentences(checked.site, checked.labels),
        "ground": ground_sentences([checked.ground]),
        "assumed": texts(diagnostics, "assumption"),
        "notes": texts(diagnostics, "note"),
        "length": _length_lines(checked),
        "observations counted": [observations],
        "figures": [", ".join(checked.own_figures)] if checked.own_figures else [],
        "data time": checked.sensor_data,
        "faults": _fault_lines(checked),
        "triggered faults": checked.triggers,
        "single points of failure": [_listed(weak_points) or "none"],
    }


def _length_lines(checked: Checked) -> list[str]:
    if not (checked.duration_s and checked.counted_s and checked.deadline_s):
        return []
    lines = [
        f"{run_time(checked.duration_s)}, measured from {run_span(*checked.counted_s)}; "
        f"deadline {Deadlines(checked.deadline_s, checked.kind_deadlines_s).text()}"
    ]
    if checked.mininet_duration_s is None:
        lines.append("on Mininet, this spec needs duration_s")
    elif checked.mininet_duration_s != checked.duration_s:
        lines.append(f"{run_time(checked.mininet_duration_s)} on Mininet, unless you set duration_s")
    return lines


def _plain_rows(checked: Checked) -> dict[str, Sequence[str]]:
    size = f"{counted(len(checked.hosts), 'host')}, {counted(checked.links, 'link')}"
    return {
        "network": [f"plain; {size}"],
        "hosts": [_listed(list(checked.hosts))],
        "links": link_lines(checked.link_groups),
        "not used": checked.left,
        "length": [run_time(checked.duration_s)] if checked.duration_s else [],
        "figures": [", ".join(checked.own_figures)] if checked.own_figures else [],
        "faults": _fault_lines(checked),
        "triggered faults": checked.triggers,
    }


def _fault_lines(checked: Checked) -> list[str]:
    faults = [f"{run_time(fault['at_s'])}  {_fault_text(fault)}" for fault in checked.faults[:FAULTS_SHOWN]]
    more = checked.faults[FAULTS_SHOWN:]
    if more:
        faults.append(f"and {len(more)} more until {run_time(more[-1]['at_s'])} (--json lists all)")
    return faults


def _device(checked: Checked, name: str) -> str:
    """A device's label from the network file, plus its name if they differ in more than case and spaces."""
    label = checked.labels.get(name, name)
    return label if label.lower().replace(" ", "_") == name else f"{label} ({name})"


def _listed(items: list[str]) -> str:
    text = abridged_list(items, DEVICES_SHOWN)
    if len(items) > DEVICES_SHOWN:
        text += " (--json lists all)"
    return text


def _fault_text(fault: Mapping[str, Any]) -> str:
    verb = msgspec.convert(fault, AnyFault)
    if verb.graded and verb.is_neutral:
        return f"end of {verb.kind} {' '.join(verb.devices)}"
    if verb.takes == "groups":
        return f"{describe(verb)} | the rest"
    return describe(verb)
