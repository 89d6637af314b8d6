"""Validates faults as users write them: in a spec, on the command line, or over HTTP.

`parse_request` checks keys and ranges. `resolve` turns names, roles and patterns into a verb for one network.

A *verb* is a fault, or an action that ends one (`verb`). A *role*, such as `hub`, is an alias of a device.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from fnmatch import fnmatchcase
from math import inf
from typing import Annotated, Any

import msgspec

from underlay.durations import with_numbers
from underlay.errors import InputError, suggestion, unknown
from underlay.faults.catalogue import KINDS, AnyFault, lasts
from underlay.faults.kinds import Degrade
from underlay.faults.parameters import PARAMETERS, with_parameters
from underlay.faults.state import check_changes, directions
from underlay.links.spec import LINK_KEYS
from underlay.network import Network

_LEADER_TRIGGER = 'give a spec\'s fault `when = { leader = "*" }` and no device'
_TASK_HINTS = {
    "leader": f'to hit the leader of storage.kind = "paxos" or "sharded", {_LEADER_TRIGGER}',
    "primary": f'to hit the primary of storage.kind = "primary-backup", {_LEADER_TRIGGER}',
    "worker": "a job's workers run on store1, store2, ..., or on the sink if there is no [storage] tier; "
    '`when = { event = "attempt-began" }` without a device hits one during a job',
}


@with_parameters(bounded=True)
class FaultRequest(msgspec.Struct, frozen=True, omit_defaults=True):
    """A fault with the keys of a spec's `[[fault]]` table, without `at_s`."""

    kind: str
    device: str | None = None
    between: tuple[str, str] | None = None
    groups: tuple[tuple[str, ...], ...] | None = None
    for_s: Annotated[float, msgspec.Meta(gt=0, le=1e9)] | None = None


def parse_request(given: object) -> FaultRequest:
    """Validate a mapping of settings; raises InputError with the key. None values count as absent.

    The form of the trace is accepted too: `fault` for `kind`; `a`, `b` or `source`, `target` for `between`.

    >>> parse_request({"fault": "link-down", "a": "cam1", "b": "hub"}).between
    ('cam1', 'hub')
    """
    if not isinstance(given, Mapping):
        raise InputError("a fault must be an object", hint='such as {"kind": "crash", "device": "hub"}')
    settings = {key: with_numbers(value, key) for key, value in given.items() if value is not None}
    kind_key = "kind" if "kind" in settings else "fault"
    kind = settings.pop(kind_key, None)
    if not isinstance(kind, str):
        raise InputError("the kind of fault is required", key="kind", hint=suggestion("", KINDS))
    if kind not in KINDS:
        raise unknown("fault", kind, KINDS, "kind")
    _convert_trace_form(kind, settings)
    _check_keys(kind, settings)
    try:
        request = msgspec.convert({"kind": kind, **settings}, FaultRequest)
    except msgspec.ValidationError as error:
        # msgspec writes errors such as "Expected `str | null`, got `int` - at `$.device`".
        problem, _, key = str(error).replace("`", "").partition(" - at $.")
        raise InputError(problem.replace("Expected", "expected").replace(" | null", ""), key=key) from error
    for name, value in settings.get("changes", {}).items():
        if name not in LINK_KEYS:
            raise InputError("unknown key", key=f"changes.{name}", hint=suggestion(name, LINK_KEYS))
        if value == inf:  # The trace is JSON, which has no infinity.
            raise InputError("must be finite", key="changes", hint="such as rate_kbps = 1e9")
    return request


def resolve(
    request: FaultRequest, network: Network, aliases: Mapping[str, str] | None = None, *, live: bool = False
) -> AnyFault:
    """The verb that a parsed request means on `network`; raises InputError with the key.

    Args:
        aliases: the device of each role, such as `hub`.
        live: see `check_changes`.
    """
    names = dict(aliases or {})
    for device in network.devices:
        names[device.name] = device.name
    fields: dict[str, Any] = msgspec.to_builtins(request)
    if request.device is not None:
        fields["device"] = _device(request.device, names, "device")
    if request.between is not None:
        a, b = (_device(name, names, "between") for name in request.between)
        if not directions(network, a, b):
            hint = f"{a} hears {', '.join(network.neighbours()[a]) or 'nobody'}"
            raise InputError(f"{a} and {b} are not neighbours", key="between", hint=hint)
        # The two ends are the kind's first fields: `a` and `b`, or `source` and `target`.
        field_names = KINDS[request.kind].__struct_fields__
        fields.update(zip(field_names, (a, b), strict=False))
    if request.groups is not None:
        fields["groups"] = _groups(request.groups, network, names)
    for key, parameter in PARAMETERS.items():
        if parameter.key.names_device and fields.get(key):
            fields[key] = _device(fields[key], names, key)
    try:
        fault: AnyFault = msgspec.convert({**fields, "fault": request.kind}, AnyFault)
    except msgspec.ValidationError as error:
        raise InputError(str(error)) from error
    if isinstance(fault, Degrade):
        check_changes(fault, network, live=live)
    return fault


def _convert_trace_form(kind: str, settings: dict[str, object]) -> None:
    """Rewrite settings that were copied from a trace record into those of a request."""
    if KINDS[kind].takes == "between" and "between" not in settings:
        end_fields = KINDS[kind].__struct_fields__[:2]
        if all(key in settings for key in end_fields):
            settings["between"] = [settings.pop(key) for key in end_fields]
    if "commit_ms" in settings and settings.get("factor") == 1:
        del settings["factor"]  # The trace has this default beside `commit_ms`.


def unknown_device(name: str, known: Iterable[str], key: str) -> InputError:
    """The error for an unknown device. Leaders and workers are no devices, but run on them."""
    error = unknown("device", name, known, key)
    advice = _TASK_HINTS.get(name.rstrip("s*-_0123456789"))  # also `workers`, `worker*` and `worker1`
    if advice:
        return InputError(error.problem, key=key, hint=f"{advice}; otherwise, {error.hint}")
    return error


def _check_keys(name: str, keys: Collection[str]) -> None:
    """Refuse keys that this kind of fault does not take, and require those that it needs."""
    kind = KINDS[name]
    parameters = {key: parameter.key for key, parameter in PARAMETERS.items() if name in parameter.kinds}
    allowed = [kind.takes, *parameters] if kind.takes else list(parameters)
    if lasts(kind):
        allowed.append("for_s")
    for key in keys:
        if key not in allowed:
            hint = f"it takes {', '.join(allowed) or 'nothing'}"
            raise InputError(f"{name} does not take `{key}`", key=key, hint=hint)
    if kind.takes and kind.takes not in keys:
        raise InputError(f"`{kind.takes}` is required for {name}", key=kind.takes)
    for key, parameter in parameters.items():
        if parameter.required_like and key not in keys:
            hint = f"such as {key} = {parameter.required_like}"
            raise InputError(f"`{key}` is required for {name}", key=key, hint=hint)
    kind.check_keys(keys)


def _groups(patterns: Iterable[Iterable[str]], network: Network, names: Mapping[str, str]) -> list[list[str]]:
    """Expand the names and patterns of a partition into disjoint groups of devices."""
    order = {device.name: index for index, device in enumerate(network.devices)}
    groups = []
    for index, group in enumerate(patterns):
        members: dict[str, None] = {}
        for pattern in group:
            if pattern in order:
                matching = [pattern]
            else:
                matching = [name for name in order if fnmatchcase(name, pattern)]
            if not matching:  # The word may be a role. Otherwise `_device` raises.
                matching = [_device(pattern, names, f"groups[{index}]")]
            members |= dict.fromkeys(matching)
        groups.append(sorted(members, key=lambda name: order[name]))
    memberships = Counter(device for group in groups for device in group)
    for device, count in memberships.items():
        if count > 1:
            raise InputError(f"{device} is in two groups", key="groups")
    return groups


def _device(name: str, names: Mapping[str, str], key: str) -> str:
    if name not in names:
        raise unknown_device(name, names, key)
    return names[name]
