"""Validates a spec and describes its network, for `birdhouse check`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import msgspec

from topologies.arguments import single
from topologies.cards import Cards, merge_cards
from topologies.checks.checked import Checked
from topologies.checks.diagnose import diagnose
from topologies.checks.link_table import link_groups
from topologies.checks.sensor_data import data_lines
from topologies.checks.workload import expected_observations
from topologies.faults.triggers import describe_triggers
from topologies.network.motion.reach import describe_motion
from topologies.network.topology import Topology, build_topology
from topologies.planning.building import build_experiment
from topologies.planning.device_cards import cards_of
from topologies.planning.experiment import Experiment
from topologies.planning.plan import build_plan
from topologies.planning.site import ground_of, site_places
from topologies.planning.timing.dilation_factors import allowed_factors
from topologies.spec.code import code_of
from topologies.spec.graph import hops_from
from topologies.spec.inputs import check_not_an_input
from topologies.spec.model import Spec
from topologies.spec.named_shapes import Custom
from topologies.spec.options import PLAIN_LORAWAN
from topologies.spec.reader import errors_in_file, parse_spec
from topologies.spec.stated import DefaultArchitectures
from topologies.spec_source import AnySpec, Architectures, SpecSource, all_errors_of, source_of, title_of
from underlay.diagnostics import grouped, texts
from underlay.errors import InputError
from underlay.faults import TimedFault
from underlay.support.garbage_collection import rare_collections
from underlay.support.packages import require

Draw = Callable[[Topology, str], object]
"""Plots a network with a title."""


@rare_collections()
def check_spec(
    spec: AnySpec,
    settings: Mapping[str, Any] | None,
    draw: Draw | None,
    architectures: Architectures = (),
    *,
    execute: bool,
    say: Callable[[str], None],
    output: Path | str | None = None,
) -> tuple[Checked, Topology | None]:
    """Like `topologies.check`, and also return the network if it is known.

    `output` is a file that the caller will write. It must not be one of the spec's inputs.
    """
    announced_classes = set()

    def on_class(protocol: type) -> None:
        if not execute:
            problem = f"the class {protocol.__name__} cannot be read without executing its source"
            raise InputError(problem, key="architectures", hint="name the protocol's file instead")
        announced_classes.add(protocol.__name__)
        say(f"executing the source of the Python class {protocol.__name__}")

    source = source_of(spec, architectures, on_class)
    path = source.file
    loaded = source.read(single(settings))
    loaded = msgspec.structs.replace(loaded, architectures=source.architectures or loaded.architectures)
    if output:
        check_not_an_input(Path(output), loaded, path.parent)
    code = code_of(loaded)
    topology: Topology | None
    if execute:
        for piece in code:
            if piece.kind == "mininet-script":  # Do not announce a script that cannot run on this machine.
                require("underlay.emulation.mininet.upstream")
            is_announced = piece.origin == "inline" and piece.name in announced_classes
            if not is_announced:
                say(f"executing {piece}")
        checked, topology = _check_plans(loaded, path, draw)
    else:
        checked, topology = _check_without_code(loaded, path, draw)
    checked = msgspec.structs.replace(
        checked,
        code=code,
        executed=execute and bool(code),
        duration_s=loaded.duration_s,
        counted_s=loaded.counted_s,
        deadline_s=None if loaded.is_plain else loaded.deadline_s,
        kind_deadlines_s=loaded.deadlines.by_kind_s,
        own_figures=loaded.own_figures,
        mininet_duration_s=_mininet_duration_s(loaded, source, settings),
    )
    return checked, topology


def _mininet_duration_s(spec: Spec, source: SpecSource, settings: Mapping[str, Any] | None) -> float | None:
    """None if a job, a change or the deadline does not fit into the default length on Mininet."""
    if spec.duration_s <= Spec().duration_s:
        return spec.duration_s
    try:
        return parse_spec(source.text, single(settings), source.file, fabric="mininet").duration_s
    except InputError:
        return None


def _check_plain(experiment: Experiment, path: Path, draw: Draw | None) -> Checked:
    spec = experiment.spec
    topology = experiment.topology
    allowed_factors(spec, build_plan(experiment))
    diagnostics = grouped(diagnose(experiment))
    if draw is not None:
        draw(topology, title_of(spec, path))
    return Checked(
        name=spec.name,
        title=title_of(spec, path),
        architectures=(),
        birdhouses=0,
        relays=0,
        links=len(topology.network.links),
        channels=0,
        hops_max=0,
        observations={},
        faults=tuple(_fault_row(timed) for timed in experiment.faults),
        single_points_of_failure={},
        warnings=texts(diagnostics),
        diagnostics=diagnostics,
        hosts=tuple(topology.roles),
        triggers=describe_triggers(spec),
        left=topology.provenance.left,
        link_groups=link_groups(topology),
    )


def _check_without_code(spec: Spec, path: Path, draw: Draw | None) -> tuple[Checked, Topology | None]:
    from topologies.checks.static import unchecked_without, without_code

    code = code_of(spec)
    with errors_in_file(path):
        spec_without_code = spec if spec.is_plain else without_code(spec, path.parent)
    topology = None
    if not any(piece.kind == "mininet-script" for piece in code):
        checked, topology = _check_plans(spec_without_code, path, draw)
    elif draw is None:
        checked = Checked(
            name=spec.name,
            title=title_of(spec, path),
            architectures=(),
            birdhouses=0,
            relays=0,
            links=0,
            channels=0,
            hops_max=0,
            observations={},
            faults=(),
            single_points_of_failure={},
            warnings=(),
            network_known=False,
        )
    else:
        problem = "the network cannot be drawn without executing its script"
        raise InputError(problem, file=path, key="network.file", hint="leave out --plot or --no-exec")
    unchecked = tuple(map(unchecked_without, code))
    architectures = () if spec.is_plain else tuple(spec.architectures)
    return msgspec.structs.replace(checked, architectures=architectures, unchecked=unchecked), topology


def _check_plans(loaded: Spec, path: Path, draw: Draw | None) -> tuple[Checked, Topology]:
    with all_errors_of(loaded, path):
        topology = build_topology(loaded, path.parent)
        if loaded.is_plain:
            plain = build_experiment(loaded, loaded.architectures[0], path.parent, topology)
            return _check_plain(plain, path, draw), topology
        experiments = [build_experiment(loaded, name, path.parent, topology) for name in loaded.architectures]
        for experiment in experiments:
            allowed_factors(loaded, build_plan(experiment))
        # All architectures have the same workload and faults, and no spec can redefine the star.
        first = experiments[0] if experiments else build_experiment(loaded, "star", path.parent, topology)
    diagnosed = experiments
    if isinstance(loaded.architectures, DefaultArchitectures) and first.name == PLAIN_LORAWAN:
        diagnosed = [first]  # The others need IP, so their problems are not those of a LoRaWAN site.
    diagnostics = grouped(diagnostic for experiment in diagnosed for diagnostic in diagnose(experiment))
    hops = hops_from(topology.network.edges(), topology.sink, topology.network.leaves)
    if draw is not None:
        draw(topology, title_of(loaded, path))
    backend_hosts = {*topology.sinks, *topology.storage}
    checked = Checked(
        name=loaded.name,
        title=title_of(loaded, path),
        architectures=tuple(loaded.architectures),
        birdhouses=len(topology.birdhouses),
        relays=len(topology.relays),
        links=len(topology.network.links),
        channels=len(topology.network.channels),
        channel_links=sum(len(channel.pairs) for channel in topology.network.channels),
        hops_max=max(hops[name] for name in topology.birdhouses),
        observations=expected_observations(first),
        sensor_data=data_lines(loaded),
        cards=_cards(loaded, experiments or [first]),
        faults=tuple(_fault_row(timed) for timed in first.faults),
        single_points_of_failure=topology.single_points_of_failure(),
        warnings=texts(diagnostics),
        diagnostics=diagnostics,
        hub=topology.hub,
        hub_reason=topology.provenance.hub_reason,
        sink=topology.sink,
        sink_at=tuple(name for name, count in hops.items() if count == 1 and name not in backend_hosts),
        sink_reason=_sink_reason(loaded, topology),
        taken=topology.provenance.taken,
        left=topology.provenance.left,
        assumed=texts(diagnostics, "assumption"),
        labels=dict(topology.labels),
        triggers=describe_triggers(loaded),
        motion=tuple(describe_motion(topology.network, loaded.duration_s)),
        site=site_places(experiments or [first]),
        ground=ground_of(topology),
        centre_deg=topology.placement.centre_deg,
        link_groups=link_groups(topology),
    )
    return checked, topology


def _cards(spec: Spec, experiments: list[Experiment]) -> Cards:
    """If nobody chose the architectures, the cards describe the first, which a plain run takes."""
    if isinstance(spec.architectures, DefaultArchitectures):
        experiments = experiments[:1]
    return merge_cards((experiment.name, cards_of(experiment)) for experiment in experiments)


def _sink_reason(spec: Spec, topology: Topology) -> str:
    reasons = [topology.provenance.sink_reason]
    if any(topology.sink in topology.devices(link.between, "link") for link in spec.link):
        reasons.append("set by [[link]]")
    if any(topology.sink in topology.devices(channel.members, "channel") for channel in spec.channel):
        reasons.append("set by [[channel]]")
    network = spec.network
    if len(reasons) == 1 and isinstance(network, Custom) and network.sink_at == network.default_sink_at:
        return "the default"  # which the reader has written into sink_at
    return ", then ".join(filter(None, reasons))


def _fault_row(timed: TimedFault) -> dict[str, Any]:
    row: dict[str, Any] = {"at_s": timed.at_s, **msgspec.to_builtins(timed.fault)}
    if timed.number is not None:
        row["number"] = timed.number
    if timed.ends is not None:
        row["ends"] = timed.ends
    return row
