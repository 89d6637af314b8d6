"""Checks the file of a `[[sensor]]`, and decides which device replays which of its series."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import cycle
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from edge.sensors.recordings import RecordedSeries
from gateway.meaning import STATES
from gateway.observations.validation import EVENT_S_MAX
from gateway.tables.layout import Code, Layout
from gateway.tables.options import TableOptions, as_spec_keys
from gateway.tables.rules import DATA_SKIPPED
from topologies.planning.sensing.table_recording import TableRecording
from topologies.rules.workloads import SENSOR_UNITS_DIFFER
from topologies.spec.model import SensorSettings
from topologies.spec.validation.sensor_rules import plain_name
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError, unknown
from underlay.support.stages import announce
from underlay.wording import counted

if TYPE_CHECKING:
    from gateway.tables.replaying import ReplayedTable
    from gateway.tables.survey import Series, Survey

_KIND_LENGTH_MAX = 32
_SEVERAL_VALUES = re.compile(r"value=([^=]*\+|.*,\s*value=)")
"""Matches `value=a+b` and `value=a,value=b`."""


class Replay(msgspec.Struct, frozen=True):
    """The series that one `[[sensor]]` replays."""

    series: dict[str, list[RecordedSeries]]
    """By the kind that the observations get."""
    diagnostics: tuple[Diagnostic, ...]
    units: dict[str, str] = {}
    """The unit of each kind, or "" if the file does not state it."""
    readings: tuple[int, int] = (0, 0)
    """The lengths of the shortest and the longest series."""

    def assigned(self, devices: Sequence[str]) -> Iterator[tuple[str, str, RecordedSeries]]:
        """Assign the file's series to the devices, and yield (device, kind, series)."""
        file_devices = dict.fromkeys(series.device for group in self.series.values() for series in group)
        recorded_name_of = recorded_names(devices, file_devices)
        for kind, kind_series in self.series.items():
            by_name = {series.device: series for series in kind_series}
            for device, name in recorded_name_of.items():
                if name in by_name:
                    yield device, kind, by_name[name]


def recorded_names(devices: Sequence[str], file_devices: Collection[str]) -> dict[str, str]:
    """For each device of the network, choose the device in the file that it replays.

    A device replays the one that has its name. The other devices take the remaining ones in turn.
    """
    by_plain_name = {plain_name(name): name for name in file_devices}
    matches = {device: by_plain_name.get(plain_name(device)) for device in devices}
    matched_names = set(matches.values())
    unmatched_names = [name for name in file_devices if name not in matched_names]
    # If every name in the file is matched, the other devices reuse all of them.
    spare_names = cycle(unmatched_names or file_devices)
    return {device: next(spare_names) if name is None else name for device, name in matches.items()}


def load_replay(sensor: SensorSettings, key: str, folder: Path) -> Replay:
    """Read a sensor's file, whose name is relative to `folder`. Raises InputError for `key`."""
    from gateway.tables.schema import embedded

    path = (folder / Path(sensor.file or "").expanduser()).absolute()
    options = (sensor.table or TableOptions()).updated(TableOptions(columns=sensor.columns or ""))
    try:
        options = embedded(options, folder)
    except InputError as error:
        raise InputError(str(error), key=f"{key}.table.schema") from error
    try:
        announce(f"reading {path.name}")
        recording = TableRecording(str(path), options, sensor.kind)
        replay = _replay(msgspec.msgpack.encode(recording), sensor.file or "", recording.table())
    except InputError as error:
        parts = (sensor.file, as_spec_keys(error.key or ""))
        where = ": ".join(part for part in parts if part)
        hint = as_spec_keys(error.hint or "")
        if error.key == "--columns" and _SEVERAL_VALUES.search(str(options.columns)):
            hint = "to replay several columns, give each a [[sensor]] with its `kind`"
        raise InputError(f"{where}: {error.problem}", key=f"{key}.file", hint=hint) from error
    announce("checking the spec")
    return _with_unit(replay, sensor.value_unit, f"{key}.unit") if sensor.unit else replay


def _with_unit(replay: Replay, unit: str, key: str) -> Replay:
    for kind, stated in replay.units.items():
        if stated not in ("", unit):
            hint = "remove the key, or choose another `kind` of the file"
            raise InputError(f"the file has {kind} in {stated}", key=key, hint=hint)
    return replace(replay, units=dict.fromkeys(replay.units, unit))


def unit_diagnostics(
    sensors: Sequence[SensorSettings], replays: Mapping[int, Replay]
) -> Iterator[Diagnostic]:
    """Name the sensors whose units cannot be converted, or are not stated."""
    senders: dict[str, dict[str, int]] = {}
    for n, sensor in enumerate(sensors):
        if n in replays:
            sensor_units = replays[n].units
        elif sensor.payload_bytes or sensor.is_log:
            continue
        else:
            sensor_units = {sensor.kind: sensor.value_unit}
        for kind, unit in sensor_units.items():
            first_sensor_by_unit = senders.setdefault(kind, {})
            first_sensor_by_unit.setdefault(unit, n)
    for kind, units in senders.items():
        if len(units) > 1:
            phrases = (f"in {unit or 'an unstated unit'} by sensor[{n}]" for unit, n in units.items())
            yield SENSOR_UNITS_DIFFER(f"{kind} is sent {' and '.join(phrases)}", "Convert them to one unit.")


@lru_cache(maxsize=256)
def _replay(packed: bytes, file: str, table: ReplayedTable) -> Replay:
    """Check a packed recording, once for all architectures and seeds. A changed file has a new `table`."""
    from gateway.tables.checking.units import units_in

    recording = msgspec.msgpack.decode(packed, type=TableRecording)
    path = Path(recording.path)
    wanted = recording.wanted_kind
    column = table.column_beside_value(wanted)
    if column is not None:
        recording = replace(recording, column=column)
        table = recording.table()
    layout = table.layout
    has_value_column = layout.value and layout.value.name == "value"
    if layout.has_payloads and not has_value_column:
        raise InputError("has encoded payloads, not values", hint="name the column of values with --columns")
    contents = table.contents().survey
    states = table.contents().states
    if not contents.series:
        hint = f"states are {', '.join(STATES)}; `birdhouse data look` shows how it is read"
        raise InputError("has no numbers or states to replay", hint=hint)
    selected = _selected(contents, wanted)
    unasked = _unasked_states(selected, states, recording.options)
    replayed_kinds = {one_series.kind for _, one_series in selected}
    from gateway.tables.checking.doubtful_codes import about_codes, ask_about_codes
    from gateway.tables.parsing.error_codes import kind_of

    def is_replayed(layout: Layout, code: Code) -> bool:
        return kind_of(layout, code) in replayed_kinds

    ask_about_codes([layout], is_replayed)
    series: dict[str, list[RecordedSeries]] = {}
    lengths = []
    for kind, one_series in selected:
        if one_series in unasked:
            continue
        if one_series.first_s < 0 or one_series.last_s > EVENT_S_MAX:
            raise InputError("has times outside the years 1970 to 2286, which a gateway rejects")
        lengths.append(one_series.readings)
        is_state = (one_series.device, one_series.kind) in states
        recorded = RecordedSeries(
            recording, one_series.kind, one_series.device, is_state=is_state, has_times=table.has_times
        )
        series.setdefault(kind, []).append(recorded)
        other = series[kind][0].kind
        if other != one_series.kind:
            problem = f"the kinds {other!r} and {one_series.kind!r} would both be {kind!r}"
            raise InputError(problem, hint="rename one")
    problems = [
        *layout.diagnostics,
        *contents.diagnostics,
        *contents.duplicates(),
        *about_codes([layout], is_replayed),
    ]
    if contents.left_out:
        problems.append(
            DATA_SKIPPED(f"{counted(contents.left_out, 'row')} skipped, such as {contents.examples[0]}")
        )
    left_out = [one_series.kind for one_series in unasked]
    if not wanted and not recording.options.columns:
        left_out += table.unread_states()
    if left_out:
        problem = f"the states of {', '.join(dict.fromkeys(left_out))} are not replayed beside the numbers"
        problems.append(DATA_SKIPPED(problem, "Give each kind a [[sensor]] with its `kind`."))
    stated_units: dict[str, set[str]] = {}
    for _, name, unit in units_in(path, layout):
        if unit:
            final_unit = layout.units.get(name, {}).get(unit, unit)
            stated_units.setdefault(name, set()).add(final_unit)
    units = {kind: _only_unit(stated_units, of_kind[0].kind) for kind, of_kind in series.items()}
    diagnostics = tuple(
        replace(problem, file=file, message=as_spec_keys(problem.message), hint=as_spec_keys(problem.hint))
        for problem in problems
    )
    return Replay(series, diagnostics, units, (min(lengths), max(lengths)))


def _unasked_states(
    selected: Sequence[tuple[str, Series]], states: Collection[tuple[str, str]], options: TableOptions
) -> list[Series]:
    """The series of states that are left out, so that a file with numbers gives what it always gave."""
    state_series = [series for _, series in selected if (series.device, series.kind) in states]
    if len(state_series) == len(selected):
        return []
    return [series for series in state_series if series.kind not in options.column_map()]


def _only_unit(stated_units: Mapping[str, set[str]], kind: str) -> str:
    """The unit that a file states for a kind, or else for all kinds. Empty unless there is exactly one."""
    units = stated_units.get(kind) or stated_units.get("", set())
    return min(units) if len(units) == 1 else ""


def _selected(contents: Survey, wanted: str) -> list[tuple[str, Series]]:
    """The series of the wanted kind, or all, each with its shortened kind. An exact match takes priority."""
    named = [(plain_name(series.kind)[:_KIND_LENGTH_MAX] or "value", series) for series in contents.series]
    if not wanted:
        return named
    wanted_kind = plain_name(wanted)
    matches = [(kind, series) for kind, series in named if plain_name(series.kind) == wanted_kind]
    if not matches:
        matches = [(kind, series) for kind, series in named if kind == wanted_kind[:_KIND_LENGTH_MAX]]
    if matches:
        return matches
    raise unknown("kind", wanted, (series.kind for series in contents.series), None)
