"""Gathers the diagnostics that are known before a run.

None of them is an error, because an overloaded network is a valid experiment.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from gateway.delivery.routing.targets import OnDisk
from topologies.checks import (
    channel_load,
    defaults,
    encryption,
    first_hop,
    location,
    logs,
    nat,
    radio,
    routes,
    star,
    workload,
)
from topologies.checks.sensor_data import drifting_replays
from topologies.faults.timeline import timeline_diagnostics
from topologies.planning.commands import command_diagnostics
from topologies.planning.experiment import Experiment
from topologies.planning.sensing.replays import unit_diagnostics
from topologies.rules import capacity as rules
from topologies.spec.architectures.gossip import GossipOptions
from topologies.spec.options import UnconfirmedOptions
from underlay.diagnostics import Diagnostic, visible


def diagnose(experiment: Experiment) -> tuple[Diagnostic, ...]:
    """The experiment's diagnostics, grouped, without those that the spec ignores."""
    if experiment.spec.is_plain:
        commands = command_diagnostics(experiment.spec, experiment.options, experiment.folder)
        return visible((*experiment.topology.diagnostics, *commands), experiment.spec.ignore)
    specific = (
        replace(diagnostic, architectures=(experiment.name,)) for diagnostic in _of_architecture(experiment)
    )
    return visible((*_of_spec(experiment), *specific), experiment.spec.ignore)


def unwritten_files(experiment: Experiment) -> list[Diagnostic]:
    """Report the destinations that would write files, which the simulation does not do."""
    message = "destinations write no files in the simulation"
    hint = "Use --fabric mininet to get the files."
    diagnostics: list[Diagnostic] = []
    for routing in experiment.gateways.values():
        for name, destination in routing.destination.items():
            if isinstance(destination, OnDisk):
                diagnostics.append(rules.FILES_NOT_WRITTEN(message, hint, subjects=[name]))
    return diagnostics


def _of_spec(experiment: Experiment) -> Iterator[Diagnostic]:
    yield from experiment.topology.diagnostics
    yield from location.swapped_coordinates(experiment.topology.placement.centre_deg)
    yield from timeline_diagnostics(experiment.spec, experiment.topology)
    yield from unit_diagnostics(experiment.spec.sensor, experiment.replays)
    yield from first_hop.airtime(experiment)
    yield from routes.overloaded_links(experiment)
    yield from channel_load.overloaded_channels(experiment)
    yield from routes.reversed_links(experiment)
    yield from radio.contention(experiment)
    yield from radio.missing_gateways(experiment)
    yield from radio.unmetered_radios(experiment)
    yield from defaults.unused_queues(experiment)
    yield from defaults.idle_hosts(experiment)
    yield from workload.sensors(experiment)
    yield from workload.long_run(experiment)
    yield from workload.jobs(experiment)
    yield from workload.replays(experiment)
    yield from drifting_replays(experiment)
    yield from logs.omitted_rows(experiment)
    yield from workload.sleep_delays(experiment)


def _of_architecture(experiment: Experiment) -> Iterator[Diagnostic]:
    yield from command_diagnostics(experiment.spec, experiment.options, experiment.folder)
    yield from radio.downlinks(experiment)
    yield from radio.one_way_ranges(experiment)
    yield from radio.elided_payload(experiment)
    if not experiment.sources:
        return
    yield from defaults.unused_urgent(experiment)
    yield from encryption.assumptions(experiment)
    yield from nat.ways_in(experiment)
    yield from first_hop.fragment_loss(experiment)
    yield from logs.full_queues(experiment)
    if experiment.architecture == "star":
        yield from star.tcp_timeouts(experiment)
        yield from star.distant_broker(experiment)
        yield from star.segment_loss(experiment)
    elif isinstance(experiment.options, GossipOptions):
        from topologies.checks import gossip_load

        yield from gossip_load.control_load(experiment, experiment.options)
        yield from gossip_load.data_load(experiment, experiment.options)
    elif isinstance(experiment.options, UnconfirmedOptions):
        yield from workload.oversized_datagrams(experiment)
        yield from radio.useless_batches(experiment)
        yield from radio.lockstep(experiment, experiment.options)
    elif experiment.protocol:
        yield from routes.neighbour_detours(experiment)
