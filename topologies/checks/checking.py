"""Validates a spec and describes its network, for `birdhouse check`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import msgspec

from topologies.checks.feasibility import expected_observations, warnings_of
from topologies.checks.static import unchecked_without, without_code
from topologies.displayed import Displayed
from topologies.faults.triggers import describe_triggers
from topologies.given import AnySpec, Architectures, given, single
from topologies.network.motion.reach import describe_motion
from topologies.network.topology import Topology, build_topology
from topologies.planning.experiment import build_experiment
from topologies.planning.factors import allowed_factors
from topologies.planning.plan import build_plan
from topologies.running.messages import Remark
from topologies.spec.code import Code, code_of
from topologies.spec.graph import hops_from
from topologies.spec.model import Spec
from topologies.spec.reader import errors_in_file
from underlay.errors import InputError
from underlay.faults import TimedFault
from underlay.support.packages import require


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
    """Overloaded links, and settings that have no effect."""
    hub: str = ""
    hub_reason: str = ""
    sink: str = ""
    sink_at: tuple[str, ...] = ()
    """The devices that the sink is attached to, without storage hosts and other sinks."""
    sink_reason: str = ""
    taken: tuple[str, ...] = ()
    """What was used of a network file."""
    left: tuple[str, ...] = ()
    """What was not used of it."""
    labels: dict[str, str] = {}
    """The names that a network file writes differently, by device."""
    triggers: tuple[str, ...] = ()
    """The faults whose times only a run shows."""
    motion: tuple[str, ...] = ()
    """The range of channels and the ways of devices. Hops count every pair that is ever in range."""
    assumed: tuple[str, ...] = ()
    """What the spec leaves open, and what was taken for it."""
    code: tuple[Code, ...] = ()
    """The user's Python that these architectures need, each with `kind`, `key`, `origin` and `name`."""
    executed: bool = False
    """Whether the check executed that code."""
    unchecked: tuple[str, ...] = ()
    """What could not be checked without executing it."""
    network_known: bool = True
    """False if a Mininet script was not executed. All counts are then 0, and say nothing."""


def check_spec(
    spec: AnySpec,
    settings: Mapping[str, Any] | None,
    plot: Path | str | None,
    architectures: Architectures = (),
    *,
    execute: bool,
    say: Callable[[str], None],
) -> tuple[Checked, Topology | None]:
    """Like `topologies.check`, and also return the network if it is known."""
    classes = set()

    def on_class(protocol: type) -> None:
        if not execute:
            problem = f"the class {protocol.__name__} cannot be read without executing its source"
            raise InputError(problem, key="architectures", hint="name the protocol's file instead")
        classes.add(protocol.__name__)
        say(Remark(f"executing the source of the Python class {protocol.__name__}"))

    source = given(spec, architectures, on_class)
    path, loaded = source.file, source.read(single(settings))
    loaded = msgspec.structs.replace(loaded, architectures=source.architectures or loaded.architectures)
    code = code_of(loaded)
    topology: Topology | None
    if execute:
        for each in code:
            if each.kind == "mininet-script":  # Do not announce a script that cannot run on this machine.
                require("underlay.emulation.mininet.upstream")
            if each.origin != "inline" or each.name not in classes:
                say(Remark(f"executing {each}"))
        checked, topology = _check_plans(loaded, path, plot)
    else:
        checked, topology = _check_without_code(loaded, path, plot)
    return msgspec.structs.replace(checked, code=code, executed=execute and bool(code)), topology


def _check_without_code(spec: Spec, path: Path, plot: Path | str | None) -> tuple[Checked, Topology | None]:
    code = code_of(spec)
    with errors_in_file(path):
        rest = without_code(spec, path.parent)
    topology = None
    if not any(each.kind == "mininet-script" for each in code):
        checked, topology = _check_plans(rest, path, plot)
    elif plot is None:
        checked = Checked(spec.name, (), 0, 0, 0, 0, 0, {}, (), {}, (), network_known=False)
    else:
        problem = "the network cannot be drawn without executing its script"
        raise InputError(problem, file=path, key="network.file", hint="leave out --plot or --no-exec")
    unchecked = tuple(map(unchecked_without, code))
    return msgspec.structs.replace(checked, architectures=spec.architectures, unchecked=unchecked), topology


def _check_plans(loaded: Spec, path: Path, plot: Path | str | None) -> tuple[Checked, Topology]:
    with errors_in_file(path):
        topology = build_topology(loaded, path.parent)
        experiments = [build_experiment(loaded, name, path.parent, topology) for name in loaded.architectures]
        for experiment in experiments:
            allowed_factors(loaded, build_plan(experiment))
        # All architectures have the same workload and faults, and no spec can redefine the star.
        first = experiments[0] if experiments else build_experiment(loaded, "star", path.parent, topology)
    warnings = [warning for experiment in experiments for warning in warnings_of(experiment)]
    hops = hops_from(topology.network.edges(), topology.sink)
    if plot is not None:
        from topologies.reporting.charts.network_plot import plot_network  # matplotlib is slow to import

        plot_network(topology, loaded.name, Path(plot))
    behind = {*topology.sinks, *topology.storage}
    checked = Checked(
        name=loaded.name,
        architectures=loaded.architectures,
        birdhouses=len(topology.birdhouses),
        relays=len(topology.relays),
        links=len(topology.network.links),
        channels=len(topology.network.channels),
        hops_max=max(hops[name] for name in topology.birdhouses),
        observations=expected_observations(first),
        faults=tuple(_fault_row(timed) for timed in first.faults),
        single_points_of_failure=topology.single_points_of_failure(),
        warnings=tuple(dict.fromkeys(warnings)),
        hub=topology.hub,
        hub_reason=topology.provenance.hub_reason,
        sink=topology.sink,
        sink_at=tuple(name for name, count in hops.items() if count == 1 and name not in behind),
        sink_reason=_sink_reason(loaded, topology),
        taken=topology.provenance.taken,
        left=topology.provenance.left,
        assumed=topology.provenance.assumed,
        labels=dict(topology.labels),
        triggers=describe_triggers(loaded),
        motion=tuple(describe_motion(topology.network, loaded.duration_s)),
    )
    return checked, topology


def _sink_reason(spec: Spec, topology: Topology) -> str:
    reasons = [topology.provenance.sink_reason]
    if any(topology.sink in topology.devices(link.between, "link") for link in spec.link):
        reasons.append("as [[link]] says")
    if any(topology.sink in topology.devices(channel.members, "channel") for channel in spec.channel):
        reasons.append("as [[channel]] says")
    return ", then ".join(filter(None, reasons))


def _fault_row(timed: TimedFault) -> dict[str, Any]:
    numbers = {"number": timed.number, "ends": timed.ends}
    given = {key: value for key, value in numbers.items() if value is not None}
    return {"at_s": timed.at_s, **msgspec.to_builtins(timed.fault), **given}
