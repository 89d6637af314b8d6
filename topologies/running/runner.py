"""Runs one experiment and writes its folder: resolved spec, manifest, trace and summary."""

from __future__ import annotations

import platform
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import cache
from hashlib import sha256
from importlib import metadata
from pathlib import Path
from typing import Any

import msgspec

from topologies.checks.feasibility import remarks_on, unwritten_files
from topologies.job_results import collect
from topologies.manifest import EmulationValidity, FabricChoice, Manifest, device_infos, link_infos
from topologies.metrics import summarize
from topologies.network.motion.ways import ways_of
from topologies.planning.experiment import Experiment
from topologies.planning.plan import build_plan
from topologies.planning.run_schedule import schedule_of
from topologies.running.dilation import Attempts, emulate
from topologies.running.fabrics import run_plan
from topologies.running.messages import Remark
from topologies.spec.inputs import digests, located, with_files
from topologies.spec.model import Spec
from topologies.spec.network_copy import with_network_copy
from topologies.spec.reader import to_toml
from underlay.plan import Plan
from underlay.simulation.collector import rare_collections

OnMessage = Callable[[str], None]
"""Receives progress messages and warnings."""

_MORE_ACKS = "TCP's delayed ACKs cannot be dilated, so a busy connection can have a third more bytes"
_VERSIONED = ("birdhouse", "mininet", "paho-mqtt", "aiocoap", "msgspec", "networkx")


def quiet(_: str) -> None:
    """Discard a progress message."""


def run_experiment(
    experiment: Experiment,
    chosen: FabricChoice,
    folder: Path,
    say: OnMessage = quiet,
    pauses: Iterable[float] = (),
    *,
    repeat_late: bool = True,
    **fields: Any,
) -> Manifest:
    """Run an experiment into an existing empty folder. Raises RunFailed.

    `pauses` are for the simulation (`topologies.running.progress`).
    `fields` are those of the manifest that only the caller knows, such as `command` and `kills`.
    """
    with rare_collections():
        plan = build_plan(experiment)
    unsimulated = _unsimulated(plan) + unwritten_files(experiment) if chosen.fabric == "simulation" else []
    remarks = [*remarks_on(experiment), *(f"{experiment.name}: {each}" for each in unsimulated)]
    for remark in remarks:
        say(Remark(remark))
    anchored, fields["inputs"] = _anchored(_with_copy(experiment, folder), experiment)
    kept = with_network_copy(anchored, experiment.folder, folder)
    own_first = tuple(dict.fromkeys((experiment.name, *kept.architectures)))  # `run` takes the first
    kept = msgspec.structs.replace(kept, architectures=own_first)
    (folder / "spec.toml").write_text(to_toml(kept), encoding="utf-8")
    notes = (*(each.removeprefix(f"{experiment.name}: ") for each in remarks), *_not_modelled(plan, chosen))
    manifest = record_run(
        experiment, plan, chosen, folder, say, pauses, repeat_late=repeat_late, notes=notes, **fields
    )
    if experiment.jobs:
        from topologies.planning.jobs import aggregation_tree  # imports the job engine
        from topologies.reporting.charts.job_chart import draw_results

        combined = aggregation_tree(experiment.spec, experiment.topology, experiment.jobs)
        jobs = collect(folder, combined, experiment.jobs, _replayed_units(experiment))
        draw_results(jobs, folder)
    with rare_collections():
        summarize(folder)
    if experiment.spec.pcap:
        _analyse_captures(folder, chosen, say)
    return manifest


def record_run(
    experiment: Experiment,
    plan: Plan,
    chosen: FabricChoice,
    folder: Path,
    say: OnMessage = quiet,
    pauses: Iterable[float] = (),
    *,
    repeat_late: bool = True,
    **fields: Any,
) -> Manifest:
    """Run a plan and write only what metrics need: trace, schedule, and the manifest with `fields`."""
    spec = experiment.spec

    def attempt(factor: float, stop_if_late: bool) -> EmulationValidity:
        timing = {"dilation": factor, "stop_if_late": stop_if_late, "warmup_s": spec.warmup_s}
        run_plan(plan, chosen, folder, pcap=spec.pcap, **timing)
        return _validity(folder, chosen)

    def tell(text: str) -> None:
        say(f"{experiment.name}: {text}")

    if chosen.fabric == "mininet":
        made = emulate(spec, plan, folder, attempt, tell, repeat=repeat_late)
    else:
        run_plan(plan, chosen, folder, pauses=pauses)
        made = Attempts(_validity(folder, chosen))
    if experiment.protocol:
        from topologies.protocols.audit import audit

        audit(experiment.protocol, folder / "trace.jsonl")
    fields = {"dilation": made.factor, "set_aside": made.set_aside, "ports": plan.ports(), **fields}
    if made.factor > 1 and experiment.architecture == "star":
        tell(_MORE_ACKS)
        fields["notes"] = (*fields.get("notes", ()), _MORE_ACKS)
    manifest = msgspec.structs.replace(manifest_of(experiment, chosen, made.validity), **fields)
    for finding in made.validity.health.get("findings", ()):
        say(finding)
    manifest.write(folder)
    schedule_of(experiment).write(folder)
    return manifest


def manifest_of(experiment: Experiment, chosen: FabricChoice, validity: EmulationValidity) -> Manifest:
    spec, topology = experiment.spec, experiment.topology
    _, stop_s = spec.counted_s
    return Manifest(
        name=spec.name,
        architecture=experiment.name,
        seed=spec.seed,
        chosen=chosen,
        verdict=validity,
        duration_s=spec.duration_s,
        warmup_s=spec.warmup_s,
        stop_s=stop_s,
        deadline_s=spec.deadline_s,
        subscribers=spec.subscribers,
        sink=topology.sink,
        storage=spec.storage.kind,
        birdhouses=topology.birdhouses,
        devices=device_infos(topology.network, topology.roles, topology.labels),
        links=link_infos(topology.network),
        ways=ways_of(topology.network, spec.duration_s, spec.seed),
        versions=dict(versions()),
        expect=spec.expect,
        has_sensors=bool(spec.sensor),
        has_own_protocol=experiment.protocol is not None,
    )


@cache
def versions() -> dict[str, str]:
    """The versions of the software that a result may depend on."""
    found = {"python": platform.python_version(), "system": f"{platform.system()} {platform.release()}"}
    for name in _VERSIONED:
        with suppress(metadata.PackageNotFoundError):
            found[name] = metadata.version(name)
    return found


def _replayed_units(experiment: Experiment) -> dict[str, str]:
    """A kind has no unit if its sensors may disagree."""
    own = [sensor.kind for n, sensor in enumerate(experiment.spec.sensor) if n not in experiment.replays]
    found: dict[str, str] = {}
    for kind, unit in (each for replay in experiment.replays.values() for each in replay.units.items()):
        found[kind] = unit if found.get(kind, unit) == unit and kind not in own else ""
    return found


def _anchored(spec: Spec, experiment: Experiment) -> tuple[Spec, dict[str, str]]:
    """The spec with absolute file names, so that it runs from the results, and `Manifest.inputs`."""
    paths: dict[str, Path] = {}
    spec = with_files(spec, lambda name: str(paths.setdefault(name, located(name, experiment.folder))))
    found = digests(paths.values())
    inputs = {name: found[path] for name, path in paths.items() if path in found}
    if source := experiment.protocol:
        inputs[f"protocol.{source.name}"] = sha256(source.text.encode()).hexdigest()
    return spec, inputs


def _with_copy(experiment: Experiment, folder: Path) -> Spec:
    """Keep a copy of a user's protocol in the folder, and return the spec that names it."""
    spec, source = experiment.spec, experiment.protocol
    if source is None:
        return spec
    copy = msgspec.structs.replace(
        spec.protocol[source.name], source=None, class_name=None, file=source.keep_in(folder)
    )
    if copy.module:  # it may import the rest of its package
        return spec
    return msgspec.structs.replace(spec, protocol={**spec.protocol, source.name: copy})


def _validity(folder: Path, chosen: FabricChoice) -> EmulationValidity:
    """The outcome of the fabric's link verification."""
    path = folder / "verdict.json"
    if path.exists():
        return msgspec.json.decode(path.read_bytes(), type=EmulationValidity)
    if chosen.fabric == "simulation":
        return EmulationValidity("valid", "the simulation's links are the model itself")
    return EmulationValidity("not verified", "the fabric did not verify its links")


def _not_modelled(plan: Plan, chosen: FabricChoice) -> list[str]:
    notes = []
    if chosen.fabric == "mininet" and any(
        channel.signal or channel.access for channel in plan.network.channels
    ):
        notes.append("the probes before the run measure channels at full signal and without collisions")
    if queues := [channel.name for channel in plan.network.channels if channel.access is None]:
        notes.append(f'senders take ideal turns on channels with access = "queue": {", ".join(queues)}')
    if len(plan.network.channels) > 1:
        notes.append("different channels do not disturb each other")
    if any(program.pipe for device in plan.devices.values() for program in device.programs):
        notes.append(
            "Birdhouse sees only what your programs read and print: it cannot tell their payload from their "
            "control traffic, and an observation that they still hold at the end may count as lost"
        )
    if chosen.fabric == "mininet":
        notes.append("a crash discards a node's uncommitted writes, but not the kernel's page cache")
    return notes


def _unsimulated(plan: Plan) -> list[str]:
    programs = {p.name for device in plan.devices.values() for p in device.programs if p.model is None}
    return [f"the program {name} is not simulated" for name in sorted(programs)]


def _analyse_captures(folder: Path, chosen: FabricChoice, say: OnMessage) -> None:
    if chosen.fabric == "simulation":
        say("the simulation has no frames to capture; --pcap needs --fabric mininet")
        return
    from topologies.captures import analyse  # imports scapy, which only captures need

    analysis = analyse(folder)
    if not analysis.agrees:
        say(f"{folder.name}: the captures and the ether's counters disagree, see captures.json")


def write_page(
    folders: Sequence[Path], target: Path, names: Sequence[str] = (), warnings: Sequence[str] = ()
) -> None:
    """Write the report on these runs. `names` replace the names of their architectures."""
    from topologies import reporting  # imports matplotlib, which a run does not need

    reporting.write(folders, target, names, warnings)
