"""Plans a plain network, which runs only the spec's programs."""

from __future__ import annotations

from math import inf
from pathlib import Path

from msgspec.structs import replace

from topologies.faults.timeline import timeline
from topologies.faults.triggers import watched_texts, watcher_of
from topologies.network.topology import Topology, build_topology
from topologies.planning.common_nodes import spec_programs
from topologies.planning.experiment import Experiment
from topologies.spec.architectures import Options
from topologies.spec.model import Spec
from topologies.spec.options import PLAIN
from underlay.errors import InputError
from underlay.plan import DevicePlan, Plan


def plain_experiment(
    spec: Spec,
    folder: Path,
    name: str = PLAIN,
    *,
    topology: Topology | None = None,
    unending: bool = True,
    title: str = "",
) -> Experiment:
    """Build a plain network's experiment. Raises InputError, also if `name` is that of an architecture."""
    if name != PLAIN:
        raise InputError("a plain network has no architecture", hint=f"leave out {name!r}")
    spec = replace(spec, sensor=(), architectures=())
    topology = topology or build_topology(spec, folder)
    faults = timeline(spec, topology, unending=unending)
    experiment = Experiment(
        spec=spec,
        name=PLAIN,
        architecture=PLAIN,
        options=Options(),
        topology=topology,
        faults=faults,
        unending=unending,
        title=title,
        folder=folder.absolute(),
    )
    _check_log_names(experiment)
    return experiment


def plain_plan(experiment: Experiment) -> Plan:
    """Build the plan of a plain network.

    Routes never change. So traffic does not bypass a cut link, and flows again as soon as the link is
    repaired.
    """
    programs = spec_programs(experiment)
    return Plan(
        seed=experiment.spec.seed,
        duration_s=inf if experiment.unending else experiment.spec.duration_s,
        network=experiment.topology.network,
        devices={host: DevicePlan(programs=programs.get(host, ())) for host in experiment.topology.roles},
        faults=experiment.faults,
        route_convergence_s=None,
        tcp=experiment.spec.tcp.config(),
        watcher=watcher_of(experiment),
        watched_texts=watched_texts(experiment.spec),
        plain=True,
    )


def _check_log_names(experiment: Experiment) -> None:
    """Refuse names that would share a log.

    A log is named `HOST` or `HOST-PROGRAM`, and both parts can have hyphens.
    """
    owners = {host: f"the host {host}" for host in experiment.topology.roles}
    for host, programs in spec_programs(experiment).items():
        for program in programs:
            name = f"{host}-{program.name}"
            owner = f"the program {program.name} on {host}"
            if name in owners:
                problem = f"{owners[name]} and {owner} would share the log {name}.log"
                raise InputError(problem, key="program", hint="rename one of them")
            owners[name] = owner
