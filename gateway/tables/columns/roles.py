"""Decides which column is which, from the user's options, the header and a sample of rows.

A *role* is what a column says about a reading, such as its device, kind or value.

A table is *long* if each row is one reading, as in `time,device,kind,value`. It is *wide* if each column
of numbers is a kind, as in `time,temperature,humidity`. A table is wide unless something names the
kind, the value or the payload.

Each column gets one meaning, and an earlier step wins: what the user states, then the schema, then the
time, then the usual headings of the other roles. The remaining columns become fields.

`stated_columns` finds the columns that the user names. `value_column` chooses the value among the fields.
`at` is a column's index from 0.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from itertools import compress, pairwise
from typing import TYPE_CHECKING

from msgspec.structs import replace

from gateway import meaning
from gateway.meaning import DEVICE_NAMES, QUANTITIES, UNIT_NAMES, is_one_of
from gateway.tables import rules
from gateway.tables.ambiguity import Choice, Question, column_argument
from gateway.tables.columns import event_logs
from gateway.tables.columns.column_types import (
    ColumnType,
    has_fractions,
    is_identifier,
    no_numbers_error,
    type_of,
    values_in,
)
from gateway.tables.columns.devices import further_device_columns, with_device_columns
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.headings import (
    ROW_COUNTER,
    ROW_ID,
    SPELLINGS,
    by_spelling,
    distinct_fields,
    heading_key,
    platform_of,
)
from gateway.tables.columns.kinds_and_units import KindsAndUnits, are_units
from gateway.tables.columns.stated_columns import check_kinds, find_column, pop_joined
from gateway.tables.columns.time_columns import (
    Columns,
    are_channel_times,
    disagreeing_times,
    equally_likely_times,
    has_dates,
    same_instants,
    time_columns,
    with_half_day,
)
from gateway.tables.columns.time_parts import column_with_digits
from gateway.tables.columns.value_column import with_guessed_value, with_value_at
from gateway.tables.layout import Field, Layout
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import LONG_DIGITS
from gateway.tables.parsing.zone_column import with_zone_column
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

if TYPE_CHECKING:
    from gateway.tables.schema import Column

LaterValues = Callable[[int, list[int]], dict[int, list[str]]]
"""Given the column of times, finds values of other columns beyond the sample."""
_LONG_ROLES = frozenset({"kind", "value", "payload"})
"""The roles that only a long table has."""

_INFLUX_SHELL = ("name", "time")
"""The first headings in an export of InfluxDB 1's shell. `name` is the measurement."""


def assign(
    layout: Layout,
    sample: Columns,
    options: TableOptions,
    stem: str,
    strings: Container[str],
    later: LaterValues,
    *,
    known: Mapping[int, Column],
    timed: bool = True,
) -> Layout:
    """Fill in the meaning of the columns. `sample` has some cells of each. Raises InputError.

    `strings` has the headings of the columns that the file itself types as text. `known` has the columns
    that a partial schema lists.

    An event log with numbers is wide too, so that each of them can be selected. `views` reads it by row.
    """
    table = _Table(layout.names, sample, options, later, known, timed=timed)
    table.take_usual_headings()
    if not layout.native:
        table.take_plain_payload(is_json=layout.container in ("json", "jsonl"))
    shape = options.shape
    if not shape:
        is_event_log = not layout.native and table.has_events()
        shape = "events" if is_event_log else "readings"
    table.keep_names_as_text(strings, is_log=shape == "events")

    notes = list(layout.diagnostics)
    lacks_device = "device" not in table.roles and not options.device
    if lacks_device and shape == "events":
        table.take_detector()

    fields = table.fields()
    if table.wide:
        if not fields and shape != "events":
            raise no_numbers_error(layout.names, sample)
        notes += _about_equal_names(fields)
    if table.guesses_time:
        channel_clocks = list(table.channel_clocks(fields)) if table.wide and shape == "readings" else []
        rivals = table.rival_times()
        notes += channel_clocks or table.about_rival_times(rivals)
        questions = table.channel_questions(fields) if channel_clocks else table.time_questions(rivals)
        layout = replace(layout, questions=(*layout.questions, *questions))
    if shape == "readings":
        layout = replace(layout, questions=(*layout.questions, *table.value_questions()))
    layout = replace(layout, shape=shape, diagnostics=tuple(notes))
    layout = _with_roles(layout, table, fields, options, stem)

    is_device_complete = table.has_whole_device or layout.has_payloads
    if lacks_device and layout.series_tags:
        layout = with_device_columns(layout, layout.series_tags)
    elif table.detector >= 0:
        layout = with_device_columns(layout, [table.detector])
    elif shape == "readings" and not is_device_complete:
        layout = with_device_columns(layout, further_device_columns(layout, sample, table.guessable))
    if tuple(layout.names[:2]) == _INFLUX_SHELL and not layout.series_tags:
        # Unless the times are in nanoseconds, this may be any table. So `name` only prevents a silent merge.
        layout = replace(layout, series_tags=(0,))

    if "value" in table.roles:
        return with_value_at(layout, table.roles["value"])
    if table.wide or layout.has_payloads:
        return layout
    return with_guessed_value(layout, is_standard=is_standard(layout.names))


def is_standard(names: Sequence[str]) -> bool:
    """Whether a table has Birdhouse's own headings."""
    return {"device", "kind", "t_event"} <= set(names)


def _about_equal_names(fields: list[Field]) -> Iterator[Diagnostic]:
    if len({field.name for field in fields}) < len(fields):
        renamed = [field for field in distinct_fields(fields) if field not in fields]
        examples = ", ".join(f"column {field.at + 1} is {field.name!r}" for field in renamed[:3])
        hint = "Name them with --columns KIND=NUMBER."
        yield rules.COLUMN_GUESSED(f"several columns have the same name, so {examples}", hint)


def _with_roles(
    layout: Layout, table: _Table, fields: list[Field], options: TableOptions, stem: str
) -> Layout:
    """Copy what has been decided about the columns into the layout."""
    device_name = ""
    if "device" not in table.roles:
        device_name = options.device or stem
    layout = replace(
        layout,
        columns=table.columns(fields),
        **{role: at for role, at in table.roles.items() if role != "value"},
        time=table.time,
        tags=table.tags,
        unit=table.unit,
        bookkeeping=tuple(sorted((*table.known_as("bookkeeping"), *table.row_counters(fields)))),
        series_tags=table.known_as("tag"),
        device_name=device_name,
    )
    if table.wide and not fields:
        # In a log without numbers, every column is a field, and the first free one is the value.
        named = [column for column in layout.columns if column.name]
        named.sort(key=lambda column: column.at not in table.free)
        return replace(layout, fields=tuple(named), wide=False, kind_name=EVENT_KIND)
    kind = options.kind or table.common_kind()
    return replace(layout, fields=distinct_fields(fields), wide=table.wide, kind_name=kind)


class _Table:
    """The columns of a table while they get their meanings. It starts with the stated ones and the time.

    Attributes:
        time: the columns that hold the time.
        guesses_time: whether neither the user nor a format has a say in that.
        tags: further columns that the user has joined to the device.
        unit: the column of units, or -1.
        detector: the column that becomes the device of an event log, or -1.
        has_whole_device: whether the user or the format has said what the device is.
        roles: the column of each other role.
        kinds: the column of each kind that the user has stated.
        free: the columns that have no meaning yet.
    """

    def __init__(
        self,
        names: Sequence[str],
        sample: Columns,
        options: TableOptions,
        later: LaterValues,
        known: Mapping[int, Column],
        *,
        timed: bool,
    ) -> None:
        self._names = names
        self._sample = sample
        self._options = options
        self._kind = options.kind
        self._known = known
        self._platform = platform_of(names)
        self.detector = -1

        stated = self._stated_columns()
        self.has_whole_device = bool(options.device) or "device" in stated or is_standard(names)
        device = pop_joined(stated, "device", names)
        time = pop_joined(stated, "t_event", names)
        self.roles = {role: find_column(column, names) for role, column in stated.items()}
        if device:
            self.roles["device"] = device[0]
        self.tags = device[1:]
        self.kinds = {kind: self.roles.pop(kind) for kind in stated if kind not in SPELLINGS}
        check_kinds(self.kinds, self.roles, sample, options)
        self._stated = (*device, *time, *self.roles.values(), *self.kinds.values())
        self._take_known_roles()

        free = [at for at in range(len(names)) if at not in (*self.roles.values(), *self.kinds.values())]
        self.time = time or self.known_as("t_event")
        self.guesses_time = timed and not self.time and not known
        if timed and not self.time:
            self.time = with_half_day(time_columns(names, sample, free, options.time_format), sample, free)
        if self.time and (time or not self.known_as("t_event")):  # a remembered time stays as it was
            self.time = with_zone_column(self.time, names, sample, options)
        self.free = [at for at in free if at not in (*self.time, *self.tags)]
        if self._platform:
            self.free = [at for at in self.free if names[at].startswith(self._platform.readings)]

        self._row_has_time: list[bool] = []
        """Whether each row of the sample has a time."""
        if timed:
            time_cells = sample[column_with_digits(names, self.time)]
            self._row_has_time = [bool(re.search(r"\d", cell)) for cell in time_cells]
        self._kinds_and_units = KindsAndUnits(names, known, options.kind, self._unit_line())
        self._types = self._column_types(later, timed=timed)
        self._numeric = [column_type.numeric for column_type in self._types]
        self.unit = self._unit_column()

    def _stated_columns(self) -> dict[str, str]:
        """The heading of each role or kind that the user or a platform's export states. The user wins."""
        stated = {}
        if self._platform and not self._known:
            stated["t_event"] = self._platform.time
            if not self._options.device:
                stated["device"] = self._platform.device
        stated.update(self._options.column_map())
        return stated

    def _take_known_roles(self) -> None:
        device = self.known_as("device")
        if device and "device" not in self.roles and not self._options.device:
            # The first column is the device, and any others are joined to its name.
            self.roles["device"] = device[0]
            self.tags = device[1:]
            self.has_whole_device = True
        overridden = {
            "kind": self.kinds or self._kind,
            "value": self.kinds,
            "payload": self.kinds or "value" in self.roles,
        }
        for role in ("kind", "value", "payload", "sequence", "t_gen"):
            if self.known_as(role) and not overridden.get(role):
                self.roles.setdefault(role, self.known_as(role)[0])

    def _unit_line(self) -> list[str]:
        """The first row if it has no time, because such a row gives the units."""
        if self._row_has_time and not self._row_has_time[0]:
            return [cells[0] for cells in self._sample]
        return []

    def _column_types(self, later: LaterValues, *, timed: bool) -> list[ColumnType]:
        """Find each column's type from the sample, or from later rows if the sample is empty.

        The schema overrides the detected type.
        """
        sample = self._sample
        if any(self._row_has_time):  # a row without a time, such as a line of units, says nothing about types
            sample = [list(compress(cells, self._row_has_time)) for cells in sample]
        values = [values_in(cells, self._options.missing) for cells in sample]
        later_values = {}
        if timed:
            empty = [at for at, name in enumerate(self._names) if name and not values[at]]
            later_values = later(column_with_digits(self._names, self.time), empty)
        types = [type_of(name, later_values.get(at, values[at])) for at, name in enumerate(self._names)]
        for at, column in self._known.items():
            if at not in self._stated or column.role in ("value", "reading"):
                types[at] = _as_stated(types[at], column)
        return types

    def _unit_column(self) -> int:
        """The column of units according to the schema, or else a heading, or else the cells. -1 if none."""
        schema_columns = self.known_as("unit")
        if schema_columns:
            return schema_columns[0]
        for at in self.guessable:
            if is_one_of(self._names[at], UNIT_NAMES) and not self._numeric[at]:
                return at
        for at in self.guessable:
            if are_units(self._sample[at]):
                return at
        return -1

    @property
    def guessable(self) -> list[int]:
        """The free columns whose roles may be guessed. A tag may turn out to be the device."""
        return [at for at in self.free if at not in self._known or self._known[at].role == "tag"]

    def known_as(self, role: str) -> tuple[int, ...]:
        """The columns that have a role in the schema, and none from the user."""
        return tuple(
            at for at, column in self._known.items() if column.role == role and at not in self._stated
        )

    @property
    def wide(self) -> bool:
        if self.kinds:
            return True
        return _LONG_ROLES.isdisjoint(self.roles) and not self._options.kind

    def _has_readings(self, at: int) -> bool:
        return self._numeric[at] or self._types[at].has_numbers

    # -------------------------------------------------------------------------------- guessing the open roles

    def take_usual_headings(self) -> None:
        """Give each open role the free column with its name, or with a synonym that fits."""
        if self._platform:
            return
        settled = self._settled_roles()
        filled = {at for at in self.free if any(map(str.strip, self._sample[at])) or not self._sample[at]}
        for role in SPELLINGS:
            if role in settled:
                continue
            free = self.guessable
            if role == "device":
                # An empty column can be the device only if its heading is exactly `device`.
                free = [at for at in free if at in filled or self._names[at] == "device"]
            at = by_spelling(role, self._names, free)
            if role == "value" and (self._takes_named_value(at) or self._has_channels(at)):
                continue
            if at < 0:
                continue
            is_synonym = heading_key(self._names[at]) != heading_key(role)
            if is_synonym and not self._synonym_fits(role, at):
                continue
            if getattr(self._options, role, ""):
                hint = f"to select rows, use --set {role}=NAME"
                raise InputError(f"the table has the column {self._names[at]!r}", key=f"--{role}", hint=hint)
            self.roles[role] = at
            self.free.remove(at)

    def _namesakes(self, at: int) -> list[int]:
        """A column and the free, filled ones with the same heading, apart from case and units."""
        key = heading_key(self._names[at])
        others = (other for other in self.guessable if heading_key(self._names[other]) == key)
        return sorted({at, *(other for other in others if any(self._sample[other]))})

    def _has_channels(self, value_at: int) -> bool:
        """Whether the value's heading recurs, as in `Time,Value,Value`, and each such column is a kind.

        That is not so if the rows name their kinds, or name a device for each value.
        """
        if value_at < 0 or not self.wide:
            return False
        if "device" in self.roles and len(self._namesakes(self.roles["device"])) > 1:
            return False
        values = self._namesakes(value_at)
        return len(values) > 1 and all(map(self._has_readings, values))

    def _takes_named_value(self, generic_at: int) -> bool:
        """Prefer a column that is named like a kind to one with a generic heading such as `state`.

        `generic_at` is the generic column. Return True if that column must not become the value.
        """
        free = [at for at in self.free if self._has_readings(at)]
        lacks_value_heading = generic_at < 0 or heading_key(self._names[generic_at]) != "value"
        if "kind" not in self.roles and not self._options.kind:  # the table is wide
            keys = (heading_key(self._names[at]) for at in free)
            return lacks_value_heading and any(is_one_of(key, QUANTITIES) for key in keys)
        if self._kind and lacks_value_heading and "payload" not in self._names:
            for at in free:
                if heading_key(self._kinds_and_units.kind_of(at)) == heading_key(self._kind):
                    self.roles["value"] = at
                    self.free.remove(at)
                    break
        return "value" in self.roles

    def _synonym_fits(self, role: str, at: int) -> bool:
        """Whether a heading such as `type` or `state` can stand for the role. Such words are ambiguous."""
        if getattr(self._options, role, None) or is_standard(self._names):
            return False  # a synonym overrides neither an option nor the meaning of a standard table
        if role == "kind":  # without a column of values, the table is wide and has no use for a kind
            has_value = "value" in self.roles or by_spelling("value", self._names, self.free) >= 0
            return has_value and not self._numeric[at]
        return role == "device" or self._numeric[at]

    def _settled_roles(self) -> set[str]:
        """The roles that have a column already, or that this table has no use for."""
        settled = {"t_event", *self.roles}
        is_wide_by_schema = bool(self.known_as("reading")) and self.wide
        if self.kinds or is_wide_by_schema:
            settled |= _LONG_ROLES
        if "value" in self.roles:
            settled.add("payload")
        return settled

    def take_plain_payload(self, *, is_json: bool) -> None:
        """Use a `payload` column as the value if it is not encoded.

        Node-RED writes such columns, whereas a gateway's export encodes them.
        """
        if "payload" not in self.roles or "value" in self.roles:
            return
        has_plain_numbers = self._numeric[self.roles["payload"]] and not is_standard(self._names)
        if is_json or has_plain_numbers:
            self.roles["value"] = self.roles.pop("payload")

    def has_events(self) -> bool:
        """Whether the table is an event log."""
        keys = list(map(heading_key, self._names))
        if event_logs.names_detections(keys):
            return True
        if self.kinds or _LONG_ROLES.intersection(self.roles):
            return False
        numbers = (self._names[at] for at in self.free if keys[at] and self._types[at].has_numbers)
        measured = [
            heading_key(name) for name in numbers if not (ROW_COUNTER.fullmatch(name) or is_identifier(name))
        ]
        verdict = event_logs.numbers_describe_events(keys, measured, self._event_types(keys))
        if verdict is not None:
            return verdict
        # If the headings do not decide, a table without a column of numbers is an event log.
        return not self.wide_fields()

    def _event_types(self, keys: Sequence[str]) -> list[str]:
        """The keys of the cells in the first column such as `event_type`. Empty if a row has none."""
        for at in self.free:
            if event_logs.EVENT_TYPE.fullmatch(keys[at]):
                events = list(map(meaning.key_of, self._sample[at]))
                return events if all(events) else []
        return []

    def keep_names_as_text(self, strings: Container[str], *, is_log: bool) -> None:
        """Keep columns of digits as text if they are identifiers.

        They are if the file types them as text, or if an event log has them under a heading such as
        `animal_id`.
        """
        if "value" in self.roles and self._names[self.roles["value"]] in strings:
            return  # the file types its numbers as text too
        for at in self.guessable:
            name = self._names[at]
            is_typed = name in strings and not has_fractions(self._sample[at])
            is_log_identifier = is_log and self.wide and is_identifier(name)
            if is_typed or is_log_identifier:
                self._types[at] = self._types[at]._replace(text=True)

    def take_detector(self) -> None:
        """Choose the device column of an event log: the detector, such as a camera, and never the animal."""
        for at in event_logs.detectors(list(map(heading_key, self._names))):
            if at in self.guessable and any(self._sample[at]):
                has_other_fields = any(field.at != at for field in self.fields())
                if has_other_fields:
                    self.detector = at
                elif self.wide:
                    self.roles["device"] = at
                    self.free.remove(at)
                return

    # --------------------------------------------------------------------------------- the fields that result

    def columns(self, fields: Sequence[Field]) -> tuple[Field, ...]:
        """Return a field for every column, named by its heading.

        A column without a number in the sample is not numeric, because `unknown` may be a real value there.
        """
        labels = (self.roles.get("device"), self.roles.get("kind"), self.detector, *self.tags)
        long_fields: dict[int, Field] = {}
        if not self.wide:
            long_fields = {field.at: field for field in fields}
        columns = []
        for at, (name, column_type) in enumerate(zip(self._names, self._types, strict=True)):
            field = long_fields.get(at)
            if field is None:
                is_text = column_type.text or at in labels
                is_numeric = column_type.has_numbers and not is_text
                field = replace(self._field(name, at), numeric=is_numeric, text=is_text)
            columns.append(replace(field, name=name))
        return distinct_fields(columns)

    def fields(self) -> list[Field]:
        return self.wide_fields() if self.wide else self.long_fields()

    def wide_fields(self) -> list[Field]:
        """The stated kinds, or else every free column of numbers."""
        if self.kinds:
            return [self._field(kind, at) for kind, at in self.kinds.items()]
        names = self._names
        places = [at for at in self.free if at not in self._known or self._known[at].role == "reading"]
        places = [at for at in places if names[at] and self._has_readings(at)]
        # Leave out empty device columns, and row counters unless nothing else remains.
        places = [at for at in places if any(self._sample[at]) or not is_one_of(names[at], DEVICE_NAMES)]
        places = [at for at in places if not self._is_named_as_counter(at)] or places
        return [replace(self._field(self._kinds_and_units.kind_of(at), at), numeric=True) for at in places]

    def long_fields(self) -> list[Field]:
        """The value, then every free column with a heading."""
        names = {self.roles["value"]: "value"} if "value" in self.roles else {}
        names |= {at: self._names[at] for at in self.free if self._names[at]}
        for at, column in self._known.items():
            if column.name and column.role != "reading" and at not in self._stated:
                names[at] = column.name
        fields = []
        for index, (at, name) in enumerate(names.items()):
            field = self._field(name, at)
            # The first field is the value, so padded digits such as `045` stay numbers there. In the other
            # fields they stay text.
            is_value = index == 0 and ("value" in self.roles or not self._needs_zeros(at))
            if self._types[at].text and not is_value:
                field = replace(field, numeric=False, text=True)
            fields.append(field)
        return fields

    def _needs_zeros(self, at: int) -> bool:
        """Whether cells such as `002` and `2` differ only in leading zeros. Then they are names."""
        digits = dict.fromkeys(filter(str.isdecimal, self._sample[at]))
        return len({cell.lstrip("0") for cell in digits}) < len(digits)

    def _field(self, name: str, at: int) -> Field:
        column_type = self._types[at]
        # The column may hold identifiers for one kind and numbers for another.
        shared = "kind" in self.roles and at == self.roles.get("value")
        unit = column_type.unit or self._kinds_and_units.unit_of(at)
        return Field(name, at, unit, column_type.numeric, text=column_type.identifies and not shared)

    def row_counters(self, fields: Sequence[Field]) -> tuple[int, ...]:
        """The columns that number the rows, unless a table has no other values."""
        values: list[int] = []
        if self.wide or len(fields) == 1:
            values = [field.at for field in fields]
        counters = (at for at in self.guessable if self._numeric[at] and self._numbers_rows(at))
        return tuple(at for at in counters if at not in values)

    def _numbers_rows(self, at: int) -> bool:
        """Whether a heading says so. Without a header, the first column does if it counts up by one."""
        if self._names[at] != "1" or at > 0:
            return self._is_named_as_counter(at)
        return self._counts_up(at)

    def _is_named_as_counter(self, at: int) -> bool:
        """A `Row ID` may also name the rows of a vineyard. Then its numbers recur, or share a time."""
        if not ROW_ID.search(self._names[at]):
            return bool(ROW_COUNTER.fullmatch(self._names[at]))
        cells = self._sample[at]
        times = set(zip(*(self._sample[place] for place in self.time), strict=True))
        return self._counts_up(at) and len(set(cells)) == len(cells) and 2 * len(times) > len(cells)

    def _counts_up(self, at: int) -> bool:
        numbers = [int(cell) for cell in self._sample[at] if cell.isdecimal() and len(cell) < LONG_DIGITS]
        steps_of_one = sum(after == before + 1 for before, after in pairwise(numbers))
        return 2 * steps_of_one > len(self._sample[at])

    def common_kind(self) -> str:
        """The kind of all rows, if no column gives one."""
        if self.wide or "kind" in self.roles:
            return ""
        if "value" not in self.roles:
            return "value"
        kind, _ = self._kinds_and_units.declared(self.roles["value"])
        return kind

    # ------------------------------------------------------------------------------------ doubts for the user

    def rival_times(self) -> list[int]:
        """The columns that could be the time too, and would give the rows other days."""
        if self._names[self.time[0]] == "t_event":
            return []
        return disagreeing_times(self._names, self._sample, self.time, self.free)

    def time_questions(self, rivals: Sequence[int]) -> Iterator[Question]:
        """Ask which column is the time, unless the headings decide."""
        others = equally_likely_times(self._names, self.time, rivals)
        if others:
            choices = []
            for at in (*self.time, *others):
                options = TableOptions(columns=f"t_event={column_argument(self._names, [at])}")
                choices.append(Choice(f"the time is {self._names[at]!r}", options))
            yield Question("time column", "several columns could be the time, and differ", tuple(choices))

    def about_rival_times(self, others: Sequence[int]) -> Iterator[Diagnostic]:
        """Say which column is the time."""
        if others:
            taken = "+".join(repr(self._names[at]) for at in self.time)
            problem = f"the time is {taken}, although {self._names[others[0]]!r} has other dates"
            option = shlex.quote(f"t_event={column_argument(self._names, others[:1])}")
            yield rules.TIME_COLUMN_GUESSED(problem, f"For those, use --columns {option}.")

    def channel_questions(self, fields: Sequence[Field]) -> Iterator[Question]:
        """Ask which channel to read if the time's heading recurs, as in `time1,rain,time2,wind`.

        The readings of a layout have one time, so each channel must be read on its own.
        """
        time = self.time[0]
        clocks = [time]
        for at in self.guessable:
            cells = self._sample[at]
            if at > time and are_channel_times(self._names, time, at) and has_dates(cells):
                clocks.append(at)
        choices = []
        mistimed: list[int] = []
        for clock, end in pairwise([*clocks, len(self._names)]):
            channel = [field for field in distinct_fields(fields) if clock < field.at < end]
            if not channel:
                continue
            kinds = ",".join(f"{field.name.replace(',', '')}={field.at + 1}" for field in channel)
            options = TableOptions(columns=f"t_event={clock + 1},{kinds}")
            choices.append(Choice(f"read only the values after the time in column {clock + 1}", options))
            if not same_instants(self._sample[clock], self._sample[time]):
                mistimed += [field.at for field in channel]
        if mistimed:
            options = TableOptions(columns=f"t_event={time + 1}")
            choices.append(Choice(f"all values have the time in column {time + 1}", options))
            problem = "the columns of values have different times"
            yield Question("time column", problem, tuple(choices), columns=tuple(mistimed))

    def value_questions(self) -> Iterator[Question]:
        """Ask which column is the value if its heading recurs in a long table.

        In `time,kind,value,kind,value`, the second value goes with the second kind.
        """
        value_at = self.roles.get("value")
        if value_at is None or value_at in self._stated or self._known:
            return
        values = self._namesakes(value_at)
        if len(values) == 1:
            return
        roles = dict(self.roles)
        if len(self.time) == 1:
            roles["t_event"] = self.time[0]
        namesakes = {role: self._namesakes(at) for role, at in roles.items()}
        repeated = {role: places for role, places in namesakes.items() if len(places) == len(values)}
        choices = []
        for n, at in enumerate(values):
            columns = ",".join(f"{role}={places[n] + 1}" for role, places in repeated.items())
            choices.append(Choice(f"the value is column {at + 1}", TableOptions(columns=columns)))
        problem = f"several columns have the heading {self._names[value_at]!r}"
        # A second value may stay a field of the first, but not if it has its own kind, device or time.
        yield Question("channel" if len(repeated) > 1 else "value", problem, tuple(choices))

    def channel_clocks(self, fields: Sequence[Field]) -> Iterator[Diagnostic]:
        """Warn if there are more times between the columns of values, as with a clock for each channel."""
        places = {field.at for field in fields}
        first, last = min(places, default=0), max(places, default=0)
        time = self.time[0]
        for at in self.guessable:
            is_between = first < at < last and at not in places
            cells = self._sample[at]
            if is_between and has_dates(cells) and not same_instants(cells, self._sample[time]):
                hint = f"For those timed by {self._names[at]!r}, use --columns t_event={at + 1},KIND=NUMBER."
                yield rules.AMBIGUOUS_TIME(f"all values get their time from {self._names[time]!r}", hint)
                return


def _as_stated(detected: ColumnType, column: Column) -> ColumnType:
    """The type that a schema gives a column. Only the cells can show a unit."""
    if column.type == "text":
        return ColumnType(numeric=False, unit="", has_numbers=False, text=True, identifies=True)
    if column.type == "mixed" and column.role != "reading":  # such a reading has been empty so far
        return ColumnType(numeric=False, unit=detected.unit, has_numbers=False, text=False)
    if column.type in ("number", "digits"):
        return ColumnType(numeric=True, unit=detected.unit, has_numbers=True, text=column.type == "digits")
    return detected
