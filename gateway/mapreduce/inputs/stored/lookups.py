"""Checks a job's plan against the columns and attributes that its code really asks for.

The plan comes from the job's syntax (`usage`), which does not show a computed name. Usually that does no
harm, because a record supplies any column (`row_fields`). But a job that names a column may get other
records: one for each row, for example. If a hidden name would have had such an effect, the job stops.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from inspect import currentframe
from types import FrameType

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

_ENGINE = ("gateway.", "underlay.")
_ROW_OR_READING = "whether a record is a row or a reading"


class Lookups:
    """Watches one map task. `imported` has the layouts of all tables in the store."""

    def __init__(
        self, wanted: Wanted, imported: Sequence[Layout] = (), *, states_records: bool = False
    ) -> None:
        self._states_records = states_records
        self._wanted = wanted
        self._imported = imported
        self._selects_tables = lru_cache(maxsize=1024)(self._would_select_tables)
        self._contradiction: tuple[str, str] | None = None
        """An expression that the job must state, and what it decides."""
        self._absent = ""
        self._unlisted = ""
        """A column that was supplied on request. Had the job named it, `fields` would list it."""
        self.lists_fields = False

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
            decisions["device"] = "the names of the devices"
        return {name: decision for name, decision in decisions.items() if name not in wanted.attributes}

    def on_attribute(self, name: str, decision: str, caller: FrameType) -> None:
        """`caller` has read one of the `deciding_attributes`."""
        if not self._contradiction and not _is_engine(caller) and is_used_by_job():
            self._contradiction = f"record.{name}", decision

    def on_listing(self, caller: FrameType) -> None:
        """`caller` has counted a record's fields, or iterated over them."""
        if not self.lists_fields and not _is_engine(caller):
            self.lists_fields = is_used_by_job()

    def on_column(self, layout: Layout, field: Field) -> None:
        """The job has asked for a column that its record did not have. `layout` is the job's view."""
        wanted = self._wanted
        if layout.wide and needs_rows(layout.shape, wanted, names_columns=True):
            self.contradict(field.name, _ROW_OR_READING)
        if not self._unlisted and field.name not in wanted.columns and is_used_by_job():
            self._unlisted = field.name
        if "device" in wanted.attributes and self._may_merge_series(layout, field.at):
            self.contradict(field.name, "the names of the devices")

    def on_absent(self, name: str) -> None:
        """The job has asked for a name that neither its record nor the record's table has."""
        if self._selects_tables(name) and is_used_by_job():
            self._absent = name

    def watched(self, records: Iterable[Record], matters: Callable[[Record], bool]) -> Iterator[Record]:
        """Yield stored records. One that lacks a table's column stops the job only if it `matters`."""
        for record in records:
            self._absent = ""
            yield record
            if self._absent and not self._contradiction and matters(record):
                self._contradiction = _lookup(self._absent), "which tables the job reads"

    def contradict(self, name: str, decision: str) -> None:
        """Note that a lookup changes a decision. An exception here could be caught by the job's code."""
        if not self._contradiction and name not in self._wanted.columns and is_used_by_job():
            self._contradiction = _lookup(name), decision

    def check(self) -> None:
        """Raise BadFile if the job must state what it reads."""
        if not self._contradiction and self.lists_fields and self._unlisted:
            self._contradiction = _lookup(self._unlisted), "which fields a record lists"
        if self._contradiction:
            expression, decision = self._contradiction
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
        # An import has fixed its devices, and time weighting always keeps series apart.
        if self._imported or self._wanted.gaps:
            return False
        return layout.shape == "readings" and at in layout.added_to_device

    def _would_select_tables(self, name: str) -> bool:
        wanted = self._wanted
        if name == "unit" or not needs_rows("readings", wanted, names_columns=True):
            return False
        if any(map(self._is_heading, wanted.columns)):  # unrelated records are already skipped
            return False
        return self._is_heading(name)

    def _is_heading(self, name: str) -> bool:
        return any(columns_called(name, list(layout.names)) for layout in self._imported)


def _lookup(name: str) -> str:
    return f"record.fields[{name!r}]"


def _is_engine(frame: FrameType) -> bool:
    return str(frame.f_globals.get("__name__")).startswith(_ENGINE)


def is_used_by_job() -> bool:
    """Whether the current lookup comes from the job's code, and not from a log line or the engine."""
    is_in_job = False
    frame = currentframe()
    while frame:
        module = frame.f_globals.get("__name__", "")
        if module.startswith("gateway.mapreduce.compute."):  # the task, which has called the job
            break
        if not _is_engine(frame):
            if frame.f_lasti in log_offsets(frame.f_code):
                return False
            is_in_job = True
        frame = frame.f_back
    return is_in_job
