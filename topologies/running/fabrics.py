"""Chooses the fabric for a run and records the reason.

`auto` falls back from Mininet to the simulation and says so. A fabric requested by name never falls back,
and neither does a spec that measures real programs. Without root, `auto` uses Mininet only for such a spec.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import PurePosixPath
from typing import Literal, get_args

from gateway.delivery.routing.targets import Lines, place_of
from topologies.manifest import FabricChoice
from topologies.planning.commands import not_simulated
from topologies.spec.architectures.program import PROGRAM
from topologies.spec.limits import MININET_DEVICES_MAX
from topologies.spec.model import Spec
from topologies.spec.reader import parse_toml
from topologies.spec.validation.fault_rules import fault_tables
from topologies.spec.variants import options_of
from topologies.spec_source import SpecSource
from underlay.errors import InputError, Unavailable, unknown
from underlay.kernel.cgroups import needs_root
from underlay.kernel.system import is_root, require_linux

Asked = Literal["auto", "simulation", "mininet"]
SIMULATION_WORKS = "--fabric simulation works here"


def choose_fabric(
    spec: Spec, asked: str | None = None, devices: int = 0, architectures: Sequence[str] = ()
) -> FabricChoice:
    """Choose a fabric. `asked` and `architectures` override the spec's. Raises Unavailable or InputError."""
    asked = asked or spec.fabric.default
    if asked not in get_args(Asked):
        raise unknown("fabric", asked, get_args(Asked), "fabric")
    program = _first_with_programs(spec, architectures or spec.architectures)
    if asked == "simulation":
        if spec.is_plain:
            hint = "the simulation runs no programs; use --fabric mininet"
            raise InputError("a plain network needs Mininet", key="network", hint=hint)
        if program:
            raise not_simulated(program)
        return FabricChoice("simulation", "simulation", asked, "as requested")
    if not program and measures_programs(spec):
        program = "the spec"
    if devices > MININET_DEVICES_MAX:
        problem = f"{devices:,} devices are too many for Mininet, which supports {MININET_DEVICES_MAX:,}"
        if program:
            raise InputError(problem, key="network", hint=f"use fewer: {program} cannot be simulated")
        if asked == "mininet":
            raise InputError(problem, key="network", hint="use fewer, or run with --fabric simulation")
        return FabricChoice("simulation", "simulation", asked, problem)
    try:
        enforcer, why = _probe_mininet(spec)
    except Unavailable as error:
        if program:
            problem = f"{program} runs real programs, which need Mininet: {error.problem}"
            raise Unavailable(problem, hint="`birdhouse doctor` says what is missing") from error
        if asked == "mininet":
            raise
        return FabricChoice("simulation", "simulation", asked, f"Mininet is not available: {error}")
    if asked == "auto" and not program and not is_root():
        return FabricChoice("simulation", "simulation", asked, "without root, Mininet needs --fabric mininet")
    require_enforceable(spec)
    if asked != "auto":
        why = f"as requested; {why}"
    return FabricChoice("mininet", enforcer, asked, why)


def measures_programs(spec: Spec) -> bool:
    """Whether the results come from `[[program]]` tables, which only Mininet runs."""
    return spec.is_plain or bool(spec.own_figures)


def may_change_length(chosen: FabricChoice, source: SpecSource) -> bool:
    """Whether the spec must be read again, because its default length was chosen for a simulation.

    What `auto` means is known only once the network is built.
    """
    is_unexpected = chosen.asked == "auto" and chosen.fabric == "mininet"
    return is_unexpected and "duration_s" not in parse_toml(source.text)


def require_enforceable(spec: Spec) -> None:
    """Raises Unavailable for a limit or a fault, even a conditional one, that needs root on Mininet.

    It also raises if a program needs a disk of its own, and this machine cannot provide one.
    Raises InputError for a destination that would write outside the run's folder.
    """
    _check_destinations(spec)
    for index, program in enumerate(spec.program):
        if program.lose_unsynced_writes:
            from underlay.emulation.run.program_disk import refusal  # needs Linux
            from underlay.kernel.disk_image import obstacle

            problem = obstacle()
            if problem:
                raise refusal(problem, f"program[{index}].lose_unsynced_writes")
    if is_root():
        return
    for index, device in enumerate(spec.device):
        for key in ("cpu_share", "memory_mb", "enforce_profile"):
            if getattr(device, key):
                raise needs_root("this limit", f"device[{index}].{key}")
    for key, table in fault_tables(spec).items():
        if table.kind == "slow-device":
            raise needs_root(table.kind, key)


def priority_for(chosen: FabricChoice) -> AbstractContextManager[None]:
    """Give the caller of an emulation priority over other work on this machine."""
    if chosen.fabric == "simulation":
        return nullcontext()
    from underlay.emulation.run.priority import caller_priority

    return caller_priority()


def enforcer_of(chosen: FabricChoice) -> Literal["ether", "netem"]:
    """The link emulator for Mininet."""
    return "netem" if chosen.enforcer == "netem" else "ether"


def _check_destinations(spec: Spec) -> None:
    """Only Mininet writes these files, so a simulation and a stored run may have any path."""
    routings = {"gateway": spec.gateway} | {
        f"gateways.{name}": table for name, table in spec.gateways.items()
    }
    for table, routing in routings.items():
        for name, destination in routing.destination.items():
            place = PurePosixPath(place_of(destination) or "")
            if place.is_absolute() or ".." in place.parts:
                key = "file" if isinstance(destination, Lines) else "folder"
                raise InputError(
                    f"{str(place)!r} is outside the device's files/ in the run's folder",
                    key=f"{table}.destination.{name}.{key}",
                    hint="use a relative path such as 'alarms', and choose the run's folder with --out",
                )


def _first_with_programs(spec: Spec, architectures: Sequence[str]) -> str | None:
    """The first architecture that runs real programs, if there is one."""
    for name in architectures:
        if name in spec.variant and spec.variant[name].of == PROGRAM:
            return name
    return None


def _probe_mininet(spec: Spec) -> tuple[Literal["ether", "netem"], str]:
    """The link emulator to use, and the reason. Raises Unavailable if the spec cannot run on Mininet."""
    require_linux("Mininet", SIMULATION_WORKS)
    from underlay.emulation.run import doctor

    shared = bool(spec.channel or spec.links.radio.shared or spec.links.backhaul.shared)
    enforcer, why = doctor.choose_enforcer(spec.fabric.enforcer, shared=shared)
    resolved_variants = () if spec.is_plain else (options_of(spec, name) for name in spec.architectures)
    if any(architecture == "star" for architecture, _ in resolved_variants):
        for finding in doctor.examine():
            if finding.need == "star" and not finding.good:
                raise Unavailable(f"{finding.name}: {finding.detail}", hint=finding.remedy)
    return enforcer, why
