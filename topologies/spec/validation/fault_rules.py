"""Checks which keys of the failure tables go together. Devices are checked in `topologies.faults`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from graphlib import CycleError, TopologicalSorter
from typing import Any

from topologies.spec.architectures.program import PROGRAM, ROLES
from topologies.spec.model import Spec
from topologies.spec.tables.faults import Cascade, Condition, FaultKeys, FaultSettings, RandomFault
from topologies.spec.validation.draft import Draft
from topologies.spec.validation.partial_table import Undecided
from topologies.spec.values import Table
from underlay.errors import ErrorList, InputError, unknown
from underlay.faults import KINDS
from underlay.faults.requests import FaultRequest, parse_request
from underlay.faults.services import SERVICES

FAULT_LISTS = ("fault", "random_fault", "cascade")
TARGET_KEYS = ("device", "devices", "site", "between", "groups")
_CONDITIONS = ("leader", "log", "have_data_ratio", "queue_bytes", "backlog", "event")
_LOAD_LIMITS = ("capacity_kbps", "tolerance_ratio", "wear_bytes")
_CAUSES = ("mtbf_s", "infant_ratio", "wear_out_s")


def fault_tables(spec: Spec) -> dict[str, FaultKeys]:
    """All tables that cause faults, by their key, such as `fault[0]`."""
    return {f"{name}[{n}]": table for name in FAULT_LISTS for n, table in enumerate(getattr(spec, name))}


def check_faults(draft: Draft) -> None:
    """Add the errors of the failure tables to those of the draft."""
    tables = draft.tables(*FAULT_LISTS)
    with suppress(Undecided):
        draft.errors.check(_keys_by_name, {key: site.name for key, site in draft.tables("site").items()})
    for key, table in tables.items():
        draft.errors.check(_check_table, table, key, draft)
    if all(draft.has_all_tables(name) for name in FAULT_LISTS):
        draft.errors.check(causes_of, tables)


def check_fault_keys(table: FaultKeys, key: str) -> None:
    """Raise InputError if a fault with a single target lacks a key of its kind, or has one of another."""
    if not given(table, "devices", "site", "count", "when", "after"):
        with errors_in_table(key):
            parse_request({name: getattr(table, name, None) for name in FaultRequest.__struct_fields__})


def causes_of(tables: Mapping[str, FaultKeys]) -> dict[str, str | None]:
    """For each table, the key of the one that it comes `after`. Causes are listed before their effects."""
    keys = _keys_by_name({key: table.name for key, table in tables.items() if table.name})
    causes = {}
    for key, table in tables.items():
        after = getattr(table, "after", None)
        if after is not None:
            if not keys:
                hint = f"give the earlier fault name = {after!r}"
                raise InputError("no fault has a name", key=f"{key}.after", hint=hint)
            if after not in keys:
                raise unknown("fault", after, keys, f"{key}.after")
            causes[key] = keys[after]
    sorter: TopologicalSorter[str] = TopologicalSorter()
    for key in tables:
        sorter.add(key)
        if key in causes:
            sorter.add(key, causes[key])
    try:
        return {key: causes.get(key) for key in sorter.static_order()}
    except CycleError as error:
        hint = "start the chain with `at_s` or `when`, and repeat it with `every_s`"
        _message, cycle = error.args
        raise InputError("the fault waits for itself", key=f"{cycle[0]}.after", hint=hint) from error


def given(table: Table, *keys: str) -> list[str]:
    """Those of the keys that the table sets."""
    return [key for key in keys if getattr(table, key, None) is not None]


@contextmanager
def errors_in_table(key: str) -> Iterator[None]:
    """Put `key` before the key of any InputError from the block."""
    try:
        yield
    except InputError as error:
        located = ErrorList()
        for single in error.errors:
            inner = f"{key}.{single.key}" if single.key else key
            located.append(InputError(single.problem, key=inner, hint=single.hint))
        located.raise_if_any()


def _check_table(table: Any, key: str, draft: Draft) -> None:
    errors = ErrorList()
    errors.check(_check_targets, table)
    if draft.knows("program", "variant"):
        errors.check(_check_service, table, draft.spec)
    list_name, _, _ = key.partition("[")
    if list_name == "fault":
        _check_fault(table, errors)
    elif list_name == "random_fault":
        _check_law(table, errors, has_sites=bool(draft.spec.site) or not draft.knows("site"))
    else:
        errors.check(_check_cascade, table)
    with errors_in_table(key):
        errors.raise_if_any()


def _check_targets(table: FaultKeys) -> None:
    if table.devices is not None or table.site is not None:
        _at_most_one(table, *TARGET_KEYS)
    if table.count and given(table, "device", "between", "groups"):
        hint = "it picks among `devices` or `site`; `times` limits repetitions"
        raise InputError("there is only one target", key="count", hint=hint)


def _check_service(table: FaultKeys, spec: Spec) -> None:
    service = getattr(table, "service", None)
    if service is None:
        return
    services = [*SERVICES, *(program.name for program in spec.program)]
    if any(variant.of == PROGRAM for variant in spec.variant.values()):
        services += ROLES
    if service not in services:
        raise unknown("service", service, services, "service")


def _check_fault(fault: FaultSettings, errors: ErrorList) -> None:
    errors.check(_not_empty, fault, "devices", "site")
    errors.check(_at_least_one, fault, "at_s", "after", "when")
    errors.check(_at_most_one, fault, "after", "when")
    errors.check(_needs, fault, "delay_s", "after", "when")
    errors.check(_needs, fault, "streams", "changes")
    for key in ("times", "to_s"):
        errors.check(_needs, fault, key, "every_s", "after", "when")
    for rule in (_check_end, _check_overlap, _check_when):
        errors.check(rule, fault)


def _check_end(fault: FaultSettings) -> None:
    first_s = fault.at_s or 0
    if fault.to_s is not None and fault.to_s <= first_s:
        raise InputError("the fault would never begin", key="to_s", hint=f"use more than {first_s:g}")


def _check_overlap(fault: FaultSettings) -> None:
    # With `count`, a repetition may hit other targets, so the faults may overlap.
    overlaps_itself = fault.every_s and fault.for_s and fault.for_s >= fault.every_s
    if overlaps_itself and not fault.count:
        hint = f"use less than every_s = {fault.every_s:g}"
        raise InputError("the fault would not end before it begins again", key="for_s", hint=hint)


def _check_when(fault: FaultSettings) -> None:
    if fault.when is not None:
        with errors_in_table("when"):
            _check_condition(fault.when)


def _check_condition(when: Condition) -> None:
    _not_empty(when, "leader", "on")
    _at_least_one(when, *_CONDITIONS)
    _at_most_one(when, *_CONDITIONS)
    _at_most_one(when, "leader", "on")
    _needs(when, "group", "leader")
    _needs(when, "nth", "event")


def _check_law(fault: RandomFault, errors: ErrorList, has_sites: bool) -> None:
    with suppress(Undecided):
        if KINDS[fault.kind].takes:
            errors.check(_at_least_one, fault, "devices", "device", "site", "between", "groups", "count")
    errors.check(_at_least_one, fault, *_CAUSES, "law")
    for key in (*_CAUSES, "site", "between", "groups"):
        errors.check(_at_most_one, fault, "law", key)
    errors.check(_at_most_one, fault, "mttr_s", "for_s")
    errors.check(_needs, fault, "shape", "mtbf_s")
    errors.check(_needs, fault, "infant_ratio", "infancy_s")
    errors.check(_needs, fault, "infancy_s", "infant_ratio")
    errors.check(_needs, fault, "wear_out_shape", "wear_out_s")
    errors.check(_needs, fault, "beta_group", "beta")
    errors.check(_check_mtbf, fault)
    errors.check(_check_beta_group, fault, has_sites)


def _check_mtbf(fault: RandomFault) -> None:
    mtbf_s_min = 1e-3 if fault.shape else 0
    if fault.mtbf_s and not mtbf_s_min <= fault.mtbf_s <= 1e12:
        raise InputError(f"{fault.mtbf_s:g} s is out of range", key="mtbf_s", hint="use 0.001 to 1e12")


def _check_beta_group(fault: RandomFault, has_sites: bool) -> None:
    if fault.beta_group == "site" and not has_sites:
        raise InputError("the spec has no sites", key="beta_group", hint="add [[site]] tables")


def _check_cascade(cascade: Cascade) -> None:
    _not_empty(cascade, "devices", "site")
    _at_least_one(cascade, "devices", "device")
    if cascade.kind != "empty-battery":  # which has a default charge
        _at_least_one(cascade, *_LOAD_LIMITS, "charge_ratio")
    for key in _LOAD_LIMITS:
        _at_most_one(cascade, key, "charge_ratio")
    if cascade.charge_ratio and cascade.kind != "empty-battery":
        raise InputError('requires kind = "empty-battery"', key="charge_ratio")


def _keys_by_name(names: Mapping[str, str]) -> dict[str, str]:
    keys: dict[str, str] = {}
    for key, name in names.items():
        if name in keys:
            raise InputError(f"{keys[name]} already has this name", key=f"{key}.name", hint="choose another")
        keys[name] = key
    return keys


def _at_least_one(table: Table, first: str, *others: str) -> None:
    if not given(table, first, *others):
        raise InputError("is missing", key=first, hint=f"give it, or {_either(others)}")


def _at_most_one(table: Table, *keys: str) -> None:
    present = given(table, *keys)
    if len(present) > 1:
        raise InputError(f"cannot be combined with `{present[0]}`", key=present[1], hint="remove one of them")


def _not_empty(table: Table, *keys: str) -> None:
    for key in given(table, *keys):
        if not getattr(table, key):
            raise InputError("is empty", key=key, hint='give a name, or "*" for all')


def _needs(table: Table, key: str, *others: str) -> None:
    if given(table, key) and not given(table, *others):
        raise InputError(f"requires {_either(others)}", key=key)


def _either(keys: tuple[str, ...]) -> str:
    return " or ".join(f"`{key}`" for key in keys)
