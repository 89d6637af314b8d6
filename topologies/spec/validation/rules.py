"""Applies all rules that need no network to a draft. Each rule runs even if another has failed.

A draft is the readable part of a spec, with the errors found so far (see `draft`).
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from gateway.delivery.routing.config import Routing
from topologies.spec.architectures.program import PROGRAM, ProgramOptions
from topologies.spec.model import DeviceSettings, SensorSettings, Spec, StorageSettings
from topologies.spec.options import ARCHITECTURES, VARIANTS
from topologies.spec.profiles import AUTO, link_profile
from topologies.spec.tables.expectations import parse_expectations
from topologies.spec.tables.programs import check_program
from topologies.spec.tables.protocols import PROTOCOL, check_protocols
from topologies.spec.tables.traffic import check_flow
from topologies.spec.validation.changes import TIER_HINT, check_clients
from topologies.spec.validation.draft import Draft
from topologies.spec.validation.fault_rules import check_faults
from topologies.spec.validation.keys import UNKNOWN_KEY, unknown_choice, value_errors
from topologies.spec.validation.partial_table import Undecided
from topologies.spec.validation.plain import check_plain
from topologies.spec.validation.sensor_rules import check_deadlines, check_sensor_kind
from topologies.spec.validation.timing import TIMING_KEYS, check_start, check_window
from underlay.errors import InputError, unknown

_RESERVED_VARIANTS = ("star", "star-standby", "caching", "caching-relays", "gossip")
"""Names that a spec's variant may not use. It may reuse other built-in names, so new ones break no spec."""


def check_rules(draft: Draft) -> None:
    """Check everything except the timing, and add the errors to the draft."""
    spec = draft.spec
    errors = draft.errors
    if spec.is_plain and draft.knows("link", "channel", "device", "fault"):
        errors.check(check_plain, spec)
    for key, sensor in draft.tables("sensor").items():
        errors.check(_check_sensor, sensor, key)
    if draft.knows("sensor", "deadline_s"):
        errors.check(check_deadlines, spec)
    if (
        (draft.written("replay_speed") or 1) != 1
        and draft.knows("sensor")
        and any(sensor.is_log for sensor in spec.sensor)
    ):
        errors.append(
            InputError("a log is replayed at its own speed", key="replay_speed", hint="remove the key")
        )
    # `Spec` checks flows and programs too, but only if all their values are valid.
    for name, rule in (("device", _check_battery), ("traffic", check_flow), ("program", check_program)):
        for key, table in draft.tables(name).items():
            errors.check(rule, table, key)
    check_faults(draft)
    for figure, condition in spec.expect.items():
        errors.check(parse_expectations, {figure: condition}, spec.own_figures)
    if spec.question:
        errors.check(spec.question.check, Spec.__struct_fields__)
    _check_gateways(draft)
    _check_storage(draft)
    errors.check(_check_jobs, draft)
    check_clients(draft)
    errors.check(check_protocols, spec.protocol.items())
    _check_architectures(draft)
    _check_variants(draft)
    _check_link_profiles(draft)


def check_times(draft: Draft, *, late_faults: bool = False) -> None:
    """Add an error for everything that does not fit into `duration_s`. `late_faults` exempts faults."""
    if draft.has_default_length and draft.errors:
        return  # only a valid spec gets a length
    lists = ("job", "change") if late_faults else ("job", "fault", "change")
    # A plain network has no window, even if its table is invalid.
    if draft.knows(*TIMING_KEYS) and draft.written("network", "shape") != "plain":
        draft.errors.check(check_window, draft.spec)
    if draft.knows("duration_s"):
        for key, table in draft.tables(*lists).items():
            with suppress(Undecided):
                draft.errors.check(check_start, table.at_s, draft.spec, f"{key}.at_s")


def check_program_starts(draft: Draft) -> None:
    """Add an error for each program that the run would never start."""
    has_length = draft.knows("duration_s") and not (draft.has_default_length and draft.errors)
    if has_length:
        for key, program in draft.tables("program").items():
            with suppress(Undecided):
                draft.errors.check(check_start, program.start_s, draft.spec, f"{key}.start_s")


def unknown_architecture(spec: Spec, name: str, key: str) -> InputError:
    known = [*VARIANTS, *spec.variant, *spec.protocol]
    if Path(f"{name}.py").is_file():
        known = [f"{name}.py"]
    return unknown("architecture", name, known, key)


def _check_sensor(sensor: SensorSettings, key: str) -> None:
    if not sensor.period_s and not sensor.is_log:
        raise InputError("is missing", key=f"{key}.period_s")
    if sensor.file and not sensor.is_log:
        return
    if not sensor.file and sensor.is_log:
        raise InputError("is missing", key=f"{key}.file", hint='trigger = "file" requires it')
    if not sensor.file and (sensor.columns or sensor.table):
        raise InputError("is missing", key=f"{key}.file", hint="`columns` and `table` require it")
    if not sensor.kind:
        raise InputError("is missing", key=f"{key}.kind")
    check_sensor_kind(sensor, key)


def _check_battery(device: DeviceSettings, key: str) -> None:
    if device.battery_j and device.battery_mah:
        raise InputError("set either battery_j or battery_mah", key=key)


def _check_gateways(draft: Draft) -> None:
    spec = draft.spec
    errors = draft.errors
    upstream = {f"gateways.{name}": routing for name, routing in spec.gateways.items()}
    for key, routing in {"gateway": spec.gateway, **upstream}.items():
        errors.check(routing.check, key)
        for name in routing.webhooks:
            problem = "webhooks exist only under `birdhouse serve`"
            errors.append(InputError(problem, key=f"{key}.destination.{name}.type", hint="use lines or mqtt"))
    has_gateway = spec.gateways or spec.gateway != Routing()
    if has_gateway and spec.storage.kind == "sink" and draft.knows("storage.kind"):
        key = "gateways" if spec.gateways else "gateway"
        errors.append(InputError("a gateway requires a storage tier", key=key, hint=TIER_HINT))


def _check_storage(draft: Draft) -> None:
    storage = draft.spec.storage
    if storage.kind != "sink" and draft.knows("storage.hosts", "storage.replicas"):
        is_default = draft.written("storage", "replicas") is None
        draft.errors.check(_check_replicas, storage, is_default=is_default)


def _check_replicas(storage: StorageSettings, *, is_default: bool) -> None:
    hosts, replicas = storage.hosts, storage.replicas
    if replicas > hosts and is_default:  # name the key that the user wrote
        raise InputError(
            f"{hosts} hosts are too few for the default of {replicas} replicas",
            key="storage.hosts",
            hint=f"use at least {replicas}, or set storage.replicas = {hosts}",
        )
    if replicas > hosts:
        raise InputError(
            f"{replicas} replicas of a group need as many hosts",
            key="storage.replicas",
            hint=f"at most storage.hosts = {hosts}",
        )
    if storage.kind == "primary-backup" and replicas == 1:
        hint = 'use at least 2, or kind = "paxos" for a single copy'
        raise InputError("primary/backup needs a backup", key="storage.replicas", hint=hint)


def _check_jobs(draft: Draft) -> None:
    in_network = [key for key, job in draft.tables("job").items() if job.on_the_way]
    for key in in_network[1:]:
        problem = f"{in_network[0]} already sets on_the_way"
        hint = "only one job per run can be aggregated in the network"
        draft.errors.append(InputError(problem, key=f"{key}.on_the_way", hint=hint))


def _check_architectures(draft: Draft) -> None:
    spec = draft.spec
    if draft.knows("variant", PROTOCOL) and not spec.is_plain:
        for key, name in draft.tables("architectures").items():
            if name not in (*VARIANTS, *spec.variant, *spec.protocol):
                draft.errors.append(unknown_architecture(spec, name, key))
    if len(set(spec.architectures)) != len(spec.architectures):
        draft.errors.append(InputError("an architecture is named twice", key="architectures"))


def _check_variants(draft: Draft) -> None:
    spec = draft.spec
    errors = draft.errors
    options = {**ARCHITECTURES, PROGRAM: ProgramOptions}
    for name, variant in spec.variant.items():
        key = f"variant.{name}"
        if name in _RESERVED_VARIANTS:
            errors.append(InputError("this variant is built in", key=key, hint="choose another name"))
        if (
            variant.of in options and variant.of not in spec.protocol
        ):  # only a protocol's code knows its options
            for error in value_errors(variant.options, options[variant.of], f"{key}.options"):
                # An unlisted variant has its values checked only if a command selects it.
                if name in spec.architectures or error.problem == UNKNOWN_KEY:
                    errors.append(error)
        elif variant.of not in spec.protocol and draft.knows(PROTOCOL):
            errors.append(unknown_choice(variant.of, [*options, *spec.protocol], f"{key}.of"))


def _check_link_profiles(draft: Draft) -> None:
    for name in draft.spec.profile_loss:
        draft.errors.check(link_profile, name, "profile_loss")
    for link_class in ("radio", "backhaul"):
        profile = draft.written("links", link_class, "profile")
        if isinstance(profile, str) and profile != AUTO:
            draft.errors.check(link_profile, profile, f"links.{link_class}.profile")
