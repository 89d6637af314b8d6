"""Stops a job if a name that it computes at run time would have changed its input.

The input is planned from the job's syntax (`usage`), which gives the columns and attributes that it names
(`Wanted`). A computed name does not show there. Usually that does no harm, because a record supplies any
column on request (`row_fields`). But some names decide which records the job gets. The rule: if the plan
would have been different with the name, the job stops and says which line to add.

For example, take a table with the columns `time,temperature,humidity`, and two mappers:

    yield record.kind, record.fields["humidity"]
    yield getattr(record, "".join(("ki", "nd"))), record.fields["humidity"]

The first names `kind`, so it gets a record for each reading: two for each row. The second seems to read only
a column, so it gets one record for each row, and its result would differ. It stops, and is told to add
`reads = lambda record: [record.kind]`.

Records report their lookups to the `on_*` methods. These only take notes, because the job's code could catch
an exception. `check` raises it afterwards. Lookups by the engine or by a log line do not count, and only the
call stack can tell those from the job's own (`is_used_by_job`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from inspect import currentframe
from types import FrameType
from typing import NamedTuple

from msgspec.structs import replace

from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.log_lines import log_offsets
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.inputs.stored.imported_kinds import ImportedNames, imported_kinds
from gateway.mapreduce.inputs.stored.stored_view import stored_kind
from gateway.storage.import_records.tables import ImportedTable
from underlay.data.tables.columns.event_logs import EVENT_KIND
from underlay.data.tables.columns.views import Wanted, columns_called, needs_rows
from underlay.data.tables.layout import Field, Layout

_ENGINE_PACKAGES = ("gateway.", "underlay.")
_ROW_OR_READING = "whether a record is a row or a reading"
_DEVICE_NAMES = "the names of the devices"
_CACHED_NAMES_MAX = 1024


class _Conflict(NamedTuple):
    """A lookup that the plan did not foresee."""

    expression: str
    """What the job must state, such as `record.kind`."""
    decision: str
    """What it would have decided, in the words of the error message."""


class Lookups:
    """Watches one map task. `imported` has the layouts of all tables in the store."""

    def __init__(
        self, wanted: Wanted, imported: Sequence[Layout] = (), *, states_records: bool = False
    ) -> None:
        self._states_records = states_records
        self._wanted = wanted
        self._imported = imported
        self._selects_tables = lru_cache(maxsize=_CACHED_NAMES_MAX)(self._would_select_tables)
        self._conflict: _Conflict | None = None
        """The first conflict. `check` reports it."""
        self._absent_heading = ""
        """Another table's column, sought in this record. Naming it would have skipped the record."""
        self._unlisted_column = ""
        """A column that was supplied on request. Had the job named it, `fields` would list it."""
        self.lists_fields = False
        """Whether the job has counted a record's fields, or iterated over them."""

    def deciding_attributes(self, layout: Layout) -> dict[str, str]:
        """The attributes that the plan takes for unused, and what reading each would decide in this view."""
        wanted = self._wanted
        decisions = {}
        is_by_row = layout.kind_name in ("row", EVENT_KIND) and layout.kind < 0 and not layout.wide
        if is_by_row and not self._states_records and any(field.numeric for field in layout.fields):
            for name in ("kind", "value"):
                reading_it = replace(wanted, rows=False, attributes=(*wanted.attributes, name))
                if not needs_rows(layout.shape, reading_it, names_columns=True):
                    decisions[name] = _ROW_OR_READING
        named = (at for name in wanted.columns for at in columns_called(name, list(layout.names)))
        if any(self._may_merge_series(layout, at) for at in named):
            decisions["device"] = _DEVICE_NAMES
        return {name: decision for name, decision in decisions.items() if name not in wanted.attributes}

    def on_attribute(self, name: str, decision: str, caller: FrameType) -> None:
        """`caller` has read one of the `deciding_attributes`."""
        if not self._conflict and not _is_engine_frame(caller) and is_used_by_job():
            self._conflict = _Conflict(f"record.{name}", decision)

    def on_listing(self, caller: FrameType) -> None:
        """`caller` has counted a record's fields, or iterated over them."""
        if not self.lists_fields and not _is_engine_frame(caller):
            self.lists_fields = is_used_by_job()

    def on_column(self, layout: Layout, field: Field) -> None:
        """The job has asked for a column that its record did not have. `layout` is the job's view."""
        wanted = self._wanted
        if layout.wide and needs_rows(layout.shape, wanted, names_columns=True):
            self.note_conflict(field.name, _ROW_OR_READING)
        if not self._unlisted_column and field.name not in wanted.columns and is_used_by_job():
            self._unlisted_column = field.name
        if "device" in wanted.attributes and self._may_merge_series(layout, field.at):
            self.note_conflict(field.name, _DEVICE_NAMES)

    def on_absent(self, name: str) -> None:
        """The job has asked for a name that neither its record nor the record's table has."""
        if self._selects_tables(name) and is_used_by_job():
            self._absent_heading = name

    def watch_absent_columns(
        self, records: Iterable[Record], matters: Callable[[Record], bool]
    ) -> Iterator[Record]:
        """Yield stored records. One that lacks a table's column stops the job only if it `matters`."""
        for record in records:
            self._absent_heading = ""
            yield record
            if self._absent_heading and not self._conflict and matters(record):
                self._conflict = _Conflict(
                    _field_expression(self._absent_heading), "which tables the job reads"
                )

    def note_conflict(self, name: str, decision: str) -> None:
        """Note that the column `name` changes a decision, unless the job has named it."""
        if not self._conflict and name not in self._wanted.columns and is_used_by_job():
            self._conflict = _Conflict(_field_expression(name), decision)

    def check(self) -> None:
        """Raise BadFile if the job must state what it reads."""
        if not self._conflict and self.lists_fields and self._unlisted_column:
            expression = _field_expression(self._unlisted_column)
            self._conflict = _Conflict(expression, "which fields a record lists")
        if self._conflict:
            expression, decision = self._conflict
            raise BadFile(
                f"the job reads {expression} without naming it, and that decides {decision}",
                hint=f"add `reads = lambda record: [{expression}]` to the job's file or function, "
                "and also list record.value and record.kind there if the job uses them",
            )

    def check_kinds(self, tables: Sequence[ImportedTable], known: ImportedNames) -> None:
        """Raise BadFile if the job selects imported series by a name that the gateway did not see."""
        known_names = {alias.name for alias in known.kinds}
        for alias in imported_kinds(tables, self._wanted.kinds):
            if alias.name not in known_names and alias.kind != stored_kind(alias.name):
                raise BadFile(
                    f"the job computes the kind {alias.name!r}, which an import stored as {alias.kind!r}",
                    hint=f"add `reads_kinds = [{alias.name!r}]` to the job's file",
                )

    def _may_merge_series(self, layout: Layout, at: int) -> bool:
        """Whether naming the column `at` could have kept it out of the devices' names."""
        # An import has fixed its devices, and time weighting always keeps series apart.
        if self._imported or self._wanted.gaps:
            return False
        return layout.shape == "readings" and at in layout.added_to_device

    def _would_select_tables(self, name: str) -> bool:
        """Whether naming this column would have limited the job to the tables that have it."""
        wanted = self._wanted
        if name == "unit" or not needs_rows("readings", wanted, names_columns=True):
            return False
        if any(map(self._is_heading, wanted.columns)):  # unrelated records are already skipped
            return False
        return self._is_heading(name)

    def _is_heading(self, name: str) -> bool:
        return any(columns_called(name, list(layout.names)) for layout in self._imported)


def _field_expression(name: str) -> str:
    return f"record.fields[{name!r}]"


def _is_engine_frame(frame: FrameType) -> bool:
    return str(frame.f_globals.get("__name__")).startswith(_ENGINE_PACKAGES)


def is_used_by_job() -> bool:
    """Whether the current lookup comes from the job's code, and not from a log line or the engine.

    This walks the stack from the lookup outwards to the task. At least one frame on the way must be the
    job's, and none of the job's frames may be evaluating the arguments of a log call (`log_lines`).
    """
    is_in_job = False
    frame = currentframe()
    while frame:
        module = frame.f_globals.get("__name__", "")
        if module.startswith("gateway.mapreduce.compute."):  # the task, which has called the job
            break
        if not _is_engine_frame(frame):
            if frame.f_lasti in log_offsets(frame.f_code):
                return False
            is_in_job = True
        frame = frame.f_back
    return is_in_job
