"""The rules for the spec of a plain network: its host names, and the keys that apply.

See docs/failures/testing.md.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from math import isfinite

import msgspec

from topologies.spec.limits import NAME_CHARACTERS_MAX
from topologies.spec.model import LinkSettings, Spec
from topologies.spec.named_shapes import Custom, Plain
from topologies.spec.options import PLAIN
from topologies.spec.own_names import links_the_sink, with_names
from underlay.errors import ErrorList, InputError

HOSTS_MAX = 64
"""In `network.hosts`. Every pair has a link, so these need 4,032 interfaces."""
AFTERMATH_S = 30.0
"""How long a run of default length goes on after the last event that its spec schedules."""
_HOST_NAME = re.compile(r"[A-Za-z]([A-Za-z0-9_-]*[A-Za-z0-9])?")
_GENERATED_NAME = re.compile(r"(cam|relay)\d+")
_SPEC_KEYS = (
    *(
        "name",
        "description",
        "seed",
        "duration_s",
        "fabric",
        "pcap",
        "ipv6",
        "ignore",
        "expect",
    ),
    *("network", "links", "link", "profile_loss", "tcp", "device", "program"),
    *("site", "fault", "random_fault"),
)
_DEVICE_KEYS = ("devices", "cpu_share", "memory_mb")
_CONDITION_KEYS = ("log", "queue_bytes", "event", "nth", "on")


def with_own_names(spec: Spec) -> Spec:
    """Resolve a `custom` network whose links use the user's own names: as plain, or as an experiment.

    This changes no valid `custom` network with generated names, because that has to connect them all.
    """
    network = spec.network
    if not isinstance(network, Custom):
        return spec
    if _is_plain(spec):
        return msgspec.structs.replace(spec, network=Plain())
    network = with_names(spec, network)
    if not network.sink_at and not links_the_sink(spec, network):
        # A stored spec must keep this cable when `why --test` adds a second link to the sink.
        network = msgspec.structs.replace(network, sink_at=network.default_sink_at)
    return msgspec.structs.replace(spec, network=network)


def _is_plain(spec: Spec) -> bool:
    """Whether a `custom` network has only the user's names, and no table that needs an experiment."""
    if spec.network != Custom() or not spec.link:
        return False
    if any(_other_keys(spec, _SPEC_KEYS)) or any(_other_keys(spec.links, ["backhaul"])):
        return False
    return not any(_GENERATED_NAME.fullmatch(name) for link in spec.link for name in link.between)


def with_plain_length(spec: Spec) -> Spec:
    """Extend the default length to cover the scheduled faults and the starts of the programs."""
    times_s = [(fault.at_s or 0) + (fault.for_s or 0) for fault in spec.fault]
    times_s += [program.start_s or 0 for program in spec.program]
    last_s = max(filter(isfinite, times_s), default=0)
    return msgspec.structs.replace(spec, duration_s=max(spec.duration_s, last_s + AFTERMATH_S))


def refuse_plain(spec: Spec, study: str) -> None:
    """Raise InputError for a plain network. `study` is a command or an option that needs sensors."""
    if spec.is_plain:
        hint = "use [[fault]] tables and `birdhouse compare --set KEY=A,B` to study your programs"
        raise InputError(f"{study} needs sensors, and a plain network has none", key="network", hint=hint)


def hosts_of(spec: Spec) -> dict[str, str]:
    """The hosts in order, each with the key that first names it. Those of a script are not known yet."""
    assert isinstance(spec.network, Plain)
    if spec.network.file:
        return {}
    if spec.network.hosts:
        return {name: f"network.hosts[{n}]" for n, name in enumerate(spec.network.hosts)}
    hosts: dict[str, str] = {}
    for n, link in enumerate(spec.link):
        for name in link.between:
            hosts.setdefault(name, f"link[{n}].between")
    return hosts


def check_plain(spec: Spec) -> None:
    """Raise InputError for an invalid host name, or a key that would have no effect."""
    errors = ErrorList()
    errors.check(_check_script if spec.network_file else _check_hosts, spec)
    for key, hint in _inapplicable_keys(spec):
        errors.append(InputError("does not apply to a plain network", key=key, hint=hint))
    errors.raise_if_any()


def _check_script(spec: Spec) -> None:
    from topologies.spec.files.formats import split_script  # imports the readers of all formats

    assert isinstance(spec.network, Plain)
    if spec.network.hosts:
        raise InputError("cannot be combined with network.file", key="network.hosts", hint="remove it")
    if not split_script(spec.network_file):
        hint = 'such as "topo.py" or "topo.py:MyTopo"; other files need shape = "file"'
        raise InputError("must be a Mininet script", key="network.file", hint=hint)


def _check_hosts(spec: Spec) -> None:
    assert isinstance(spec.network, Plain)
    listed_hosts = spec.network.hosts
    hosts = hosts_of(spec)
    if not hosts:
        raise InputError("is missing", key="network.hosts", hint='such as ["db-1", "db-2", "client"]')
    if len(listed_hosts) > HOSTS_MAX:
        hint = f"use at most {HOSTS_MAX}, or list [[link]] tables instead"
        raise InputError(f"{len(listed_hosts):,} hosts are too many", key="network.hosts", hint=hint)
    check_host_names(listed_hosts or hosts, hosts)


def check_host_names(names: Iterable[str], keys: Mapping[str, str]) -> None:
    """Raise InputError for an invalid or repeated name. `keys` says where the spec has each."""
    taken = {"localhost"}
    for name in names:
        if not _HOST_NAME.fullmatch(name) or len(name) > NAME_CHARACTERS_MAX:
            hint = (
                f"use up to {NAME_CHARACTERS_MAX} letters without accents, digits, '-' or '_'; "
                "start with a letter, and end with a letter or digit"
            )
            raise InputError(f"{name!r} is not a valid host name", key=keys[name], hint=hint)
        if name.lower() in taken:
            hint = "choose another; host names ignore case"
            raise InputError(f"the name {name!r} is already in use", key=keys[name], hint=hint)
        taken.add(name.lower())


def _inapplicable_keys(spec: Spec) -> Iterator[tuple[str, str]]:
    """Yield each key that is set but has no effect on a plain network, with a hint."""
    for key in _other_keys(spec, _SPEC_KEYS):
        if key == "architectures" and spec.architectures == (PLAIN,):  # as in a stored spec
            continue
        yield key, 'your own hosts run only programs; for an experiment with own names, use shape = "custom"'
    for key in _other_keys(spec.network, ["hosts", "file"]):
        yield f"network.{key}", "remove it"
    for key in _other_keys(spec.links, ["backhaul"]):
        yield f"links.{key}", "[links.backhaul] sets all its links"
    for key in _other_keys(spec.links.backhaul, LinkSettings.__struct_fields__):
        yield f"links.backhaul.{key}", "it has no shared channels"
    for n, device in enumerate(spec.device):
        for key in _other_keys(device, _DEVICE_KEYS):
            yield f"device[{n}].{key}", "its hosts take cpu_share and memory_mb"
    for n, fault in enumerate(spec.fault):
        if fault.when is not None:
            for key in _other_keys(fault.when, _CONDITION_KEYS):
                yield f"fault[{n}].when.{key}", 'wait for a program\'s output with when = { log = "TEXT" }'


def _other_keys(table: msgspec.Struct, allowed: Collection[str]) -> Iterator[str]:
    """The keys that are not allowed, and are neither empty nor at their default."""
    for field in msgspec.structs.fields(table):
        if field.name not in allowed and getattr(table, field.name) not in (field.default, (), {}):
            yield field.name
