"""Reads, validates and writes specs.

`parse_spec` turns a text into a `Spec` in numbered steps. The rule for their order is that a default is
chosen only after everything that it depends on. For example, TLS lengthens the default warm-up, the warm-up
lengthens the default run, and the run's length decides whether sensor data is replayed as a time-lapse.

The steps collect their errors in a `Draft`, so that the user sees all mistakes at once:

>>> try:
...     parse_spec('seed = "one"\\nduration_s = "long"')
... except InputError as error:
...     [single.key for single in error.errors]
['seed', 'duration_s']

References to devices and links are checked later, in `topologies.network`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from copy import deepcopy
from os import PathLike
from pathlib import Path
from typing import Any, TypeVar, cast

import msgspec
import tomli_w

from edge.sensors.datasets import HOUR_S
from topologies.rules.specs import OTHER_MODEL
from topologies.spec import shorthands
from topologies.spec.architectures.star import StarOptions
from topologies.spec.contenders import default_architectures
from topologies.spec.length.choice import default_duration_s, with_time_for_jobs
from topologies.spec.length.handshakes import handshakes_s
from topologies.spec.length.outline import Outline
from topologies.spec.limits import SPEC_BYTES_MAX
from topologies.spec.model import Spec
from topologies.spec.options import OFFLOAD, PLAIN, OffloadOptions
from topologies.spec.own_names import with_sensors_on_all_birdhouses
from topologies.spec.profiles import AUTO
from topologies.spec.retired import remove_retired
from topologies.spec.sensor_logs import Log, load_logs, with_log_periods
from topologies.spec.shapes import Geometric
from topologies.spec.stated import ExistingEnds
from topologies.spec.stored import (
    HEADER,
    MODEL,
    Origin,
    is_stored,
    migrate,
    model_of,
    with_former_architectures,
)
from topologies.spec.tables.protocols import PROTOCOL, declare, move_options
from topologies.spec.validation import hints
from topologies.spec.validation.corrections import follow_hints
from topologies.spec.validation.draft import Draft
from topologies.spec.validation.keys import table_errors, value_errors
from topologies.spec.validation.plain import with_own_names, with_plain_length
from topologies.spec.validation.rules import (
    check_program_starts,
    check_rules,
    check_times,
)
from topologies.spec.validation.sensor_rules import with_plain_kinds
from topologies.spec.validation.timing import with_deadline_of_sensors, with_fitted_defaults
from underlay.diagnostics import report
from underlay.durations import with_numbers
from underlay.errors import ErrorList, InputError
from underlay.support.text import decode
from underlay.support.toml import load_toml
from underlay.wording import abridged_list

_Options = TypeVar("_Options", bound=msgspec.Struct)
Override = tuple[str, Any]
"""A dotted key and its value."""

_NOT_ALWAYS_LISTED = frozenset({"replay_speed", "tls", OFFLOAD})
"""The keys that the text of a loaded or stored spec may lack, also one of an earlier release."""


def load_spec(
    path: Path | str, overrides: Iterable[Override] | Mapping[str, Any] = (), *, unending: bool = False
) -> Spec:
    """Read a TOML spec and apply `overrides`. Raises InputError.

    `unending` is for a network that stays up: nothing has to fit into `duration_s`.
    An omitted `duration_s` is chosen for the simulation, unless `fabric.default` is `mininet`.

    >>> from topologies import quickstart
    >>> load_spec(quickstart(), [("duration_s", 50.0)]).duration_s
    50.0
    """
    if not isinstance(path, str | PathLike):
        raise InputError(
            f"expected a file name, not {type(path).__name__}", hint="`run` and `compare` take a dict"
        )
    pairs = overrides.items() if isinstance(overrides, Mapping) else overrides
    text, _ = open_spec(Path(path))
    return parse_spec(text, pairs, file=path, unending=unending)


def open_spec(path: Path) -> tuple[str, Origin]:
    """The text of a spec, migrated if it is a stored one, and the model that it is for. Raises InputError."""
    text = read_text(path)
    if not is_stored(path):
        return text, Origin()
    with errors_in_file(path):
        raw = parse_toml(text)
    origin = migrate(raw, model_of(path, text, raw))
    return tomli_w.dumps(raw), origin


def report_other_model(path: Path) -> None:
    """Warn if another model made the stored run of this spec. Call it before simulating or building it."""
    _, origin = open_spec(path)
    if not origin.is_current:
        message = "another model made the stored run, so today's figures can differ from its own"
        hint = "To repeat them, install the release that stored it."
        report([OTHER_MODEL(message, hint, file=path)])


def read_text(path: Path) -> str:
    """The text of a spec. Raises InputError."""
    try:
        with path.open("rb") as file:
            data = file.read(SPEC_BYTES_MAX + 1)
        if len(data) > SPEC_BYTES_MAX:
            raise InputError(
                f"the spec is larger than {SPEC_BYTES_MAX // 10**6} MB",
                file=path,
                hint="describe a large network by a shape or a GraphML file",
            )
        return decode(data)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        with_suffix = f"{path}.toml"
        hint = f"did you mean {with_suffix!r}?" if os.path.isfile(with_suffix) else None
        raise InputError(f"cannot read the spec: {reason}", file=path, hint=hint) from error


def parse_toml(text: str) -> dict[str, Any]:
    """Parse TOML text. Raises InputError."""
    try:
        return load_toml(text)
    except ValueError as error:
        raise InputError(f"invalid TOML: {error}", hint=hints.for_toml(text)) from error


def parse_spec(
    text: str,
    overrides: Iterable[Override] = (),
    file: Path | str | None = None,
    *,
    unending: bool = False,
    on_invalid: Callable[[Draft], None] | None = None,
    fabric: str | None = None,
    architectures: Sequence[str] = (),
    campaign_model: int | None = None,
    folder: Path | None = None,
) -> Spec:
    """Like `load_spec`, but from text. Raises one InputError that lists all errors and names `file`.

    `on_invalid` is called only if there are errors. It can add errors that are found by building the network.
    `fabric` and `architectures` are what the caller will run instead of the spec's. They only limit the
    default length. `campaign_model` says that a campaign of that model stored the text and the overrides.
    A network file is read from `folder`, which by default is that of `file`.
    """
    folder = folder or Path(file or "").parent
    with errors_in_file(file):
        # 1. Read the tables, and apply the overrides. In the draft, an override counts as a written key.
        written = parse_toml(text)
        raw = expanded(written, overrides)
        origin = None if campaign_model is None else migrate(raw, campaign_model)
        remove_retired(raw).raise_if_any()
        draft = _corrected_draft(raw)

        # 2. Resolve what the text leaves implicit, because the rules must see what will really run.
        _resolve_network_and_sensors(draft)

        # 3. Check all rules except those about time. Steps 4 and 5 derive defaults only from a valid spec.
        check_rules(draft)

        # 4. Choose the default architectures and warm-up. The default length depends on both.
        _choose_architectures(draft, origin, folder)
        if architectures:  # The caller has chosen, so the list loses its mark as a default.
            draft.spec = msgspec.structs.replace(draft.spec, architectures=(*draft.spec.architectures,))
        if not unending and not draft.spec.is_plain:
            _extend_warmup_for_tls(draft, folder)

        # 5. Choose the length, and fit the default deadline and warm-up into it. Only then can times be
        # checked. A network that stays up has no length.
        logs = _logs(draft, folder)
        if not unending and draft.spec.is_plain:
            if draft.has_default_length and not draft.errors:
                draft.spec = with_plain_length(draft.spec)
            check_times(draft)
        elif not unending:
            if draft.has_default_length and not draft.errors:
                draft.spec = _with_default_length(draft.spec, folder, fabric, architectures, logs)
            draft.spec = with_fitted_defaults(draft.spec, draft.raw)
            # A run that stayed short may end before a fault. Its stored spec must be valid too.
            check_times(draft, late_faults=draft.has_default_length or _repeats_a_run(draft, written))
        if not unending:
            check_program_starts(draft)

        # 6. Raise the errors of all steps together.
        if draft.errors and on_invalid:
            on_invalid(draft)
        draft.errors.raise_if_any()

        # 7. Fill in the remaining defaults. The replay speed depends on the length from step 5.
        spec = _with_placement_seed(draft.spec, written.get("seed", Spec().seed))
        spec = _with_existing_ends(spec, raw)
        if logs:
            spec = with_log_periods(spec, logs)
        if spec.is_plain:
            return msgspec.structs.replace(spec, sensor=(), architectures=(PLAIN,))
        if draft.written("replay_speed") is None and not is_time_lapse(spec, unending=unending):
            spec = msgspec.structs.replace(spec, replay_speed=1.0)
        return spec


def _resolve_network_and_sensors(draft: Draft) -> None:
    """Decide what kind of network the spec has, and fill in what follows from that."""
    spec = _with_auto_profiles(draft)
    spec = with_own_names(spec)
    has_other_load = spec.traffic or spec.program or spec.client
    compares = draft.written("architectures") is not None and len(spec.architectures) > 1
    needs_readings = compares or spec.job or spec.viewer or spec.variant
    if draft.written("sensor") is None and has_other_load and not needs_readings:
        spec = msgspec.structs.replace(spec, sensor=())
    # The default devices of sensors and of the broker depend on the network that `with_own_names` has chosen.
    spec = with_sensors_on_all_birdhouses(spec, draft.written("sensor"))
    spec = with_plain_kinds(spec)
    if draft.written("deadline_s") is None:
        spec = with_deadline_of_sensors(spec)
    draft.spec = _with_default_broker(spec)


def _choose_architectures(draft: Draft, origin: Origin | None, folder: Path) -> None:
    """Choose the architectures that suit the links, if a valid spec names none."""
    if draft.written("architectures") is not None or draft.errors or draft.spec.is_plain:
        return
    if origin and origin.model <= 10:
        draft.spec = with_former_architectures(draft.spec, origin.model)
    else:
        names = default_architectures(draft.spec, folder, draft.raw)
        draft.spec = msgspec.structs.replace(draft.spec, architectures=names)


def _extend_warmup_for_tls(draft: Draft, folder: Path) -> None:
    """Add the time for the TLS handshakes to the default warm-up of a valid spec."""
    spec = draft.spec
    if spec.tls and draft.written("warmup_s") is None and not draft.errors:
        extra_s = handshakes_s(spec, Outline(spec, folder))
        draft.spec = msgspec.structs.replace(spec, warmup_s=spec.warmup_s + extra_s)


def _corrected_draft(raw: dict[str, Any]) -> Draft:
    """Convert the tables to a draft, and correct each mistake whose hint has only one candidate.

    For example, the key `durration_s` is read as `duration_s`, so that its value is checked too. A corrected
    mistake is still an error, and comes first in the draft's list.
    """
    draft = Draft(raw)
    corrected: list[InputError] = []
    while followed := follow_hints(draft.raw, draft.errors):
        corrected += followed
        try:
            # Under its right key, a text may be a duration or a protocol's file.
            draft = Draft(expanded(draft.raw, ()))
        except InputError as error:
            raise ErrorList([*corrected, *error.errors]).combined() from error
    draft.errors[:0] = corrected
    return draft


def _logs(draft: Draft, folder: Path) -> dict[int, Log]:
    """The logs of a valid spec. A stored one states all that follows from them, and opens without them."""
    if draft.errors:
        return {}
    try:
        return load_logs(draft.spec, folder)
    except InputError as error:
        if draft.has_default_length or not all(sensor.period_s for sensor in draft.spec.sensor):
            draft.errors.append(error)
        return {}


def _with_default_length(
    spec: Spec, folder: Path, fabric: str | None, architectures: Sequence[str], logs: dict[int, Log]
) -> Spec:
    """Choose `duration_s` for the fabric and the architectures that will really run."""
    to_run = msgspec.structs.replace(spec, architectures=tuple(architectures) or spec.architectures)
    real_time = (fabric or spec.fabric.default) == "mininet"
    duration_s = default_duration_s(to_run, folder, logs, real_time=real_time)
    return with_time_for_jobs(msgspec.structs.replace(spec, duration_s=duration_s), real_time=real_time)


def lists_every_key(written: Mapping[str, Any], spec: Spec) -> bool:
    """Whether a text is that of a loaded or stored `spec`. Its keys are not the user's choice."""
    return written.keys() >= parse_toml(to_toml(spec)).keys() - _NOT_ALWAYS_LISTED


def is_time_lapse(spec: Spec, *, unending: bool = False) -> bool:
    """Whether the default is a time-lapse. The bundled weather changes only once an hour."""
    return all(sensor.is_bundled for sensor in spec.sensor) and (unending or spec.duration_s < HOUR_S)


def _repeats_a_run(draft: Draft, written: dict[str, Any]) -> bool:
    """Whether the text lists every key, as that of `to_toml` does, and its length is not overridden."""
    spec = draft.spec
    if written.get("duration_s") != spec.duration_s:
        return False
    return all(
        key in written or key == PROTOCOL or key in _NOT_ALWAYS_LISTED or getattr(spec, key) is None
        for key in spec.__struct_fields__
    )


def expanded(written: dict[str, Any], overrides: Iterable[Override]) -> dict[str, Any]:
    """A copy of the tables with the overrides applied, durations as numbers, and protocols declared."""
    try:
        raw = {key: with_durations_read(value, key) for key, value in written.items()}
    except RecursionError as error:
        raise InputError("lists or tables are nested too deeply") from error
    for key, value in overrides:
        put(raw, key, with_durations_read(value, key))
    declare(raw)
    move_options(raw, Spec.__struct_fields__)
    _read_durations_of_built_in_variants(raw.get("variant"))
    return raw


def _read_durations_of_built_in_variants(variants: object) -> None:
    if not isinstance(variants, dict):
        return
    for name, variant in variants.items():
        if isinstance(variant, dict) and variant.get("of") in Spec.__struct_fields__:
            variants[name] = with_numbers(variant)


def with_durations_read(value: Any, key: str) -> Any:
    """Copy the value of a dotted key, with durations as numbers.

    The options of a user's protocol and of its variants may be text. They are left to `convert_options`,
    which knows their types.
    """
    table, _, _ = dotted(key).partition(".")
    if table in (PROTOCOL, "variant") or table not in Spec.__struct_fields__:
        return deepcopy(value)
    return with_numbers(value, key)


@contextmanager
def errors_in_file(file: Path | str | None, overrides: Iterable[Override] = ()) -> Iterator[None]:
    """Add `file` to any InputError from the block that names no file. Mark errors in overridden keys."""
    try:
        yield
    except InputError as error:
        if file is None or error.file is not None:
            raise
        overridden = [dotted(key) for key, _ in overrides]
        located = ErrorList()
        for single in error.errors:
            problem = single.problem
            if dotted(single.key or "") in overridden:
                problem = f"invalid override: {problem}"
            located.append(InputError(problem, file=single.file or file, key=single.key, hint=single.hint))
        raise located.combined() from error


def dotted(key: str) -> str:
    """Normalise a key: `sensor[0].kind` becomes `sensor.0.kind`."""
    return key.replace("[", ".").replace("]", "")


def to_toml(spec: Spec, model: int = MODEL) -> str:
    """The spec as TOML, defaults included. Parsing the text gives an equal spec."""
    raw = _without_none(msgspec.to_builtins(msgspec.structs.replace(spec, star=_star(spec).as_written())))
    for table in raw[PROTOCOL].values():
        # A campaign stores the protocol's source. A spec omits the source, so that later edits take effect.
        if "file" in table or "module" in table:
            table.pop("source", None)
    if not raw[PROTOCOL]:
        del raw[PROTOCOL]
    if raw[OFFLOAD] == msgspec.to_builtins(OffloadOptions()):
        del raw[OFFLOAD]  # A protocol of that name would take the table for its own.
    return HEADER.format(model) + tomli_w.dumps(raw)


def convert_options(values: dict[str, Any], kind: type[_Options], key: str) -> _Options:
    """Convert a table of options to their class. Raises InputError, which names the table as `key`."""
    values = dict(values)
    for field in msgspec.structs.fields(kind):
        name = field.encode_name
        # Read a text as a duration only if the field's type does not accept it as it is.
        if name in values and value_errors(values[name], field.type, name):
            values[name] = with_numbers(values[name], name)
    ErrorList(table_errors(values, kind, key)).raise_if_any()  # a user's class may allow unknown keys
    ErrorList(value_errors(values, kind, key)).raise_if_any()
    return msgspec.convert(values, kind)


def _with_default_broker(spec: Spec) -> Spec:
    """Leave the broker's default device undecided if there is a NAT. Building the network chooses it."""
    tables = (*msgspec.structs.astuple(spec.links), *spec.link, *spec.channel)
    if spec.is_plain or not any(table.nat for table in tables):
        return spec
    return msgspec.structs.replace(spec, star=_star(spec).as_written())


def _star(spec: Spec) -> StarOptions:
    """The table `[star]`. The type checker does not see the fields that the architectures add to `Spec`."""
    return cast("StarOptions", getattr(spec, "star"))  # noqa: B009


def _with_placement_seed(spec: Spec, file_seed: object) -> Spec:
    """Default `placement_seed` to the file's seed, so that a run with another seed has the same positions."""
    if not isinstance(spec.network, Geometric) or spec.network.placement_seed is not None:
        return spec
    seed = convert_options({"seed": file_seed}, Spec, "").seed
    network = msgspec.structs.replace(spec.network, placement_seed=seed)
    return msgspec.structs.replace(spec, network=network)


def put(raw: dict[str, Any], key: str, value: Any) -> None:
    """Set the dotted `key`; `sensor[0].period_s` and `sensor.0.period_s` name an element of a list.

    A list with one table needs no index. A table also has its `name` or its link's ends as an index, as in
    `program.ping.argv.2` and `link.h1-s1.delay_ms`. A link of the network that has no table gets one.
    """
    path = re.sub(r"\[(\d+)\]", r".\1", key).split(".")
    if path[0] == "link" and len(path) > 2:
        _add_link_table(raw, path[1], key)
    parent: Any = raw
    for n, part in enumerate(path[:-1]):
        if isinstance(parent, list):
            parent = parent[_index(parent, part, key)]
        else:
            if part not in parent:
                # Create a missing parent: a list if an index follows, and otherwise a table.
                parent[part] = [] if path[n + 1].isdigit() else {}
            parent[part] = shorthands.as_table(part, parent[part])
            parent = parent[part]
        match parent:
            case [dict() as only_table] if path[n + 1].isidentifier() and not _is_named(
                only_table, path[n + 1 :]
            ):
                parent = only_table
        if not isinstance(parent, dict | list):
            hint = f"set {'.'.join(path[: n + 1])} itself"
            raise InputError(f"{part!r} is a value, not a table", key=key, hint=hint)
    value = shorthands.as_text(path, shorthands.as_list(path, value))
    if isinstance(parent, list):
        parent[_index(parent, path[-1], key)] = value
    else:
        parent[path[-1]] = value


def _add_link_table(raw: dict[str, Any], name: str, key: str) -> None:
    """Add a `[[link]]` for a name such as `h1-s1`, unless there is one."""
    tables = raw.setdefault("link", [])
    if "-" not in name or not isinstance(tables, list) or any(name in _names(table) for table in tables):
        return
    pairs = [(name[:n], name[n + 1 :]) for n, character in enumerate(name) if character == "-"]
    match raw.get("network"):
        case {"hosts": [*hosts]} if len(pairs) > 1:
            pairs = [(a, b) for a, b in pairs if a in hosts and b in hosts]
    if len(pairs) != 1:
        hint = "name them in a [[link]] table's `between`"
        raise InputError(f"cannot tell which two devices {name!r} means", key=key, hint=hint)
    tables.append({"between": ExistingEnds(pairs[0])})


def _with_existing_ends(spec: Spec, raw: dict[str, Any]) -> Spec:
    """Restore the marks of `_add_link_table` in a valid spec. The conversion drops them."""
    links = list(spec.link)
    for n, table in enumerate(raw.get("link", ())):
        if isinstance(table["between"], ExistingEnds):
            links[n] = msgspec.structs.replace(links[n], between=table["between"])
    return msgspec.structs.replace(spec, link=tuple(links))


def _index(items: list[Any], part: str, key: str) -> int:
    if part.isdigit() and int(part) < len(items):
        return int(part)
    matches = [n for n, item in enumerate(items) if part in _names(item)]
    if len(matches) == 1:
        return matches[0]
    hint = f"use an index from 0 to {len(items) - 1}" if items else "the spec has no such table"
    if matches:
        raise InputError(f"several tables are called {part!r}", key=key, hint=hint)
    names = [name for item in items for name in _names(item)[:1]]
    if names:
        hint += f", or a name: {abridged_list(names, 5)}"
    raise InputError(f"there is no element {part!r}", key=key, hint=hint)


def _names(table: object) -> list[str]:
    """What a key may call a table of a list."""
    match table:
        case {"name": str(name)}:
            return [name]
        case {"between": [str(a), str(b)]}:
            return [f"{a}-{b}", f"{b}-{a}"]
    return []


def _is_named(table: dict[str, Any], path: Sequence[str]) -> bool:
    """Whether a path begins with the table's name, and not with one of its keys."""
    return len(path) > 1 and path[0] in _names(table) and path[0] not in table


def _with_auto_profiles(draft: Draft) -> Spec:
    """Set omitted link profiles to `AUTO`, so that a network file's cables do not default to Wi-Fi."""
    spec = draft.spec
    if not spec.network_file:
        return spec
    classes = {
        name: msgspec.structs.replace(getattr(spec.links, name), profile=AUTO)
        for name in (["backhaul"] if spec.is_plain else ["radio", "backhaul"])
        if draft.written("links", name, "profile") is None
    }
    return msgspec.structs.replace(spec, links=msgspec.structs.replace(spec.links, **classes))


def _without_none(value: Any) -> Any:
    """Copy a value without the keys that are None, because TOML has no null."""
    if isinstance(value, dict):
        return {key: _without_none(item) for key, item in value.items() if item is not None}
    if isinstance(value, list | tuple):
        return [_without_none(item) for item in value]
    return value
