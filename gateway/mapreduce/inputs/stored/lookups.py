"""Stops a job if a name that it computes at run time would have changed its input.

The input is planned from the job's syntax (`usage`), which gives the columns and attributes that it names
(`Wanted`). A computed name does not show there. Usually that does no harm, because a record supplies any
column on request (`row_fields`). But some names decide which records the job gets. The rule: if the plan
would have been different with the name, the job stops and says which line to add.

For example, take a table with the columns `time,temperature,humidity`, and this mapper:

    yield library.label(record), record.fields["humidity"]

It seems to read only a column, so it gets one record for each row. If the library reads `record.kind`, the
job may have meant one record for each reading. It stops, and is told to state its `records`.

Records report their lookups to the `on_*` methods. These only take notes, because the job's code could catch
an exception. The error is raised after the call, or by `check`. The engine reads records too, so a lookup
counts only during a call of a function from `watched`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Any

from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.splits import BadFile, records_question
from gateway.mapreduce.inputs.stored.imported_kinds import ImportedNames, imported_kinds
from gateway.mapreduce.inputs.stored.stored_view import stored_kind
from gateway.storage.import_records.tables import ImportedTable
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.views import Wanted, columns_called, has_record_choice, needs_rows
from gateway.tables.layout import Field, Layout

_ROW_OR_READING = "whether a record is a row or a reading"
_DEVICE_NAMES = "the names of the devices"
_CACHED_NAMES_MAX = 1024


class Lookups:
    """Watches one map task.

    `imported` has the layouts of all tables in the store. `logged` has the attributes in the job's log lines.
    Reading those stops the job only if it must choose between rows and readings.
    """

    def __init__(self, wanted: Wanted, imported: Sequence[Layout] = (), logged: Collection[str] = ()) -> None:
        self._logged = logged
        self._is_in_job = False
        self._wanted = wanted
        self._imported = imported
        self._selects_tables = lru_cache(maxsize=_CACHED_NAMES_MAX)(self._would_select_tables)
        self._error: BadFile | None = None
        """The first lookup that the plan did not foresee. `check` reports it."""
        self._absent_heading = ""
        """Another table's column, sought in this record. Naming it would have skipped the record."""
        self._unlisted_column = ""
        """A column that was supplied on request. Had the job named it, `fields` would list it."""
        self._lists_fields = False
        """Whether the job has counted a record's fields, or iterated over them."""

    def watched(self, function: Callable[[Any], Any]) -> Callable[[Any], Any]:
        """Wrap a function that runs the job's code on a record, so that its lookups count."""

        def call(record: Any) -> Any:
            self._is_in_job = True
            try:
                return function(record)
            finally:
                self._is_in_job = False
                if self._error:  # the rest of the split need not be read
                    raise self._error

        return call

    def deciding_attributes(self, layout: Layout) -> list[str]:
        """The attributes that the plan takes for unused, although reading them would change this view."""
        wanted = self._wanted
        names = []
        is_by_row = layout.kind_name in ("row", EVENT_KIND) and layout.kind < 0 and not layout.wide
        if is_by_row and wanted.has_open_records and any(field.numeric for field in layout.fields):
            names = ["kind"] if layout.kind_name == EVENT_KIND else ["kind", "value"]
        if "device" not in wanted.attributes:
            named = (at for name in wanted.columns for at in columns_called(name, list(layout.names)))
            if any(self._may_merge_series(layout, at) for at in named):
                names.append("device")
        return names

    def on_attribute(self, layout: Layout, name: str) -> None:
        """One of the `deciding_attributes` was read. `layout` is the job's view."""
        if self._error or not self._is_in_job:
            return
        if name != "device" and layout.kind_name == "row" and len(layout.fields) > 1:
            self._error = records_question()
        elif name not in self._logged and name not in self._wanted.attributes:
            decision = _DEVICE_NAMES if name == "device" else _ROW_OR_READING
            self._error = _unnamed(f"record.{name}", decision)

    def on_copy(self, layout: Layout) -> None:
        """A record was copied. The copy reports nothing, and may be the object whose `kind` is read."""
        for name in ("kind", "value"):
            if name in self._wanted.attributes and name in self.deciding_attributes(layout):
                self.on_attribute(layout, name)

    def on_listing(self) -> None:
        """A record's fields were counted, or iterated over."""
        if self._is_in_job:
            self._lists_fields = True

    def on_column(self, layout: Layout, field: Field) -> None:
        """A column was asked for that the record did not have. `layout` is the job's view."""
        if self._error or not self._is_in_job:
            return
        wanted = self._wanted
        if has_record_choice(layout, wanted) and field.at != layout.unit:
            self._error = records_question(f"the column {field.name!r} once for each of them")
        elif layout.wide and needs_rows(layout.shape, wanted, names_columns=True):
            self.note_conflict(field.name, _ROW_OR_READING)
        if not self._unlisted_column and self._is_unforeseen(field.name):
            self._unlisted_column = field.name
        if "device" in wanted.attributes and self._may_merge_series(layout, field.at):
            self.note_conflict(field.name, _DEVICE_NAMES)

    def on_absent(self, name: str) -> None:
        """A name was asked for that neither the record nor the record's table has."""
        if self._is_unforeseen(name) and self._selects_tables(name):
            self._absent_heading = name

    def watch_absent_columns(
        self, records: Iterable[Record], matters: Callable[[Record], bool]
    ) -> Iterator[Record]:
        """Yield stored records. One that lacks a table's column stops the job only if it `matters`."""
        for record in records:
            self._absent_heading = ""
            yield record
            if self._absent_heading and not self._error and matters(record):
                self._error = _unnamed(_field_expression(self._absent_heading), "which tables the job reads")

    def note_conflict(self, name: str, decision: str) -> None:
        """Note that the column `name` changes a decision, unless the job has named it."""
        if not self._error and self._is_unforeseen(name):
            self._error = _unnamed(_field_expression(name), decision)

    def check(self) -> None:
        """Raise BadFile if the job must state what it reads."""
        if self._error:
            raise self._error
        if self._lists_fields and self._unlisted_column:
            raise _unnamed(_field_expression(self._unlisted_column), "which fields a record lists")

    def check_kinds(self, tables: Sequence[ImportedTable], known: ImportedNames) -> None:
        """Raise BadFile if the job selects imported series by a name that the gateway did not see."""
        known_names = {alias.name for alias in known.kinds}
        for alias in imported_kinds(tables, self._wanted.kinds):
            if alias.name not in known_names and alias.kind != stored_kind(alias.name):
                raise BadFile(
                    f"the job computes the kind {alias.name!r}, which an import stored as {alias.kind!r}",
                    hint=f"add `reads_kinds = [{alias.name!r}]` to the job's file",
                )

    def _is_unforeseen(self, column: str) -> bool:
        return self._is_in_job and column not in self._wanted.columns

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


def _unnamed(expression: str, decision: str) -> BadFile:
    return BadFile(
        f"the job reads {expression} without naming it, and that decides {decision}",
        hint=f"add `reads = lambda record: [{expression}]` to the job's file or function, "
        "and also list record.value and record.kind there if the job uses them",
    )
