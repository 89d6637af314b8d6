"""Describes a run in its manifest, and completes its folder once a fabric has written the trace."""

from __future__ import annotations

import platform
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from importlib import metadata
from pathlib import Path

from topologies.manifest import EmulationValidity, FabricChoice, Manifest, device_infos, link_infos
from topologies.network.motion.sampled_tracks import sampled_tracks_of
from topologies.planning.device_cards import cards_of
from topologies.planning.experiment import Experiment
from topologies.planning.load.periods import daylight_sources, periods_s, rare_events
from topologies.planning.load.workloads import workloads
from topologies.planning.run_schedule import schedule_of
from topologies.samples import SampleSource, write_samples
from topologies.spec.architectures.program import ProgramOptions
from underlay.paths.tcp import TcpTuning
from underlay.plan import Plan
from underlay.run_files import program_logs

_VERSIONED = ("birdhouse", "mininet", "paho-mqtt", "aiocoap", "msgspec", "networkx")


def finish_run(experiment: Experiment, manifest: Manifest, folder: Path) -> None:
    """Audit the trace, and write what metrics need beside it. Raises ProtocolFailed."""
    if experiment.protocol:
        from topologies.protocols.audit import audit
        from topologies.protocols.guard import payload_hint

        audit(experiment.protocol, folder / "trace.jsonl", payload_hint(experiment.sources))
    schedule_of(experiment).write(folder)
    if manifest.sample_sources:
        write_samples(manifest.sample_sources, folder, manifest.duration_s)
    manifest.write(folder)  # last, because it marks the run as finished


def manifest_of(experiment: Experiment, chosen: FabricChoice, validity: EmulationValidity) -> Manifest:
    spec, topology = experiment.spec, experiment.topology
    warmup_s, stop_s = spec.counted_s
    expected = workloads(experiment)
    return Manifest(
        name=spec.name,
        title=experiment.title,
        architecture=experiment.name,
        seed=spec.seed,
        chosen=chosen,
        verdict=validity,
        duration_s=spec.duration_s,
        warmup_s=warmup_s,
        stop_s=stop_s,
        deadline_s=spec.deadline_s,
        kind_deadlines_s=spec.deadlines.by_kind_s,
        urgent_kinds=tuple(sorted(experiment.urgent_kinds)),
        subscribers=spec.subscribers,
        sink="" if spec.is_plain else topology.sink,
        storage=spec.storage.kind,
        birdhouses=topology.birdhouses,
        devices=device_infos(topology.network, topology.roles, topology.labels),
        links=link_infos(topology.network),
        nats=topology.network.nats,
        bystanders={
            channel.name: channel.bystanders for channel in topology.network.channels if channel.bystanders
        },
        ways=sampled_tracks_of(topology.network, spec.duration_s, spec.seed),
        versions=dict(_versions()),
        expect=spec.expect,
        has_sensors=bool(spec.sensor),
        has_own_protocol=experiment.protocol is not None,
        is_own_program=isinstance(experiment.options, ProgramOptions),
        tcp_window_bytes=_tcp_window_bytes(experiment),
        ignore=spec.ignore,
        sun=experiment.sun,
        periods_s=periods_s(experiment),
        rare_events=rare_events(experiment, expected),
        workloads=expected,
        daylight_sources=daylight_sources(experiment),
        former_profile_loss={},
        cards=cards_of(experiment),
    )


def sample_sources(experiment: Experiment, plan: Plan) -> Iterator[SampleSource]:
    """The pattern of each figure, on each device that runs its program."""
    for n, program in enumerate(experiment.spec.program):
        for figure, pattern in program.figures.items():
            for device in experiment.topology.devices(program.devices, f"program[{n}].devices"):
                logs = program_logs(device, [planned.name for planned in plan.devices[device].programs])
                yield SampleSource(figure, device, program.name, pattern, f"logs/{logs[program.name]}")


@cache
def _versions() -> dict[str, str]:
    """The versions of the software that a result may depend on."""
    by_package = {"python": platform.python_version(), "system": f"{platform.system()} {platform.release()}"}
    for name in _VERSIONED:
        with suppress(metadata.PackageNotFoundError):
            by_package[name] = metadata.version(name)
    return by_package


def _tcp_window_bytes(experiment: Experiment) -> dict[str, int]:
    """Return the size of each source's TCP window, if the spec sets one.

    A default window is large enough for its route, so `birdhouse why` does not need it.
    """
    topology = experiment.topology
    settings = experiment.spec.tcp
    if settings.window_segments is None:
        return {}
    tuning = TcpTuning(topology.network, settings.config())
    server = experiment.brokers[0] if experiment.brokers else topology.hub
    windows = {source: tuning.between(source, server).window_bytes for source in experiment.sources}
    return {source: size_bytes for source, size_bytes in windows.items() if size_bytes}
